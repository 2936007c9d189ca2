//! Decides which servers a fleet adds.

use super::{
    decision::{Action, Decision, Inputs},
    machines::is_deleted,
    what_if::{self, add_server, demand, planned, runs_manager_binary, size_of_kind},
};
use api::{
    ClusterState, Name, Timestamp,
    resource::fleet::{FleetState, Phase, Size, protocol::MachineKind},
};
use std::cmp::Reverse;

/// The most servers that one decision adds. Each costs a run of the planner for each kind, and the next decision adds more.
const BATCH_MAX: usize = 20;

/// How a kind is chosen among those that would take waiting instances.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// The first in the fleet's list.
    Listed,
    /// The one with the lowest price for each instance that it takes.
    Cheapest,
    /// The one that takes the most instances.
    Largest,
}

/// A planned copy of the cluster with some new servers.
#[derive(Clone)]
struct Growth {
    state: ClusterState,
    /// The kind of each new server.
    added: Vec<String>,
    /// The number of instances that still have no room.
    waiting: usize,
}

impl Growth {
    fn new(state: &ClusterState, added: Vec<String>, now: Timestamp) -> Self {
        let state = planned(state, now);
        Self { waiting: demand(&state).len(), state, added }
    }

    /// Returns the cluster with one more server, unless the kind is out of stock or no further server could join.
    fn with(&self, inputs: &Inputs<'_>, kind: &MachineKind) -> Option<Self> {
        if self.added.iter().filter(|own| **own == kind.kind).count() >= stock(inputs.fleet, kind) {
            return None;
        }
        let (mut state, mut added) = (self.state.clone(), self.added.clone());
        add_server(&mut state, inputs.name, &kind.kind)?;
        added.push(kind.kind.clone());
        Some(Self::new(&state, added, inputs.now))
    }

    /// Adds up to `room` servers in all, as long as each of them takes instances that have no room.
    fn fill(mut self, inputs: &Inputs<'_>, kinds: &[&MachineKind], room: usize, choice: Choice) -> Self {
        while self.waiting > 0 && self.added.len() < room {
            let all = kinds.iter().filter_map(|kind| Some((*kind, self.with(inputs, kind)?)));
            let mut useful = all.filter(|(_, next)| next.waiting < self.waiting);
            let price_each = |(kind, next): &(&MachineKind, Self)| price(kind) / (self.waiting - next.waiting) as f64;
            let best = match choice {
                Choice::Listed => useful.next(),
                Choice::Cheapest => useful.min_by(|a, b| price_each(a).total_cmp(&price_each(b))),
                Choice::Largest => useful.min_by_key(|(_, next)| next.waiting),
            };
            let Some((_, next)) = best else { break };
            self = next;
        }
        self
    }
}

/// Returns a kind's price for an hour. Kinds without one cost the same, so the fewest servers are chosen.
fn price(kind: &MachineKind) -> f64 {
    kind.price_hour.unwrap_or(1.0)
}

/// Returns how many more machines of a kind the fleet can have.
fn stock(fleet: &FleetState, kind: &MachineKind) -> usize {
    let used = fleet.machines.values().filter(|machine| machine.kind == kind.kind).count();
    kind.stock.map_or(usize::MAX, |stock| (stock as usize).saturating_sub(used))
}

/// Returns the kinds that the fleet may use, the preferred one first.
fn allowed_kinds<'a>(state: &ClusterState, fleet: &'a FleetState) -> Vec<&'a MachineKind> {
    let mut all: Vec<&MachineKind> = fleet.offer.kinds.iter().filter(|kind| runs_manager_binary(state, kind)).collect();
    if fleet.spec.kinds.is_empty() {
        all.sort_by(|a, b| price(a).total_cmp(&price(b)));
        return all;
    }
    fleet.spec.kinds.iter().filter_map(|name| all.iter().copied().find(|kind| kind.kind == *name)).collect()
}

/// Adds the servers that the minimum and the waiting instances need.
pub(super) fn decide(inputs: &Inputs<'_>, decision: &mut Decision) {
    let Inputs { state, fleet, now, .. } = *inputs;
    if inputs.deleted {
        return;
    }
    let mut kinds = allowed_kinds(state, fleet);
    kinds.retain(|kind| fleet.failures.get(&kind.kind).is_none_or(|failure| failure.retry_at <= now));
    let room = inputs.max().saturating_sub(fleet.machines.len()).min(BATCH_MAX);
    let start = Growth::new(&expected_cluster(inputs, decision), Vec::new(), now);
    decision.waiting = u32::try_from(start.waiting).unwrap_or(u32::MAX);
    let missing = missing_for_minimum(inputs, decision);
    let useful = for_demand(inputs, &start, &kinds, room);
    let since = inputs.memory.timers.short_since.unwrap_or(now);
    // The timer keeps running while a kind backs off, so that a retry is not delayed twice.
    let is_retrying = start.waiting > 0 && inputs.memory.timers.short_since.is_some() && !fleet.failures.is_empty();
    decision.timers.short_since = (!useful.added.is_empty() || is_retrying).then_some(since);
    let is_due = inputs.left(since, fleet.spec.up_after).is_none();
    let is_delayed = !is_due && useful.added.len() > missing;
    let mut chosen = useful.added;
    chosen.truncate(if is_due { room } else { missing });
    let why = format!("{} no room", instances_have(start.waiting));
    decision.actions.extend(chosen.iter().map(|kind| Action::Add { kind: kind.clone(), why: why.clone() }));
    let mut growth = Growth { added: chosen, ..start };
    while growth.added.len() < missing.min(room) {
        let Some(next) = kinds.iter().find_map(|kind| growth.with(inputs, kind)) else { break };
        let why = format!("the fleet is below its minimum of {}", fleet.spec.min);
        decision.actions.extend(next.added.last().map(|kind| Action::Add { kind: kind.clone(), why }));
        growth = next;
    }
    if growth.added.is_empty() && !is_delayed && (decision.waiting > 0 || missing > 0) {
        decision.shortage = Some(describe_shortage(inputs, decision.waiting as usize));
    }
}

/// Returns the cluster with the servers that are being added, and with those whose drain this decision ends.
fn expected_cluster(inputs: &Inputs<'_>, decision: &Decision) -> ClusterState {
    let mut state = what_if::with_pending(inputs.state);
    for action in &decision.actions {
        if let Action::Undrain { name, .. } = action {
            what_if::set_draining(&mut state, name, false);
        }
    }
    state
}

/// Returns how many servers the fleet lacks for its minimum.
fn missing_for_minimum(inputs: &Inputs<'_>, decision: &Decision) -> usize {
    let machines = inputs.fleet.machines.iter();
    let present = machines.filter(|(name, own)| own.phase.is_pending() || own.phase != Phase::Deleting && inputs.is_usable(name));
    let returning = decision.actions.iter().filter(|action| matches!(action, Action::Undrain { .. }));
    inputs.min().saturating_sub(present.count() + returning.count())
}

/// Returns the servers to add for the waiting instances. If the preferred kinds do not suffice within the maximum, larger ones
/// are used.
fn for_demand(inputs: &Inputs<'_>, start: &Growth, kinds: &[&MachineKind], room: usize) -> Growth {
    let spec = &inputs.fleet.spec;
    let choice = if spec.kinds.is_empty() && spec.machines.is_empty() { Choice::Cheapest } else { Choice::Listed };
    let preferred = start.clone().fill(inputs, kinds, room, choice);
    if preferred.waiting == 0 || preferred.added.len() < room || kinds.len() < 2 {
        return preferred;
    }
    let largest = start.clone().fill(inputs, kinds, room, Choice::Largest);
    if largest.waiting < preferred.waiting { largest } else { preferred }
}

fn instances_have(count: usize) -> String {
    if count == 1 { "1 instance has".to_owned() } else { format!("{count} instances have") }
}

/// Explains why no server is added although some are lacking.
fn describe_shortage(inputs: &Inputs<'_>, waiting: usize) -> String {
    let Inputs { state, fleet, now, .. } = *inputs;
    let lack = if waiting > 0 { format!("{} no room", instances_have(waiting)) } else { "servers are missing".to_owned() };
    let failing = fleet.failures.iter().find(|(_, failure)| failure.retry_at > now);
    let is_deleting = fleet.machines.values().any(|machine| machine.phase == Phase::Deleting);
    let leaving = if is_deleting { ", including machines that are being deleted" } else { "" };
    let cause = match (failing, crate::next_subnet(state)) {
        _ if fleet.machines.len() >= inputs.max() => format!("the fleet has its maximum of {}{leaving}", fleet.spec.max),
        (_, Err(error)) => error.message,
        (Some((kind, failure)), _) => format!("the kind {kind} has failed and backs off: {}", failure.error),
        (None, _) if waiting > 0 => "no new server of the fleet would take them".to_owned(),
        (None, _) => "the provider has no further machine".to_owned(),
    };
    format!("{lack}, but {cause}")
}

/// Whether all instances of these jobs and containers would have room if every fleet grew to its maximum.
pub fn could_make_room(state: &ClusterState, names: &[Name], now: Timestamp) -> bool {
    let is_active = |name: &Name, fleet: &FleetState| !fleet.spec.paused && !is_deleted(state, name);
    let active: Vec<_> = state.fleets.iter().filter(|(name, fleet)| is_active(name, fleet)).collect();
    if active.is_empty() {
        return false;
    }
    let by_memory: fn(Size) -> (u64, u64) = |size| (size.memory.0, size.cpu.0.into());
    let by_cpu: fn(Size) -> (u64, u64) = |size| (size.cpu.0.into(), size.memory.0);
    [by_memory, by_cpu].into_iter().any(|rank| {
        let mut full = what_if::with_pending(state);
        for (name, fleet) in &active {
            add_largest(&mut full, name, fleet, rank);
        }
        let full = planned(&full, now);
        names.iter().all(|name| !lacks_room(&full, name))
    })
}

/// Brings a fleet to its maximum in a copy of the cluster, with the kinds that rank highest. Servers that are leaving count as
/// room, because the fleet would keep or replace them.
fn add_largest(state: &mut ClusterState, name: &Name, fleet: &FleetState, rank: fn(Size) -> (u64, u64)) {
    let mut fleet = fleet.clone();
    fleet.machines.retain(|_, machine| machine.phase != Phase::Deleting);
    for (server, _) in fleet.machines.iter().filter(|(_, machine)| machine.phase == Phase::Draining) {
        what_if::set_draining(state, server, false);
    }
    let mut kinds = allowed_kinds(state, &fleet);
    kinds.sort_by_key(|kind| Reverse(rank(size_of_kind(&fleet, &kind.kind))));
    let room = (fleet.spec.max as usize).saturating_sub(fleet.machines.len());
    for kind in kinds.into_iter().flat_map(|kind| std::iter::repeat_n(kind, stock(&fleet, kind).min(room))).take(room) {
        add_server(state, name, &kind.kind);
    }
}

fn lacks_room(state: &ClusterState, name: &Name) -> bool {
    let is_unplaced = state.container_plans.get(name).is_some_and(|plan| plan.placement.is_none() && !plan.waiting.is_empty());
    is_unplaced || state.job_plans.get(name).is_some_and(|plan| plan.waiting.iter().any(|one| one.after.is_none() && !one.paused))
}

/// Whether a job has instances without room, and fleets can add servers for all of them.
pub fn awaits_servers(state: &ClusterState, job: &Name, now: Timestamp) -> bool {
    !state.fleets.is_empty() && lacks_room(state, job) && could_make_room(state, std::slice::from_ref(job), now)
}
