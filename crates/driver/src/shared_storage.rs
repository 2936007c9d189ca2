//! The driver for the daemons and mounts of shared storage (NFS shares and distributed pools) on one server.

use api::{
    Name,
    resource::share::Export,
    volume::shared_storage::{AssignedSource, Check, SourceReport},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// Manages shared storage on this server. Every method blocks for a bounded time, even if a storage server hangs. Calls for
/// different sources may run concurrently.
pub trait SharedStorage: Send + Sync {
    /// Runs a check that the manager requests before it stores a change.
    fn check(&self, check: &Check) -> api::Result<Export>;

    /// Records the desired sources, which the other methods then apply. Does not block.
    fn assign(&self, server: &Name, sources: &BTreeMap<Name, AssignedSource>);

    /// Lists the sources that have any state on this server.
    fn present(&self) -> BTreeSet<Name>;

    /// Brings one source into its assigned state and returns its report, or `None` if the source is not assigned. A hung mount is
    /// aborted unless it is `in_use`.
    fn ensure(&self, name: &Name, in_use: bool) -> Option<SourceReport>;

    /// Unmounts a source and stops its daemons. The source's data is kept.
    fn remove(&self, name: &Name) -> io::Result<()>;

    /// Returns whether a process started before the source's current mount was created, and therefore still uses an older mount.
    fn predates_mount(&self, name: &Name, pid: u32) -> bool;
}
