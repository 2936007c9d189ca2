//! Compares a fleet's records with the cluster's servers and the provider's list: machines that have joined, have failed to, are
//! lost, or should not exist.

use super::{
    blockers::blocker,
    decision::{Action, Decision, Inputs},
};
use api::{
    ClusterState, Name, Result, Span, Timestamp,
    cluster::server::Liveness,
    resource::{
        Kind,
        fleet::{FleetState, KindFailure, Machine, Phase, protocol::ProviderMachine},
    },
};

/// How long a machine that has the cluster's label, and that this fleet did not name, may exist without being a server.
const UNKNOWN_GRACE: Span = Span::seconds(15 * 60);
/// The longest pause after the failure of a kind.
const BACKOFF_MAX: Span = Span::seconds(30 * 60);
/// The number of hexadecimal digits that follow the fleet's name in the name of a machine.
const SUFFIX_DIGITS: usize = 6;

/// Whether a fleet's record has been deleted, so that its state only remains to release its machines.
pub fn is_deleted(state: &ClusterState, fleet: &Name) -> bool {
    state.records.get(Kind::Fleet, fleet).is_none()
}

/// Returns the fleet that has a machine of this name, and the machine.
pub fn owner_of<'a>(state: &'a ClusterState, machine: &str) -> Option<(&'a Name, &'a Machine)> {
    state.fleets.iter().find_map(|(name, fleet)| Some((name, fleet.machines.get(machine)?)))
}

/// Returns a name for a new machine. It is random, so that it is never that of an earlier machine or of another cluster's.
pub fn machine_name(fleet: &Name, random: [u8; SUFFIX_DIGITS / 2]) -> Result<Name> {
    let [a, b, c] = random;
    Name::parse("server", &format!("{fleet}-{a:02x}{b:02x}{c:02x}"))
}

fn is_named_by(fleet: &Name, machine: &str) -> bool {
    let suffix = machine.strip_prefix(fleet.as_str()).and_then(|rest| rest.strip_prefix('-'));
    suffix.is_some_and(|suffix| suffix.len() == SUFFIX_DIGITS && suffix.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Returns a kind's failure record after one more machine has failed. The pause starts at the kind's boot time and doubles.
/// Machines that fail during a pause were requested together, and count once.
pub fn failure_after(fleet: &FleetState, kind: &str, error: &str, now: Timestamp) -> KindFailure {
    let before = fleet.failures.get(kind);
    if let Some(pausing) = before.filter(|failure| failure.retry_at > now) {
        return KindFailure { error: error.to_owned(), ..pausing.clone() };
    }
    let count = before.map_or(0, |failure| failure.count);
    let pause = Span(fleet.boot_time(kind).0 << count.min(16)).min(BACKOFF_MAX);
    KindFailure { count: count.saturating_add(1), retry_at: now.after(pause), error: error.to_owned() }
}

/// Decides about every machine that is not a live server, and about the provider's machines that have no record.
pub(super) fn supervise(inputs: &Inputs<'_>, decision: &mut Decision) {
    let (state, mut surplus) = (inputs.state, inputs.surplus());
    for (name, machine) in &inputs.fleet.machines {
        let (server, liveness) = (state.servers.get(name), state.liveness(name));
        match (machine.phase, server) {
            (Phase::Deleting, _) => decision.waits(name, "the provider is deleting it"),
            (Phase::Requested | Phase::Booting, None) if surplus > 0 => {
                surplus -= 1;
                decision.remove(name, "it is no longer wanted");
            }
            (Phase::Requested | Phase::Booting, _) => await_join(inputs, decision, name, machine),
            (_, None) => decision.remove(name, "its server has left the cluster"),
            (_, Some(_)) if liveness == Liveness::Lost => await_return(inputs, decision, name, machine),
            (_, Some(_)) if liveness != Liveness::Alive => decision.waits(name, "its agent does not answer"),
            (Phase::Draining, Some(server)) if !server.draining => mark_running(decision, name),
            (Phase::Running | Phase::Draining, Some(_)) => {}
        }
    }
    let Some(listing) = &inputs.memory.listing else { return };
    let mut is_clean = true;
    for machine in listing.machines.iter().filter(|machine| !is_released(inputs, machine)) {
        is_clean &= !is_named_by(inputs.name, &machine.name) || state.servers.contains_key(machine.name.as_str());
        if let Some(why) = stray_reason(inputs, decision, machine) {
            decision.actions.push(Action::DeleteStray { machine: machine.clone(), why: why.to_owned() });
        }
    }
    if inputs.deleted && inputs.fleet.machines.is_empty() && is_clean && listing.asked >= inputs.fleet.watch_until {
        decision.actions.push(Action::Forget);
    }
}

/// Whether a deleted fleet has left this machine to the user, who may have renamed it. The id does not count for a machine with one
/// of this fleet's names, because providers reuse ids.
fn is_released(inputs: &Inputs<'_>, machine: &ProviderMachine) -> bool {
    let released = &inputs.state.released_machines;
    released.contains_key(machine.name.as_str())
        || !is_named_by(inputs.name, &machine.name) && released.values().any(|one| one.id.as_ref() == Some(&machine.id))
}

fn mark_running(decision: &mut Decision, name: &Name) {
    decision.waits(name, "it has just become available");
    decision.actions.push(Action::MarkRunning(name.clone()));
}

/// Waits for the first report of a new machine, and gives the machine up at its deadline. While the provider is being asked, the
/// deadline of that call applies instead.
fn await_join(inputs: &Inputs<'_>, decision: &mut Decision, name: &Name, machine: &Machine) {
    let (state, timeout) = (inputs.state, inputs.fleet.join_timeout(&machine.kind));
    if state.liveness(name) == Liveness::Alive && state.reports.contains_key(name) {
        return mark_running(decision, name);
    }
    if machine.phase == Phase::Requested {
        return decision.waits(name, "the provider is creating it");
    }
    match (inputs.left(machine.since.max(inputs.memory.started), timeout), blocker(state, name)) {
        (Some(left), _) => decision.waits(name, format!("it has {left} left to join")),
        (None, Some(why)) => decision.keeps(name, format!("it does not answer, and {why}")),
        (None, None) => {
            let why = format!("it has not joined within {timeout}");
            decision.waits(name, why.clone());
            decision.actions.push(Action::Fail { name: name.clone(), why });
        }
    }
}

/// Removes a lost server once it has had the time to reboot, or at once if its provider no longer has the machine.
fn await_return(inputs: &Inputs<'_>, decision: &mut Decision, name: &Name, machine: &Machine) {
    let Inputs { state, fleet, memory, now, .. } = *inputs;
    if let Some(why) = blocker(state, name) {
        return decision.keeps(name, format!("it is lost, and {why}"));
    }
    let listing = memory.listing.as_ref().filter(|listing| listing.asked > machine.since);
    if listing.is_some_and(|listing| listing.machines.iter().all(|listed| listed.name != name.as_str())) {
        return decision.remove(name, "it is lost, and the provider no longer lists it");
    }
    if !state.reports.contains_key(name) {
        return decision.keeps(name, "it is lost, and its volumes are unknown because it has not reported to this manager");
    }
    let since = memory.timers.lost_since.get(name).copied().unwrap_or(now);
    decision.timers.lost_since.insert(name.clone(), since);
    match inputs.left(since, fleet.spec.down_after.max(fleet.join_timeout(&machine.kind))) {
        Some(left) => decision.waits(name, format!("it is lost, and goes in {left} unless it returns")),
        None => decision.remove(name, "it is lost"),
    }
}

/// Returns why a listed machine must be deleted although no record asks for that.
fn stray_reason(inputs: &Inputs<'_>, decision: &mut Decision, machine: &ProviderMachine) -> Option<&'static str> {
    let state = inputs.state;
    let server = state.servers.get(machine.name.as_str());
    if let Some((owner, _)) = owner_of(state, &machine.name) {
        // Only the address tells which of two machines with one name has joined. Without a match, both go with the server.
        let address = server.filter(|_| owner == inputs.name)?.address.to_string();
        let mut listed = inputs.memory.listing.iter().flat_map(|listing| &listing.machines);
        let member = listed.find(|other| other.name == machine.name && other.addresses.contains(&address))?;
        let is_duplicate = member.id != machine.id && !machine.addresses.contains(&address);
        return is_duplicate.then_some("it is a duplicate of the machine that has joined");
    }
    let has_address = |own: &String| state.servers.values().any(|server| server.address.to_string() == *own);
    if server.is_some() {
        return None;
    }
    if is_named_by(inputs.name, &machine.name) {
        return Some("its request was given up");
    }
    if machine.addresses.iter().any(has_address) {
        return None;
    }
    let since = inputs.memory.timers.unknown_since.get(&machine.id).copied().unwrap_or(inputs.now);
    decision.timers.unknown_since.insert(machine.id.clone(), since);
    inputs.left(since, UNKNOWN_GRACE).is_none().then_some("it has the cluster's label, and has not been a server for 15m")
}
