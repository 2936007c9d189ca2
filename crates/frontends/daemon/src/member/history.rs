//! Updates a member's history, and rejects its copy of the store. See [`api::cluster::managers::history`].

use super::files::Files;
use crate::{config::Locked, processes::daemon};
use api::{
    Error, Result,
    cluster::managers::{
        history::{HistoryUpdate, MemberRecord},
        host::MemberFault,
    },
};

/// A member whose etcd has just answered.
pub struct Running {
    pub id: u64,
    /// The version of its etcd.
    pub version: String,
}

/// Applies the leader's update to a member. `run` identifies this process.
pub fn update(files: &Files, running: Running, update: &HistoryUpdate, run: u64) -> Result<MemberRecord> {
    let Running { id, version } = running;
    let locked = Locked::open(&files.state)?;
    let member = locked.config.member.clone().filter(|member| member.id == id && member.rejected.is_none());
    let member = member.ok_or_else(|| Error::conflict("this server's member has stopped"))?;
    let mut history = files.history(&member);
    // A machine that is resumed from a snapshot with its memory does not start etcd again.
    if history.has_forgotten(id, update.records.get(&locked.config.name)) {
        return Err(reject(locked, id, MemberFault::Reverted { noticed_by: update.leader.clone() }));
    }
    let generation = history.apply(update, run);
    history.etcd_version = Some(version);
    files.save_history(&member, &history)?;
    Ok(MemberRecord { id, address: member.address, generation })
}

/// Records that the member `id` must not run on its copy again, and has the daemon stop it. Returns the error that says so.
pub(super) fn reject(mut locked: Locked, id: u64, fault: MemberFault) -> Error {
    let error = Error::conflict(fault.describe(&locked.config.name));
    let saved = locked.update(|config| {
        if let Some(member) = config.member.as_mut().filter(|member| member.id == id) {
            member.rejected = Some(fault);
        }
    });
    daemon::reload();
    saved.err().into_iter().fold(error, |error, cause| error.detail(cause.message))
}
