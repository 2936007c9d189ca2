//! Decides which servers a fleet drains and removes.

use super::{
    blockers::blocker,
    decision::{Action, Decision, Inputs},
    what_if::{Demand, demand, planned, set_draining},
};
use api::{
    ClusterState, Name, Timestamp,
    cluster::server::Liveness,
    resource::fleet::{Machine, Phase},
};
use std::collections::BTreeMap;

/// The cluster without the servers that have been found unneeded so far. Each further server is judged against it, so that two
/// servers never count on each other's room.
struct Remaining {
    state: ClusterState,
    demand: Demand,
    /// The number of the fleet's servers that are left, and count towards its minimum.
    usable: usize,
}

impl Remaining {
    /// Returns why a server must stay, whatever room the others have. `counts` is whether it is one of `usable`.
    fn obstacle(&self, inputs: &Inputs<'_>, name: &Name, counts: bool) -> Option<String> {
        let is_at_minimum = counts && self.usable <= inputs.min();
        // The real plan is checked too, because the copy may have moved the server's instances already.
        let blocked = blocker(inputs.state, name).or_else(|| blocker(&self.state, name));
        blocked.or_else(|| is_at_minimum.then(|| format!("the fleet keeps its minimum of {}", inputs.min())))
    }

    /// Returns the planned cluster after the start or the end of a server's drain.
    fn with_drain(&self, inputs: &Inputs<'_>, name: &Name, draining: bool) -> Self {
        let mut state = self.state.clone();
        set_draining(&mut state, name, draining);
        let state = planned(&state, inputs.now);
        Self { demand: demand(&state), state, usable: self.usable }
    }

    /// Takes a running server out, or returns why it is needed.
    fn release(&mut self, inputs: &Inputs<'_>, name: &Name) -> Result<(), String> {
        let counts = inputs.is_usable(name);
        self.obstacle(inputs, name, counts).map_or(Ok(()), Err)?;
        let without = self.with_drain(inputs, name, true);
        lost_room(self, &without).map_or(Ok(()), Err)?;
        *self = Self { usable: self.usable.saturating_sub(usize::from(counts)), ..without };
        Ok(())
    }

    /// Leaves a draining server out, or takes it back and returns why it is needed. The drain is judged as it is, because ending it
    /// in the copy would stop the replacements that are starting, which would still hold their room.
    fn keep_draining(&mut self, inputs: &Inputs<'_>, name: &Name) -> Result<(), String> {
        let with = self.with_drain(inputs, name, false);
        if let Some(why) = self.obstacle(inputs, name, true).or_else(|| lost_room(&with, self)) {
            *self = with;
            return Err(why);
        }
        self.usable = self.usable.saturating_sub(1);
        Ok(())
    }
}

/// Names an instance that has room with a server, and none without it.
fn lost_room(with: &Remaining, without: &Remaining) -> Option<String> {
    let (job, slot) = without.demand.difference(&with.demand).next()?;
    Some(format!("{job}/{slot} has no room on the servers that stay"))
}

/// Gives each server of the fleet its reason to stay, or takes the next step of its removal.
pub(super) fn decide(inputs: &Inputs<'_>, decision: &mut Decision) {
    let servers = candidates(inputs, decision);
    if servers.is_empty() {
        return;
    }
    let usable = servers.iter().filter(|(name, machine)| machine.phase == Phase::Draining || inputs.is_usable(name)).count();
    let state = planned(inputs.state, inputs.now);
    let mut remaining = Remaining { demand: demand(&state), state, usable };
    let mut surplus = inputs.surplus().saturating_sub(decision.leaving().len());
    for (name, machine) in servers {
        let is_draining = machine.phase == Phase::Draining;
        match if is_draining { remaining.keep_draining(inputs, name) } else { remaining.release(inputs, name) } {
            Err(why) => {
                decision.actions.extend(is_draining.then(|| Action::Undrain { name: name.clone(), why: why.clone() }));
                decision.keeps(name, why);
            }
            Ok(()) if is_draining => finish_drain(inputs, decision, name),
            Ok(()) => {
                start_drain(inputs, decision, name, surplus > 0);
                surplus = surplus.saturating_sub(1);
            }
        }
    }
}

/// Returns the live servers that have no reason yet, in the order in which they would go: those that are draining, those that
/// have been unneeded the longest, and then the emptiest.
fn candidates<'a>(inputs: &Inputs<'a>, decision: &Decision) -> Vec<(&'a Name, &'a Machine)> {
    let mut load: BTreeMap<&Name, usize> = BTreeMap::new();
    inputs.state.placements().for_each(|(_, placement)| *load.entry(&placement.server).or_default() += 1);
    let is_open = |name: &Name| !decision.reasons.contains_key(name) && inputs.state.liveness(name) == Liveness::Alive;
    let mut all: Vec<_> = inputs.fleet.machines.iter().filter(|(name, _)| is_open(name)).collect();
    all.sort_by_key(|(name, machine)| {
        let unneeded = inputs.memory.timers.unneeded_since.get(*name).copied().unwrap_or(Timestamp(u64::MAX));
        (machine.phase != Phase::Draining, unneeded, load.get(*name).copied().unwrap_or(0))
    });
    all
}

/// Drains an unneeded server once the fleet's delay has passed. A server beyond the maximum does not wait for that.
fn start_drain(inputs: &Inputs<'_>, decision: &mut Decision, name: &Name, is_surplus: bool) {
    let since = inputs.memory.timers.unneeded_since.get(name).copied().unwrap_or(inputs.now);
    decision.timers.unneeded_since.insert(name.clone(), since);
    match inputs.left(since, inputs.fleet.spec.down_after).filter(|_| !is_surplus) {
        Some(left) => decision.waits(name, format!("it is not needed, and goes in {left}")),
        // A user's drain is never taken over, because the fleet might then end it.
        None if !inputs.is_usable(name) => finish_drain(inputs, decision, name),
        None => {
            decision.waits(name, "its instances are moving to other servers");
            decision.actions.push(Action::Drain(name.clone()));
        }
    }
}

/// Removes a drained server once it has nothing planned and nothing running.
fn finish_drain(inputs: &Inputs<'_>, decision: &mut Decision, name: &Name) {
    let state = inputs.state;
    match state.placements().find(|(_, placement)| placement.server == *name) {
        Some((owner, placement)) => decision.waits(name, format!("{} has not left it yet", owner.instance_name(placement))),
        None if state.has_stray_instances(name) => decision.waits(name, "its last instances are stopping"),
        None => decision.remove(name, "it is not needed"),
    }
}
