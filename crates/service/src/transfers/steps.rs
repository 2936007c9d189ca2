//! The steps of a transfer as pure functions. Each is one commit of the transfer, the container and its plan.
//!
//! ```text
//! Copying ⇄ Stopping → Starting → Cleaning → Done
//!    │         │          └→ Undoing
//!    └─────────┴────────────────┴→ Discarding → Failed
//! ```
//!
//! A copy skips `Stopping`. In no state may both the source and the target of a move run.

use super::super::write::Decision;
use crate::{admit::transfer as admit, state_cache::CachedState, view};
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::{
        store_key,
        transfer::{Activity, Transfer, TransferState as State},
    },
    plan::{ContainerPlan, Lease, Placement},
    report::{Health, Phase},
    spec::{ContainerSpec, Power},
};

/// The number of interruptions after which a transfer is aborted.
const INTERRUPTIONS_MAX: u32 = 10;
/// The number of finished transfers that are retained.
const ENDED_MAX: usize = 50;

fn enter_state(cached: &CachedState, transfer: &Transfer, state: State) -> Result<Decision> {
    let mut next = transfer.clone();
    next.view.state = state;
    Decision::default().put(cached, format!("{}{}", store_key::TRANSFERS, next.view.id), &next)
}

fn put_spec(cached: &CachedState, spec: &ContainerSpec) -> Result<Decision> {
    Decision::default().put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), spec)
}

/// Reserves the next instance id. The planner writes the same counter with every placement, so a concurrent placement conflicts
/// with this commit and cannot get the same id or address.
fn reserve_instance_id(cached: &CachedState) -> Result<Decision> {
    Decision::default().put(cached, store_key::NEXT_INSTANCE.to_owned(), &(cached.state.next_instance.max(1) + 1))
}

fn put_placement(cached: &CachedState, container: &ContainerSpec, placement: Placement) -> Result<Decision> {
    let plan = ContainerPlan { placement: Some(placement), waiting: Vec::new() };
    put_spec(cached, container)?.and(reserve_instance_id(cached)?).put(
        cached,
        store_key::for_name(store_key::CONTAINER_PLANS, &container.name),
        &plan,
    )
}

fn delete_container(cached: &CachedState, name: &Name) -> Decision {
    Decision::default()
        .delete(cached, store_key::for_name(store_key::CONTAINERS, name))
        .delete(cached, store_key::for_name(store_key::CONTAINER_PLANS, name))
}

/// Stores a new transfer. The source container's spec is rewritten too, so that a concurrent change to it, which was validated
/// before the transfer existed, fails to commit.
pub fn start(cached: &CachedState, transfer: &Transfer) -> Result<Decision> {
    Ok(enter_state(cached, transfer, State::Copying)?.and(reserve_instance_id(cached)?).and(put_spec(cached, &transfer.source)?))
}

/// Stops the container that is being moved. Fails if the target server no longer has the capacity for it.
pub fn stop(cached: &CachedState, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    admit::target_placement(&cached.state, &transfer, now)?;
    // Keep the healthiest state seen so far, because after an interruption the source container may still be starting again.
    transfer.activity = transfer.activity.max(activity(&cached.state, &transfer.source));
    if transfer.activity == Activity::Stopped {
        transfer.source.power = Power::Off;
    } else {
        (transfer.target.power, transfer.stopped) = (Power::On, Some(now));
    }
    let off = ContainerSpec { power: Power::Off, grace: transfer.request.grace, ..transfer.source.clone() };
    Ok(enter_state(cached, &transfer, State::Stopping)?.and(put_spec(cached, &off)?))
}

fn activity(state: &ClusterState, spec: &ContainerSpec) -> Activity {
    let view = view::container(state, spec);
    match (spec.power, view.phase, view.health) {
        (Power::Off, ..) | (_, Some(Phase::Exited | Phase::Failed), _) => Activity::Stopped,
        (_, Some(Phase::Running), Some(Health::Healthy)) => Activity::Serving,
        _ => Activity::Running,
    }
}

/// Places the container on the target, once all its files are there.
pub fn switch(cached: &CachedState, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    let mut decision = put_placement(cached, &transfer.target, admit::target_placement(&cached.state, &transfer, now)?)?;
    if transfer.view.moves {
        transfer.parked = Some(Placement { leases: Vec::new(), ..transfer.placement.clone() });
        if transfer.view.name != transfer.view.container {
            decision = decision.and(delete_container(cached, &transfer.view.container));
        }
    }
    Ok(decision.and(enter_state(cached, &transfer, State::Starting)?))
}

/// Returns whether the container on the target is as healthy as the source was, or `None` if that is not known yet.
pub fn target_outcome(state: &ClusterState, transfer: &Transfer) -> Option<Result<()>> {
    let report = state.instance_report(&transfer.view.to, transfer.view.id)?;
    if transfer.target.power == Power::Off || transfer.activity == Activity::Running && report.phase == Phase::Running {
        return Some(Ok(()));
    }
    view::container(state, &transfer.target).outcome()
}

/// Records that the container is running on the target.
pub fn mark_target_up(cached: &CachedState, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    count_downtime(&mut transfer, now);
    enter_state(cached, &Transfer { up: Some(now), ..transfer }, State::Starting)
}

fn count_downtime(transfer: &mut Transfer, now: Timestamp) {
    if let Some(stopped) = transfer.stopped.take() {
        transfer.view.down = Some(Span(transfer.view.down.unwrap_or_default().0 + now.since(stopped).0));
    }
}

/// Makes a transfer final, so that it can no longer be undone. If the moved container belongs to an app, also updates its server
/// in the app's record.
pub fn succeed(cached: &CachedState, transfer: &Transfer) -> Result<Decision> {
    let mut decision = enter_state(cached, transfer, State::Cleaning)?;
    for app in cached.state.apps.values().filter(|_| transfer.view.moves) {
        let Some(at) = app.parts.iter().position(|part| part.container == transfer.view.container) else { continue };
        let mut app = app.as_ref().clone();
        app.parts[at].server = Some(transfer.view.to.clone());
        decision = decision.put(cached, store_key::for_name(store_key::APPS, &app.name), &app)?;
    }
    Ok(decision)
}

/// Records that a transfer's connection broke. The next sync session compares all files again, so a stopped source container is
/// restarted in the meantime.
pub fn interrupt(cached: &CachedState, mut transfer: Transfer, error: Error) -> Result<Decision> {
    transfer.view.interruptions += 1;
    match transfer.view.state {
        _ if transfer.view.interruptions >= INTERRUPTIONS_MAX => abort(cached, transfer, error),
        State::Stopping => resume(cached, transfer, State::Copying),
        state => enter_state(cached, &transfer, state),
    }
}

/// Restarts the source container of a move as it ran before, and puts the transfer into `state`.
pub fn resume(cached: &CachedState, mut transfer: Transfer, state: State) -> Result<Decision> {
    // Increment the restart counter. Otherwise an agent that is still stopping the container would report that the program exited
    // by itself.
    transfer.source.restarts += 1;
    transfer.parked = None;
    let decision = enter_state(cached, &transfer, state)?;
    Ok(if transfer.view.moves { decision.and(put_spec(cached, &transfer.source)?) } else { decision })
}

/// Whether the source container of a transfer has finished restarting, successfully or not.
pub fn is_source_resumed(state: &ClusterState, transfer: &Transfer) -> bool {
    let source = state.containers.get(&transfer.view.container).filter(|spec| spec.power == Power::On);
    source.is_none_or(|spec| view::container(state, spec).outcome().is_some())
}

/// Records that the source container is running again after its transfer was interrupted.
pub fn mark_source_resumed(cached: &CachedState, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    count_downtime(&mut transfer, now);
    enter_state(cached, &transfer, State::Copying)
}

/// Aborts a transfer with `error`, and starts undoing it.
pub fn abort(cached: &CachedState, mut transfer: Transfer, error: Error) -> Result<Decision> {
    // The source server has left the cluster, so the target has the only copy of the files.
    if transfer.view.state == State::Starting && !cached.state.servers.contains_key(&transfer.view.from) {
        return succeed(cached, &transfer);
    }
    (transfer.view.error, transfer.view.down) = (Some(error), None);
    match transfer.view.state {
        State::Stopping => resume(cached, transfer, State::Discarding),
        State::Starting => switch_back(cached, transfer),
        _ => enter_state(cached, &transfer, State::Discarding),
    }
}

/// Starts undoing a transfer by placing a moved container on its source server again. The container stays stopped until it is
/// known to be gone from the target server.
fn switch_back(cached: &CachedState, mut transfer: Transfer) -> Result<Decision> {
    let (state, view) = (&cached.state, &transfer.view);
    transfer.parked = admit::current_placement(state, &view.name).cloned();
    let mut decision = enter_state(cached, &transfer, State::Undoing)?;
    if view.name != view.container {
        decision = decision.and(delete_container(cached, &view.name));
    }
    if view.moves {
        let others = || state.placements().filter(|(_, other)| other.id != view.id).flat_map(|(_, other)| &other.leases);
        let is_free = |own: &Lease| others().all(|other| (&other.network, other.address) != (&own.network, own.address));
        transfer.placement.leases.retain(is_free);
        decision =
            decision.and(put_placement(cached, &ContainerSpec { power: Power::Off, ..transfer.source }, transfer.placement)?);
    }
    Ok(decision)
}

/// Moves a transfer to the list of finished ones. Only its view is retained, because the specs may contain passwords.
pub fn finish(cached: &CachedState, Transfer { mut view, .. }: Transfer) -> Result<Decision> {
    view.state = if view.error.is_some() { State::Failed } else { State::Done };
    let mut older: Vec<_> = cached.ended_transfers.values().map(|ended| ended.id).collect();
    older.sort_unstable();
    let forgotten = older.iter().rev().skip(ENDED_MAX - 1).map(|id| format!("{}{id}", store_key::ENDED_TRANSFERS));
    let deleted = forgotten.chain([format!("{}{}", store_key::TRANSFERS, view.id)]);
    let decision = deleted.fold(Decision::default(), |decision, key| decision.delete(cached, key));
    decision.put(cached, format!("{}{}", store_key::ENDED_TRANSFERS, view.id), &view)
}
