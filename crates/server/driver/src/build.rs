//! Traits for image builds: what a builder needs from the content store and the network, and what the agent needs from a builder.

use crate::{
    Result,
    image::{BlobSource, Progress, Upper},
};
use model::{Bytes, InstanceId, image::LocalImage};
use std::{io::Read, net::Ipv4Addr, path::Path, path::PathBuf};

/// Assembles images one layer at a time.
pub trait Layers: Send + Sync {
    /// Creates an image from the layers of `below` (a manifest digest, or `None` for no layers) plus the contents of `upper` as a
    /// new layer. The layer is added even if `upper` is empty. The new image has an empty configuration.
    fn stack(&self, below: Option<&str>, upper: &Upper, progress: Progress<'_>) -> Result<LocalImage>;

    /// Creates an image with the layers of `image` and the given OCI image configuration, which must list the same layers.
    fn configure(&self, image: &str, configuration: &[u8], progress: Progress<'_>) -> Result<LocalImage>;

    /// Returns whether a file is a plain or compressed archive, judging by its first bytes.
    fn is_archive(&self, file: &mut dyn Read) -> bool;

    /// Unpacks a plain or compressed (gzip, bzip2, xz, zstd) archive into an empty directory. A confined process does the work,
    /// so no entry can escape the directory. `what` names the archive in messages.
    fn unpack(&self, archive: &mut dyn Read, into: &Path, what: &str) -> Result<()>;
}

/// Manages network namespaces for build commands, which need outbound access but accept no inbound connections.
pub trait BuildNetworkDriver: Send + Sync {
    /// Creates a network namespace, with outbound access if `connected` is set, and returns its path and address. Takes constant
    /// time.
    fn open(&self, id: InstanceId, connected: bool) -> Result<BuildNamespace>;

    /// Creates a connected namespace that reaches no pod and not the cluster's DNS server, if the cluster has projects.
    fn open_confined(&self, id: InstanceId) -> Result<BuildNamespace>;

    /// Whether the cluster keeps builds from link-local addresses. Only the namespaces of this driver enforce that.
    fn blocks_link_local(&self) -> bool;

    /// Removes the namespace. Succeeds if it does not exist.
    fn close(&self, id: InstanceId) -> Result<()>;

    /// Removes all build namespaces.
    fn close_all(&self) -> Result<()>;
}

/// The network namespace of a build command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildNamespace {
    /// The path at which the namespace is mounted.
    pub path: PathBuf,
    /// The build command's IP address inside the namespace.
    pub address: Ipv4Addr,
    /// The server's address as seen from inside the namespace.
    pub server: Ipv4Addr,
}

/// The share of a server that all its builds have together. It follows what the workloads leave free.
pub trait BuildBudget: Send + Sync {
    /// Runs a build's own work on a thread that yields processor and disk to workloads, as do the threads and processes that it
    /// starts.
    fn run_yielding(&self, work: &mut (dyn FnMut() + Send));

    /// Sets the limits of build commands from the server's current load. It is called before a command starts and often while it
    /// runs, and returns at once if it has just done so.
    fn adjust(&self);

    /// Returns the current memory limit and use of all build commands.
    fn memory(&self) -> BuildMemory;
}

/// The memory of all build commands on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuildMemory {
    /// Their common limit. `None` if the kernel cannot limit memory.
    pub limit: Option<Bytes>,
    /// What they hold, without file cache.
    pub used: Bytes,
}

/// Returns true once a build should be abandoned, because the client has disconnected or the server is shutting down.
pub type IsCancelled<'a> = &'a (dyn Fn() -> bool + Send + Sync);

/// Builds images.
pub trait Builder: Send + Sync {
    /// Runs the build that the uploaded archive describes (see [`model::image::build`]). Cluster images that are missing locally
    /// are fetched from `source`. A failed build leaves nothing behind except cache entries.
    fn build(
        &self,
        archive: &mut (dyn Read + Send),
        source: &dyn BlobSource,
        progress: Progress<'_>,
        is_cancelled: IsCancelled<'_>,
    ) -> model::Result<LocalImage>;

    /// Copies the directory at `path` in `layers` (lowest first) into the empty directory `into`, including its own owner,
    /// permissions, attributes and times. Symbolic links in the path are resolved within the layers. Does nothing if `path` is
    /// not a directory.
    fn copy_out(&self, layers: &[PathBuf], path: &str, into: &Path) -> Result<()>;

    /// Clears the build cache and returns the number of bytes freed.
    fn prune(&self) -> Result<u64>;
}
