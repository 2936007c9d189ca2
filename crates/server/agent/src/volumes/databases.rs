//! The agent's part in the fail-over of databases, besides renewing their [leases](super::leases). All functions block.

use super::{
    gate, leases,
    locks::{self, VolumeLock},
    store::{self, BEFORE_FAILOVER, REPLACED_RETENTION, VolumeStore, volume_error},
};
use crate::engine::context::AgentContext;
use model::{
    Error, Result, Span,
    volume::database_lease::{RetireData, SettledLease},
};
use std::io;

/// Flushes the assignment, and returns the state of a database's lease from just before.
pub fn settle(ctx: &AgentContext, name: &str) -> Result<SettledLease> {
    let (now, mut state) = (base::env::boot_millis(), ctx.lock());
    let told = state.assignment.as_ref().and_then(|assignment| assignment.database_lease(name));
    let told = told.ok_or_else(|| Error::not_found(format!("volume {name} has no lease on {}", ctx.server)))?;
    let promised = told.volume.lease.and_then(|lease| state.gate.volume_mut(name).promise(now, lease).remaining(now));
    let inherited = Span(state.gate.inherited_promise.saturating_sub(now));
    let own_lease = state.assignment.as_ref().and_then(|assignment| gate::primary_lease(assignment, name));
    let has_writer = !locks::is_idle(&state, name);
    drop(state);
    super::flush_assignment(ctx).map_err(volume_error(ctx, name))?;
    let lease_left = Span(own_lease.map_or(0, |lease| leases::stored_deadline(ctx, &lease)).saturating_sub(now));
    Ok(SettledLease { round: told.round, promised: promised.unwrap_or_default().max(inherited), has_writer, lease_left })
}

/// Moves the data that a new replica has set aside to the trash. Succeeds if there is none.
pub fn retire(ctx: &AgentContext, order: &RetireData) -> Result<()> {
    move_to_trash(ctx, order).map_err(volume_error(ctx, &order.volume))
}

fn move_to_trash(ctx: &AgentContext, RetireData { volume, directory }: &RetireData) -> io::Result<()> {
    store::validate_name(directory)?;
    let _claim = VolumeLock::volume(ctx, volume)?;
    let disk = VolumeStore::open(ctx, volume)?;
    if !disk.live()?.join(directory).symlink_metadata().is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    disk.provision()?;
    let policy = crate::trash::policy(ctx);
    let retention = if policy.enabled { policy.retention.max(REPLACED_RETENTION) } else { REPLACED_RETENTION };
    disk.move_part_to_snapshot(directory, &disk.new_snapshot_info(BEFORE_FAILOVER, Some(retention)))?;
    super::report(ctx);
    Ok(())
}
