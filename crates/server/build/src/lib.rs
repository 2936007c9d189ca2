//! Builds images by executing the plan from the `recipe` crate. Each step that changes files becomes a layer.
//!
//! A stage is a chain of layers in the content store. `COPY`, `ADD` and `WORKDIR` write to an overlay of the existing layers and
//! an empty upper directory, mounted in a thread's private mount namespace ([`filesystem::overlay`]). `RUN` runs in an ordinary
//! container ([`step::run`]). The upper directory then becomes the next layer. Each layer is cached under a key of all its inputs
//! ([`cache`]), so an unchanged step is not repeated.
//!
//! `--link` is accepted but has no effect, because a layer's cache key always includes the layers below it.
//!
//! *Invariants:* the kernel resolves every path of a file or archive inside the root that it belongs to ([`filesystem::root`]). A
//! build's temporary files are all in its own directory ([`filesystem::work_dir`]), which is removed when the build ends. If the
//! process is killed, the next one removes what it left behind.

mod base_images;
mod cache;
mod error;
mod executor;
mod filesystem;
mod image_config;
mod receive;
mod session;
mod stage;
mod step;

pub use error::{Error, Result};
pub use step::run::server_apt::AptSettings;

use crate::{cache::Cache, filesystem::work_dir::WorkRoot};
use driver::{
    BuildNetworkDriver, Images, Layers, Runtime,
    build::{BuildBudget, IsCancelled},
    image::{BlobSource, Progress},
    runtime::Inspect,
};
use model::image::LocalImage;
use std::{
    io::Read,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for the cache and for builds in progress. It must be on the image store's file system, which supports
    /// overlayfs upper directories.
    pub state_dir: PathBuf,
    /// The network namespace for all `RUN` commands. It is set only in a sandbox (a simulated cluster on one machine), whose
    /// servers have no external access. Otherwise each command gets its own namespace.
    pub network: Option<PathBuf>,
}

/// The drivers and services that a builder uses.
#[derive(Clone)]
pub struct Drivers {
    /// The container runtime for `RUN` commands. It must not be shared, because the builder removes all its pods at start-up.
    pub runtime: Arc<dyn Runtime>,
    /// Gives access to the output and writable layers of build containers.
    pub inspect: Arc<dyn Inspect>,
    /// Limits what all builds take from the server.
    pub budget: Arc<dyn BuildBudget>,
    /// Creates the build networks for `RUN` commands.
    pub networks: Arc<dyn BuildNetworkDriver>,
    /// Finds and fetches base images.
    pub images: Arc<dyn Images>,
    /// Creates new layers and images.
    pub layers: Arc<dyn Layers>,
    /// The server's apt settings, for the steps that install the packages of apps and managed services.
    pub apt_settings: AptSettings,
}

/// Builds images on this server.
pub struct Builder {
    options: Options,
    drivers: Drivers,
    area: WorkRoot,
    cache: Cache,
    /// Held by the one command that is repeated after other builds have taken its memory.
    repeating: Mutex<()>,
}

impl Builder {
    /// Opens the cache, and removes the containers, networks, mounts and directories that an earlier process left behind.
    pub fn new(options: Options, drivers: Drivers) -> Result<Self> {
        for pod in drivers.runtime.observe()? {
            drivers.runtime.remove(pod.id)?;
        }
        drivers.networks.close_all()?;
        let area = WorkRoot::open(&options.state_dir)?;
        let cache = Cache::open(&options.state_dir)?;
        Ok(Self { options, drivers, area, cache, repeating: Mutex::default() })
    }
}

impl driver::Builder for Builder {
    fn build(
        &self,
        archive: &mut (dyn Read + Send),
        source: &dyn BlobSource,
        progress: Progress<'_>,
        given_up: IsCancelled<'_>,
    ) -> model::Result<LocalImage> {
        let mut built = Err(Error::Cancelled);
        self.drivers.budget.run_yielding(&mut || built = self.run_build(archive, source, progress, given_up));
        built.map_err(model::Error::from)
    }

    fn copy_out(&self, layers: &[PathBuf], path: &str, into: &Path) -> driver::Result<()> {
        Ok(step::copy::copy_out(layers, path, into, &self.area.create_work_dir()?)?)
    }

    fn prune(&self) -> driver::Result<u64> {
        Ok(self.cache.clear()?)
    }
}
