//! The volume operations that backups and restores use. All of them block.

use super::{
    lifecycle,
    locks::VolumeLock,
    store::{VolumeStore, volume_error},
};
use crate::engine::context::AgentContext;
use model::{Result, volume::Storage};
use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use treesync::LocalCopy;

fn disk(ctx: &AgentContext, name: &str, recorded: Option<Storage>) -> io::Result<VolumeStore> {
    recorded.map_or_else(|| VolumeStore::find(ctx, name), |storage| VolumeStore::new(ctx, name, storage))
}

/// Mounts a volume if necessary, and returns the path of its data.
pub fn attach(ctx: &AgentContext, name: &str, recorded: Option<Storage>) -> Result<PathBuf> {
    if super::attach_shared(ctx, name)? {
        return Ok(ctx.volumes.join(name));
    }
    disk(ctx, name, recorded)
        .and_then(|disk| disk.driver.attach(&disk.location).map(|()| disk.location.path()))
        .map_err(volume_error(ctx, name))
}

/// Atomically replaces a local volume's data with the directory `from`. The previous data becomes a snapshot.
pub fn install(ctx: &Arc<AgentContext>, name: &str, recorded: Option<Storage>, from: &Path) -> Result<()> {
    let fill = |tree: &Path| {
        // Rename only within one device. A btrfs subvolume has its own device number, and must not be replaced by a plain
        // directory.
        if from.metadata()?.dev() == tree.metadata()?.dev() && fs::rename(from, tree).is_ok() {
            return Ok(());
        }
        LocalCopy::new(from, tree)?.round()
    };
    VolumeLock::volume(ctx, name)
        .and_then(|_claim| lifecycle::build(ctx, &disk(ctx, name, recorded)?, fill))
        .map_err(volume_error(ctx, name))
}
