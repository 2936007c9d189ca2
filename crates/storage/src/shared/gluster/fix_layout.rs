//! Lets the directories of a pool that has grown use its new replica set, as `gluster volume rebalance fix-layout` does.
//!
//! Each directory has a layout, which says which set gets which new file. A new set has no share in the layouts that exist.

use super::volfile;
use crate::shared::{
    context::Context,
    part,
    worker::{self, Operation},
};
use api::resource::{Pool, pool::REPLICA_SET_SIZE};
use std::{io, path::Path};

/// The server of the newest set's first brick runs the worker, until that has left its mark beside the brick.
pub fn ensure(here: Context<'_>, pool: &Pool, index: usize) -> io::Result<()> {
    let part = &pool.parts[index];
    let done = Path::new(&part.path).join("laid-out");
    if index == 0 || index + REPLICA_SET_SIZE != pool.parts.len() || done.exists() {
        return Ok(());
    }
    let operation = Operation::LayOut { root: here.layout.mount_point(here.name), set: volfile::set_name(index), done };
    part::daemon(here, "layout", part).ensure(&mut worker::command(&operation)?)
}
