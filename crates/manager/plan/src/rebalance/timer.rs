//! Decides when the manager rebalances by itself, and which servers may then receive instances.

use api::{
    ClusterState, Name, Span, Timestamp,
    cluster::server::{Liveness, ServerSpec},
    resource::{Kind, Spec, fleet::FLEET_LABEL},
};
use std::collections::{BTreeMap, BTreeSet};

/// The most times that the pause after failed rebalances is doubled.
const MAX_DOUBLINGS: u32 = 6;

/// What the manager has seen of its servers. It is not stored, so a new manager waits for the whole time again.
#[derive(Clone, Debug, Default)]
pub struct Timer {
    /// The time since which each server has been alive and schedulable, without interruption.
    in_service: BTreeMap<Name, Timestamp>,
    /// The time since which each draining server has been draining.
    draining: BTreeMap<Name, Timestamp>,
    /// The time of the last check.
    checked: Timestamp,
}

impl Timer {
    /// Records the servers' states. Call it after every change, so that no interruption is missed.
    pub fn observe(&mut self, state: &ClusterState, now: Timestamp) {
        let since = |known: &BTreeMap<Name, Timestamp>, holds: &dyn Fn(&ServerSpec) -> bool| {
            let names = state.servers.values().filter(|server| holds(server)).map(|server| &server.name);
            names.map(|name| (name.clone(), known.get(name).copied().unwrap_or(now))).collect::<BTreeMap<_, _>>()
        };
        self.in_service =
            since(&self.in_service, &|server| server.is_schedulable() && state.liveness(&server.name) == Liveness::Alive);
        self.draining = since(&self.draining, &|server| server.draining);
    }

    /// Returns the time of the next check: when a server has been in service for `after`, or that long after the last check. A
    /// drain postpones it by the same time.
    pub fn due(&self, after: Span) -> Timestamp {
        let proven = self.in_service.values().map(|since| since.after(after)).filter(|at| *at > self.checked);
        let next = proven.fold(self.checked.after(after), Timestamp::min);
        self.draining.values().map(|since| since.after(after)).fold(next, Timestamp::max)
    }

    /// Records a check, and returns the servers that may receive instances.
    pub fn check(&mut self, state: &ClusterState, after: Span, now: Timestamp) -> BTreeSet<Name> {
        self.checked = now;
        let removable = removable_servers(state);
        let proven = self.in_service.iter().filter(|(name, since)| since.after(after) <= now && !removable.contains(name));
        proven.map(|(name, _)| name.clone()).collect()
    }
}

/// Returns the servers of the fleets that are above their minimum. Such a fleet removes a server once it is not needed, and would
/// have to move the instances back.
fn removable_servers(state: &ClusterState) -> BTreeSet<&Name> {
    let mut all = BTreeSet::new();
    for record in state.records.of_kind(Kind::Fleet) {
        let Spec::Fleet(fleet) = &record.spec else { continue };
        let is_member = |server: &ServerSpec| server.labels.get(FLEET_LABEL).is_some_and(|name| name == record.name.as_str());
        let members: Vec<&Name> = state.servers.values().filter(|server| is_member(server)).map(|server| &server.name).collect();
        if members.len() > fleet.min as usize {
            all.extend(members);
        }
    }
    all
}

/// Returns how long the manager does not rebalance by itself after this many rebalances in a row have failed or were cancelled.
pub fn pause_after_failures(after: Span, failures: u32) -> Span {
    if failures == 0 { Span(0) } else { Span(after.0.saturating_mul(1 << failures.min(MAX_DOUBLINGS))) }
}
