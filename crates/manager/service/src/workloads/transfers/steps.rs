//! The transitions of a transfer's record. Each stages the record, the container and its plan in one transaction.
//!
//! ```text
//! Copying ⇄ Stopping → Starting → Cleaning → Done
//!    │         │          └→ Undoing
//!    └─────────┴────────────────┴→ Discarding → Failed
//! ```
//!
//! A copy skips `Stopping`. In no state may both the source and the target of a move run.

use crate::state::view;
use admit::transfer as rules;
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::{
        event::EventReason,
        store_key,
        transfer::{Activity, Transfer, TransferState as State, TransferView},
    },
    object::{ObjectKind, ObjectRef},
    plan::{ContainerPlan, Lease, Placement},
    report::{Health, Phase},
    spec::{ContainerSpec, Power},
};
use cluster::Transaction;

/// The states in which a transfer can still be aborted.
pub const OPEN: [State; 3] = [State::Copying, State::Stopping, State::Starting];
/// The number of interruptions after which a transfer is aborted.
const INTERRUPTIONS_MAX: u32 = 10;
/// The number of finished transfers that are retained.
const ENDED_MAX: usize = 50;

pub fn container(name: &Name) -> ObjectRef {
    ObjectRef::new(ObjectKind::Container, name)
}

fn enter_state(txn: &mut Transaction, transfer: &Transfer, state: State) -> Result<()> {
    let mut next = transfer.clone();
    next.view.state = state;
    txn.put(&next)
}

/// Reserves the next instance id. The planner writes the same counter with every placement, so a concurrent placement conflicts
/// with this commit and cannot get the same id or address.
fn reserve_instance_id(txn: &mut Transaction) -> Result<()> {
    let next = txn.state().next_instance.max(1) + 1;
    txn.put_at(store_key::NEXT_INSTANCE, &next)
}

fn put_placement(txn: &mut Transaction, spec: &ContainerSpec, placement: Placement) -> Result<()> {
    txn.put(spec)?;
    reserve_instance_id(txn)?;
    let plan = ContainerPlan { placement: Some(placement), waiting: Vec::new() };
    txn.put_at(store_key::for_name(store_key::CONTAINER_PLANS, &spec.name), &plan)
}

fn delete_container(txn: &mut Transaction, name: &Name) -> Result<()> {
    txn.delete(store_key::for_name(store_key::CONTAINERS, name))?;
    txn.delete(store_key::for_name(store_key::CONTAINER_PLANS, name))
}

/// Deletes the container `old`, and gives its labels, annotations and owner to the staged container `new`. If the names are the
/// same, there is only one object, which keeps all its metadata.
fn replace_container(txn: &mut Transaction, old: &Name, new: &Name) -> Result<()> {
    if old == new {
        return Ok(());
    }
    if let Some(before) = txn.state().metadata.get(&container(old).path()) {
        txn.edit_metadata(&container(new), |metadata| metadata.clone_from(before))?;
    }
    delete_container(txn, old)
}

/// Stores a new transfer. The source container's spec is staged too, so that the transaction refuses a container that belongs to
/// a resource.
pub fn start(txn: &mut Transaction, transfer: &Transfer) -> Result<()> {
    enter_state(txn, transfer, State::Copying)?;
    reserve_instance_id(txn)?;
    txn.put(&transfer.source)
}

/// Stops the container that is being moved. Fails if the target server no longer has the capacity for it.
pub fn stop(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    let state = txn.state();
    rules::target_placement(&state, &transfer, txn.now())?;
    // Keep the healthiest state seen so far, because after an interruption the source container may still be starting again.
    transfer.activity = transfer.activity.max(activity(&state, &transfer.source));
    if transfer.activity == Activity::Stopped {
        transfer.source.power = Power::Off;
    } else {
        (transfer.target.power, transfer.stopped) = (Power::On, Some(txn.now()));
    }
    enter_state(txn, &transfer, State::Stopping)?;
    txn.put(&ContainerSpec { power: Power::Off, grace: transfer.request.grace, ..transfer.source })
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
pub fn switch(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    let placement = rules::target_placement(&txn.state(), &transfer, txn.now())?;
    put_placement(txn, &transfer.target, placement)?;
    if transfer.view.moves {
        transfer.parked = Some(Placement { leases: Vec::new(), ..transfer.placement.clone() });
        replace_container(txn, &transfer.view.container, &transfer.view.name)?;
    }
    enter_state(txn, &transfer, State::Starting)
}

/// Returns whether the container on the target is as healthy as the source was, or `None` if that is not known yet.
pub fn target_outcome(state: &ClusterState, transfer: &Transfer) -> Option<Result<()>> {
    let report = state.instance_report(&transfer.view.to, transfer.view.id)?;
    if transfer.target.power == Power::Off || transfer.activity == Activity::Running && report.phase == Phase::Running {
        return Some(Ok(()));
    }
    view::container(state, &transfer.target).outcome()
}

/// Records that the container is running on the target. The transfer can no longer be cancelled.
pub fn mark_target_up(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    count_downtime(&mut transfer, txn.now());
    transfer.up = Some(txn.now());
    enter_state(txn, &transfer, State::Starting)
}

fn count_downtime(transfer: &mut Transfer, now: Timestamp) {
    if let Some(stopped) = transfer.stopped.take() {
        transfer.view.down = Some(Span(transfer.view.down.unwrap_or_default().0 + now.since(stopped).0));
    }
}

/// Makes a transfer final, so that it can no longer be undone. If the moved container belongs to an app, also updates its server
/// in the app's record.
pub fn succeed(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    transfer.view.state = State::Cleaning;
    txn.put(&transfer)?;
    let TransferView { container, to, moves, .. } = transfer.view;
    for app in txn.state().apps.values().filter(|_| moves) {
        let Some(at) = app.parts.iter().position(|part| part.container == container) else { continue };
        let mut app = app.as_ref().clone();
        app.parts[at].server = Some(to.clone());
        txn.put(&app)?;
    }
    Ok(())
}

/// Records that a transfer's connection broke. The next sync session compares all files again, so a stopped source container is
/// restarted in the meantime.
pub fn interrupt(txn: &mut Transaction, mut transfer: Transfer, error: Error) -> Result<()> {
    transfer.view.interruptions += 1;
    match transfer.view.state {
        _ if transfer.view.interruptions >= INTERRUPTIONS_MAX => abort(txn, transfer, error),
        State::Stopping => resume(txn, transfer, State::Copying),
        state => enter_state(txn, &transfer, state),
    }
}

/// Restarts the source container of a move as it ran before, and puts the transfer into `state`.
pub fn resume(txn: &mut Transaction, mut transfer: Transfer, state: State) -> Result<()> {
    // Increment the restart counter. Otherwise an agent that is still stopping the container would report that the program exited
    // by itself.
    transfer.source.restarts += 1;
    transfer.parked = None;
    enter_state(txn, &transfer, state)?;
    if transfer.view.moves { txn.put(&transfer.source) } else { Ok(()) }
}

/// Whether the source container of a transfer has finished restarting, successfully or not.
pub fn is_source_resumed(state: &ClusterState, transfer: &Transfer) -> bool {
    let source = state.containers.get(&transfer.view.container).filter(|spec| spec.power == Power::On);
    source.is_none_or(|spec| view::container(state, spec).outcome().is_some())
}

/// Records that the source container is running again after its transfer was interrupted.
pub fn mark_source_resumed(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    count_downtime(&mut transfer, txn.now());
    enter_state(txn, &transfer, State::Copying)
}

/// Returns the record of a transfer that can still be cancelled. That ends when the container has run on the target.
pub fn cancellable(state: &ClusterState, view: &TransferView) -> Result<Transfer> {
    let open = state.transfers.get(&view.id.to_string()).filter(|one| one.up.is_none() && OPEN.contains(&one.view.state));
    let too_late = || Error::conflict(format!("it is too late to cancel: {} is on {}", view.name, view.to));
    open.map(|transfer| Transfer::clone(transfer)).ok_or_else(too_late)
}

/// Aborts a transfer with `error`, and starts undoing it.
pub fn abort(txn: &mut Transaction, mut transfer: Transfer, error: Error) -> Result<()> {
    // The source server has left the cluster, so the target has the only copy of the files.
    if transfer.view.state == State::Starting && !txn.state().servers.contains_key(&transfer.view.from) {
        return succeed(txn, transfer);
    }
    (transfer.view.error, transfer.view.down) = (Some(error), None);
    match transfer.view.state {
        State::Stopping => resume(txn, transfer, State::Discarding),
        State::Starting => switch_back(txn, transfer),
        _ => enter_state(txn, &transfer, State::Discarding),
    }
}

/// Starts undoing a transfer by placing a moved container on its source server again. The container stays stopped until it is
/// known to be gone from the target server.
fn switch_back(txn: &mut Transaction, mut transfer: Transfer) -> Result<()> {
    let (state, view) = (txn.state(), &transfer.view);
    transfer.parked = rules::current_placement(&state, &view.name).cloned();
    enter_state(txn, &transfer, State::Undoing)?;
    if !view.moves {
        return delete_container(txn, &view.name);
    }
    let others = || state.placements().filter(|(_, other)| other.id != view.id).flat_map(|(_, other)| &other.leases);
    let is_free = |own: &Lease| others().all(|other| (&other.network, other.address) != (&own.network, own.address));
    transfer.placement.leases.retain(is_free);
    put_placement(txn, &ContainerSpec { power: Power::Off, ..transfer.source }, transfer.placement)?;
    replace_container(txn, &view.name, &view.container)
}

/// Moves a transfer to the list of finished ones, and returns its final view. Only the view is retained, because the specs may
/// contain passwords.
pub fn finish(txn: &mut Transaction, Transfer { mut view, .. }: Transfer) -> Result<TransferView> {
    view.state = if view.error.is_some() { State::Failed } else { State::Done };
    let mut older: Vec<_> = txn.cached().ended_transfers.values().map(|ended| ended.id).collect();
    older.sort_unstable();
    older.iter().rev().skip(ENDED_MAX - 1).try_for_each(|id| txn.delete(format!("{}{id}", store_key::ENDED_TRANSFERS)))?;
    txn.delete(format!("{}{}", store_key::TRANSFERS, view.id))?;
    txn.put_at(format!("{}{}", store_key::ENDED_TRANSFERS, view.id), &view)?;
    let (reason, message) = describe_end(&view);
    txn.event(container(&view.container), reason, message);
    Ok(view)
}

/// Returns the event for a finished transfer.
pub fn describe_end(TransferView { from, name, to, moves, down, error, .. }: &TransferView) -> (EventReason, String) {
    let down = down.map(|down| format!(", down for {down}")).unwrap_or_default();
    match error {
        Some(error) => (EventReason::MoveFailed, format!("transfer to {to} undone: {}", error.message)),
        None if *moves => (EventReason::Moved, format!("moved from {from} to {to}:{name}{down}")),
        None => (EventReason::Copied, format!("copied from {from} to {to}:{name}{down}")),
    }
}
