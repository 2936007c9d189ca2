//! What backups need of volumes. Everything here blocks.

use super::{
    disk::{Disk, failed},
    life,
    quiet::Claim,
};
use crate::inner::Inner;
use api::{Result, volume::Storage};
use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use treesync::LocalCopy;

fn disk(inner: &Inner, name: &str, recorded: Option<Storage>) -> io::Result<Disk> {
    recorded.map_or_else(|| Disk::find(inner, name), |storage| Disk::new(inner, name, storage))
}

/// Mounts a volume if need be, and returns where its data is.
pub fn attach(inner: &Inner, name: &str, recorded: Option<Storage>) -> Result<PathBuf> {
    if super::attach_shared(inner, name)? {
        return Ok(inner.volumes.join(name));
    }
    disk(inner, name, recorded)
        .and_then(|disk| disk.driver.attach(&disk.site).map(|()| disk.site.path()))
        .map_err(failed(inner, name))
}

/// Makes a directory the data of a local volume, in one step. The former data becomes a snapshot.
pub fn install(inner: &Arc<Inner>, name: &str, recorded: Option<Storage>, from: &Path) -> Result<()> {
    let fill = |tree: &Path| {
        // A subvolume has a device number of its own, and must not be replaced by a directory.
        if from.metadata()?.dev() == tree.metadata()?.dev() && fs::rename(from, tree).is_ok() {
            return Ok(());
        }
        LocalCopy::new(from, tree)?.round()
    };
    Claim::volume(inner, name)
        .and_then(|_claim| life::build(inner, &disk(inner, name, recorded)?, fill))
        .map_err(failed(inner, name))
}
