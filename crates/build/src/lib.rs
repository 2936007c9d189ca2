//! Builds images: carries out what `recipe` decides, step by step, each step a layer.
//!
//! A stage is a chain of layers in the content store. `COPY`, `ADD` and `WORKDIR` write into an overlay of the chain so far and
//! a fresh directory, mounted in a mount namespace of the thread that does it ([`view`]); `RUN` runs in a container like any
//! other ([`run`]). What the fresh directory then holds is the next layer. A layer is kept under a key of all it depends on
//! ([`cache`]), so that a step that has been done is not done again.
//!
//! `--link` is taken and changes nothing: a layer of ours is known by all that lies below it anyhow.
//!
//! *Invariants:* every path of a file or an archive is resolved by the kernel inside the root it belongs to ([`root`]). All a build
//! makes on the way lies in its own directory ([`work`]) and ends with it; what a killed process left is removed by the next.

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
use api::image::LocalImage;
use driver::{
    BuildNetworkDriver, Images, Layers, Runtime,
    build::IsCancelled,
    image::{BlobSource, Progress},
    runtime::Inspect,
};
use std::{
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Where a builder keeps things.
#[derive(Clone, Debug)]
pub struct Options {
    /// Kept: the cache, and what is being built. On the file system of the image store, which overlays can write to.
    pub state_dir: PathBuf,
    /// Network namespace for commands, in a sandbox: its servers have no way out. Usually each has one of its own.
    pub network: Option<PathBuf>,
}

/// What a builder works with.
#[derive(Clone)]
pub struct Drivers {
    /// Runs commands. Its pods are nobody else's.
    pub runtime: Arc<dyn Runtime>,
    /// Eyes on them.
    pub inspect: Arc<dyn Inspect>,
    /// Networks for them.
    pub networks: Arc<dyn BuildNetworkDriver>,
    /// Base images.
    pub images: Arc<dyn Images>,
    /// New ones.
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
}

impl Builder {
    /// Opens the cache, and removes what a former process left unfinished: containers, networks, mounts, directories.
    pub fn new(options: Options, drivers: Drivers) -> Result<Self> {
        for pod in drivers.runtime.observe()? {
            drivers.runtime.remove(pod.id)?;
        }
        drivers.networks.close_all()?;
        let area = WorkRoot::open(&options.state_dir)?;
        let cache = Cache::open(&options.state_dir)?;
        Ok(Self { options, drivers, area, cache })
    }
}

impl driver::Builder for Builder {
    fn build(
        &self,
        archive: &mut (dyn Read + Send),
        source: &dyn BlobSource,
        progress: Progress<'_>,
        given_up: IsCancelled<'_>,
    ) -> api::Result<LocalImage> {
        self.run_build(archive, source, progress, given_up).map_err(api::Error::from)
    }

    fn copy_out(&self, layers: &[PathBuf], path: &str, into: &Path) -> driver::Result<()> {
        Ok(step::copy::copy_out(layers, path, into, &self.area.create_work_dir()?)?)
    }

    fn prune(&self) -> driver::Result<u64> {
        Ok(self.cache.clear()?)
    }
}
