//! Stages the changes to a fleet's stored state, each with its effect on the cluster's servers and join tokens.

use super::{object, tracker::RETRY_AFTER_MAX};
use crate::infrastructure::provider::Failure;
use api::{
    Error, Name, Result,
    cluster::{event::EventReason, server::ServerSpec, store_key},
    resource::fleet::{FleetState, Machine, Phase, ReleasedMachine, Size},
};
use cluster::Transaction;
use plan::fleets::{Action, failure_after, machine_name, owner_of};

/// Changes the stored state of a fleet, unless the fleet is gone.
pub(super) fn edit(
    txn: &mut Transaction,
    name: &Name,
    change: impl FnOnce(&mut Transaction, &mut FleetState) -> Result<()>,
) -> Result<()> {
    let Some(mut fleet) = txn.state().fleets.get(name).map(|fleet| FleetState::clone(fleet)) else { return Ok(()) };
    change(txn, &mut fleet)?;
    txn.put_at(store_key::for_name(store_key::FLEETS, name), &fleet)
}

/// Stages one action of a decision.
pub(super) fn stage(txn: &mut Transaction, name: &Name, action: &Action) -> Result<()> {
    let mut event = |reason, message: String| txn.event(object(name), reason, message);
    match action {
        Action::Add { kind, why } => stage_request(txn, name, kind, why),
        Action::MarkRunning(server) => edit(txn, name, |txn, fleet| stage_running(txn, fleet, server)),
        Action::Drain(server) => {
            event(EventReason::FleetShrinking, format!("draining {server}: it is not needed"));
            edit(txn, name, |txn, fleet| stage_drain(txn, fleet, server, true))
        }
        Action::Undrain { name: server, why } => {
            event(EventReason::FleetGrowing, format!("keeping {server}: {why}"));
            edit(txn, name, |txn, fleet| stage_drain(txn, fleet, server, false))
        }
        Action::Remove { name: server, why } => {
            event(EventReason::FleetShrinking, format!("deleting {server}: {why}"));
            edit(txn, name, |txn, fleet| stage_removal(txn, fleet, server))
        }
        Action::Fail { name: server, why } => stage_failure(txn, name, server, &Failure::new(why)),
        Action::DeleteStray { .. } => {
            // The write makes the commit fail on a deposed manager, to which its successor's machines would look like strays.
            edit(txn, name, |_, _| Ok(()))
        }
        Action::Forget => {
            event(EventReason::Removed, "removed: its last machine is gone".to_owned());
            txn.delete(store_key::for_name(store_key::FLEETS, name))
        }
    }
}

fn stage_request(txn: &mut Transaction, name: &Name, kind: &str, why: &str) -> Result<()> {
    let (state, server) = (txn.state(), machine_name(name, base::env::random_bytes())?);
    let is_workload = state.jobs.contains_key(&server) || state.containers.contains_key(&server);
    let is_machine = owner_of(&state, server.as_str()).is_some() || state.released_machines.contains_key(&server);
    if is_workload || is_machine || state.servers.contains_key(&server) {
        return Err(Error::conflict(format!("the random name {server} is in use")));
    }
    txn.event(object(name), EventReason::FleetGrowing, format!("adding {server} of the kind {kind}: {why}"));
    edit(txn, name, |txn, fleet| {
        fleet.machines.insert(server, Machine::requested(kind, txn.now()));
        Ok(())
    })
}

fn stage_running(txn: &mut Transaction, fleet: &mut FleetState, name: &Name) -> Result<()> {
    let Some((machine, server)) = fleet.machines.get_mut(name).zip(txn.state().servers.get(name).cloned()) else { return Ok(()) };
    if machine.phase.is_pending() {
        fleet.failures.remove(&machine.kind);
        fleet.measured.insert(machine.kind.clone(), Size { cpu: server.facts.cpu, memory: server.facts.memory });
    }
    (machine.phase, machine.since) = (Phase::Running, txn.now());
    revoke(txn, &std::mem::take(&mut machine.tokens))
}

fn stage_drain(txn: &mut Transaction, fleet: &mut FleetState, name: &Name, draining: bool) -> Result<()> {
    if let Some(machine) = fleet.machines.get_mut(name) {
        (machine.phase, machine.since) = (if draining { Phase::Draining } else { Phase::Running }, txn.now());
    }
    set_draining(txn, name, draining)
}

fn set_draining(txn: &mut Transaction, name: &Name, draining: bool) -> Result<()> {
    let server = txn.state().servers.get(name).cloned();
    server.map_or(Ok(()), |server| txn.put(&ServerSpec { draining, ..ServerSpec::clone(&server) }))
}

/// Takes a machine's server out of the cluster and revokes its tokens, so that nothing can arrive on a machine that is being deleted.
fn stage_removal(txn: &mut Transaction, fleet: &mut FleetState, name: &Name) -> Result<()> {
    let state = txn.state();
    if let Some(server) = state.servers.get(name) {
        admit::server::remove(&state, server, true)?;
        txn.remove(server)?;
    }
    let Some(machine) = fleet.machines.get_mut(name) else { return Ok(()) };
    (machine.phase, machine.since) = (Phase::Deleting, txn.now());
    revoke(txn, &std::mem::take(&mut machine.tokens))
}

/// Gives up a machine that has not become a server, and lets its kind back off.
pub(super) fn stage_failure(txn: &mut Transaction, name: &Name, server: &Name, failure: &Failure) -> Result<()> {
    txn.event(object(name), EventReason::Failed, format!("giving up {server}: {}", failure.message));
    edit(txn, name, |txn, fleet| {
        let Some(kind) = fleet.machines.get(server).map(|machine| machine.kind.clone()) else { return Ok(()) };
        let mut record = failure_after(fleet, &kind, &failure.message, txn.now());
        record.retry_at = record.retry_at.max(txn.now().after(failure.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX)));
        fleet.watch_until = fleet.watch_until.max(txn.now().after(fleet.join_timeout(&kind)));
        fleet.failures.insert(kind, record);
        stage_removal(txn, fleet, server)
    })
}

/// Stages what a machine needs when its fleet lets go of it: a record that protects it from other fleets, and an end to the
/// fleet's drain and to its unused tokens.
pub(super) fn stage_release(txn: &mut Transaction, name: &Name, machine: &Machine) -> Result<()> {
    if machine.phase == Phase::Draining {
        set_draining(txn, name, false)?;
    }
    txn.put_at(store_key::for_name(store_key::RELEASED_MACHINES, name), &ReleasedMachine { id: machine.id.clone() })?;
    revoke(txn, &machine.tokens)
}

fn revoke(txn: &mut Transaction, hashes: &[String]) -> Result<()> {
    hashes.iter().try_for_each(|hash| txn.delete(format!("{}{hash}", store_key::TOKENS)))
}
