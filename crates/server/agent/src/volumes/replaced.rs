//! The entries of the trash that hold a volume's data from before a restore or a move. They stay among the volume's snapshots,
//! because they may be on its own file system, and because the commands for snapshots work on them. All functions block.

use super::{
    locks::VolumeLock,
    store::{BEFORE_FAILOVER, BEFORE_RESTORE, MOVED, SNAPSHOTS, VolumeStore},
};
use crate::engine::context::AgentContext;
use driver::volume::STORE_DIR;
use model::{
    collections::Order as _,
    trash::{Entry, TrashKind, entry_id},
    volume::{VolumeSnapshot, anonymous::fnv1a, request::timestamped_name},
};
use std::{io, path::PathBuf, time::Duration};

/// A snapshot with replaced data.
pub struct Replaced {
    pub entry: Entry,
    /// The snapshot's directory.
    pub path: PathBuf,
    volume: String,
    snapshot: String,
}

/// Whether the agent took a snapshot of data that it replaced. A user's snapshot does not have its own time in such a name.
fn is_replaced(snapshot: &VolumeSnapshot) -> bool {
    [BEFORE_FAILOVER, BEFORE_RESTORE, MOVED]
        .iter()
        .any(|prefix| snapshot.name.starts_with(&timestamped_name(prefix, snapshot.taken)))
}

/// Returns the replaced data of all volumes, oldest first.
pub fn list(ctx: &AgentContext) -> Vec<Replaced> {
    let mut all = Vec::new();
    for volume in super::names(&ctx.volumes.join(STORE_DIR)) {
        let Ok(disk) = VolumeStore::find(ctx, &volume) else { continue };
        for snapshot in disk.list(SNAPSHOTS).into_iter().filter(is_replaced) {
            let (name, deleted, Some(expires)) = (format!("{volume}@{}", snapshot.name), snapshot.taken, snapshot.expires) else {
                continue;
            };
            let id = entry_id(fnv1a(&format!("{}:{name}", ctx.server)));
            let entry = Entry { id, kind: TrashKind::Replaced, name, instance: None, deleted, expires, size: None };
            all.push(Replaced {
                entry,
                path: disk.tree(SNAPSHOTS).join(&snapshot.name),
                volume: volume.clone(),
                snapshot: snapshot.name,
            });
        }
    }
    all.order_by_key(|one| one.entry.deleted);
    all
}

impl Replaced {
    /// Deletes the snapshot. Fails if its volume is busy for longer than `timeout`.
    pub fn delete(&self, ctx: &AgentContext, timeout: Duration) -> io::Result<()> {
        let _claim = VolumeLock::with_timeout(ctx, &self.volume, "", timeout)?;
        VolumeStore::open(ctx, &self.volume)?.delete_snapshot(SNAPSHOTS, &self.snapshot)?;
        super::report(ctx);
        Ok(())
    }
}
