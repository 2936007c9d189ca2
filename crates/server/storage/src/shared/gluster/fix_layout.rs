//! Makes the directories of a grown GlusterFS pool use its new replica set, as `gluster volume rebalance fix-layout` does.
//!
//! Each directory has a layout that assigns new files to replica sets. Existing layouts do not include a new set.

use super::volfile;
use crate::shared::{
    context::Context,
    dht_layout::LayoutChange,
    part,
    worker::{self, Operation},
};
use model::resource::{Pool, pool::REPLICA_SET_SIZE};
use std::{io, path::Path};

/// The file in a part's directory that records that the layouts include its replica set.
pub const DONE_FILE: &str = "laid-out";

/// Starts the worker that adds a new replica set to the layout of every directory, if the brick at `index` is the first of that
/// set. A marker file in the brick's directory records that the worker has finished.
pub fn ensure(here: Context<'_>, pool: &Pool, index: usize) -> io::Result<()> {
    let part = &pool.parts[index];
    let done = Path::new(&part.path).join(DONE_FILE);
    if index == 0 || index + REPLICA_SET_SIZE != pool.parts.len() || done.exists() {
        return Ok(());
    }
    let sets = (0..pool.parts.len()).step_by(REPLICA_SET_SIZE).map(volfile::set_name).collect();
    let (root, brick) = (here.layout.mount_point(here.name), volfile::directory(part).into());
    let operation = Operation::LayOut(LayoutChange { root, sets, brick, done });
    part::daemon(here, "layout", part).ensure(&mut worker::command(&operation)?)
}
