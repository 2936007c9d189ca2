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
use crate::{admit::transfer as admit, view, world::World};
use api::{
    Error, Name, Result, Snapshot, Span, Timestamp, key,
    plan::{ContainerPlan, Lease, Placement},
    report::{Health, Phase},
    spec::{ContainerSpec, Power},
    transfer::{Activity, Transfer, TransferState as State},
};

/// A transfer is given up when it has been interrupted so often.
const INTERRUPTIONS_MAX: u32 = 10;
/// Ended transfers that are remembered.
const ENDED_MAX: usize = 50;

fn enter(world: &World, transfer: &Transfer, state: State) -> Result<Decision> {
    let mut next = transfer.clone();
    next.view.state = state;
    Decision::default().put(world, format!("{}{}", key::TRANSFERS, next.view.id), &next)
}

fn spec(world: &World, spec: &ContainerSpec) -> Result<Decision> {
    Decision::default().put(world, key::of(key::CONTAINERS, &spec.name), spec)
}

/// The planner writes the next instance id with every placement, so this keeps it from giving away the same id or address.
fn reserve(world: &World) -> Result<Decision> {
    Decision::default().put(world, key::NEXT_INSTANCE.to_owned(), &(world.snapshot.next_instance.max(1) + 1))
}

fn placed(world: &World, container: &ContainerSpec, placement: Placement) -> Result<Decision> {
    let plan = ContainerPlan { placement: Some(placement), waiting: Vec::new() };
    spec(world, container)?.and(reserve(world)?).put(world, key::of(key::CONTAINER_PLANS, &container.name), &plan)
}

fn removed(world: &World, name: &Name) -> Decision {
    Decision::default().delete(world, key::of(key::CONTAINERS, name)).delete(world, key::of(key::CONTAINER_PLANS, name))
}

/// Stores a transfer. The source is written too, so that a change which was decided before the lock is refused.
pub fn begin(world: &World, transfer: &Transfer) -> Result<Decision> {
    Ok(enter(world, transfer, State::Copying)?.and(reserve(world)?).and(spec(world, &transfer.source)?))
}

/// Stops the source of a move, unless the target has no room for it any more.
pub fn stop(world: &World, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    admit::placement(&world.snapshot, &transfer, now)?;
    // After an interruption the source may still be starting again.
    transfer.activity = transfer.activity.max(activity(&world.snapshot, &transfer.source));
    if transfer.activity == Activity::Stopped {
        transfer.source.power = Power::Off;
    } else {
        (transfer.target.power, transfer.stopped) = (Power::On, Some(now));
    }
    let off = ContainerSpec { power: Power::Off, grace: transfer.request.grace, ..transfer.source.clone() };
    Ok(enter(world, &transfer, State::Stopping)?.and(spec(world, &off)?))
}

fn activity(snapshot: &Snapshot, spec: &ContainerSpec) -> Activity {
    let view = view::container(snapshot, spec);
    match (spec.power, view.phase, view.health) {
        (Power::Off, ..) | (_, Some(Phase::Exited | Phase::Failed), _) => Activity::Stopped,
        (_, Some(Phase::Running), Some(Health::Healthy)) => Activity::Serving,
        _ => Activity::Running,
    }
}

/// All files are on the target: the container is placed there.
pub fn switch(world: &World, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    let mut decision = placed(world, &transfer.target, admit::placement(&world.snapshot, &transfer, now)?)?;
    if transfer.view.moves {
        transfer.parked = Some(Placement { leases: Vec::new(), ..transfer.placement.clone() });
        if transfer.view.name != transfer.view.container {
            decision = decision.and(removed(world, &transfer.view.container));
        }
    }
    Ok(decision.and(enter(world, &transfer, State::Starting)?))
}

/// Whether the container on the target does as well as the source did. None: that is still open.
pub fn verdict(snapshot: &Snapshot, transfer: &Transfer) -> Option<Result<()>> {
    let report = snapshot.instance_report(&transfer.view.to, transfer.view.id)?;
    if transfer.target.power == Power::Off || transfer.activity == Activity::Running && report.phase == Phase::Running {
        return Some(Ok(()));
    }
    view::container(snapshot, &transfer.target).outcome()
}

/// The container runs on the target.
pub fn up(world: &World, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    count_downtime(&mut transfer, now);
    enter(world, &Transfer { up: Some(now), ..transfer }, State::Starting)
}

fn count_downtime(transfer: &mut Transfer, now: Timestamp) {
    if let Some(stopped) = transfer.stopped.take() {
        transfer.view.down = Some(Span(transfer.view.down.unwrap_or_default().0 + now.since(stopped).0));
    }
}

/// The point of no return. An app remembers where the volumes of its parts are, so its record follows.
pub fn succeed(world: &World, transfer: &Transfer) -> Result<Decision> {
    let mut decision = enter(world, transfer, State::Cleaning)?;
    for app in world.snapshot.apps.values().filter(|_| transfer.view.moves) {
        let Some(at) = app.parts.iter().position(|part| part.container == transfer.view.container) else { continue };
        let mut app = app.as_ref().clone();
        app.parts[at].server = Some(transfer.view.to.clone());
        decision = decision.put(world, key::of(key::APPS, &app.name), &app)?;
    }
    Ok(decision)
}

/// A connection broke. The next session compares all files again, so a stopped source runs again meanwhile.
pub fn interrupt(world: &World, mut transfer: Transfer, error: Error) -> Result<Decision> {
    transfer.view.interruptions += 1;
    match transfer.view.state {
        _ if transfer.view.interruptions >= INTERRUPTIONS_MAX => abort(world, transfer, error),
        State::Stopping => resume(world, transfer, State::Copying),
        state => enter(world, &transfer, state),
    }
}

/// Lets the source of a move run as before.
pub fn resume(world: &World, mut transfer: Transfer, state: State) -> Result<Decision> {
    // An agent that is still stopping it would otherwise take its end for the program's own.
    transfer.source.restarts += 1;
    transfer.parked = None;
    let decision = enter(world, &transfer, state)?;
    Ok(if transfer.view.moves { decision.and(spec(world, &transfer.source)?) } else { decision })
}

/// Whether a source that was resumed is healthy again, or will not be.
pub fn is_back(snapshot: &Snapshot, transfer: &Transfer) -> bool {
    let source = snapshot.containers.get(&transfer.view.container).filter(|spec| spec.power == Power::On);
    source.is_none_or(|spec| view::container(snapshot, spec).outcome().is_some())
}

/// The source runs again after an interruption.
pub fn back(world: &World, mut transfer: Transfer, now: Timestamp) -> Result<Decision> {
    count_downtime(&mut transfer, now);
    enter(world, &transfer, State::Copying)
}

/// Gives a transfer up.
pub fn abort(world: &World, mut transfer: Transfer, error: Error) -> Result<Decision> {
    // The target has the only copy of the files.
    if transfer.view.state == State::Starting && !world.snapshot.servers.contains_key(&transfer.view.from) {
        return succeed(world, &transfer);
    }
    (transfer.view.error, transfer.view.down) = (Some(error), None);
    match transfer.view.state {
        State::Stopping => resume(world, transfer, State::Discarding),
        State::Starting => switch_back(world, transfer),
        _ => enter(world, &transfer, State::Discarding),
    }
}

/// Puts the source back into the plan. It stays stopped until the target is known to be gone.
fn switch_back(world: &World, mut transfer: Transfer) -> Result<Decision> {
    let (snapshot, view) = (&world.snapshot, &transfer.view);
    transfer.parked = admit::instance(snapshot, &view.name).cloned();
    let mut decision = enter(world, &transfer, State::Undoing)?;
    if view.name != view.container {
        decision = decision.and(removed(world, &view.name));
    }
    if view.moves {
        let others = || snapshot.placements().filter(|(_, other)| other.id != view.id).flat_map(|(_, other)| &other.leases);
        let is_free = |own: &Lease| others().all(|other| (&other.network, other.address) != (&own.network, own.address));
        transfer.placement.leases.retain(is_free);
        decision = decision.and(placed(world, &ContainerSpec { power: Power::Off, ..transfer.source }, transfer.placement)?);
    }
    Ok(decision)
}

/// Keeps only the view: the specs may hold passwords.
pub fn end(world: &World, Transfer { mut view, .. }: Transfer) -> Result<Decision> {
    view.state = if view.error.is_some() { State::Failed } else { State::Done };
    let mut older: Vec<_> = world.ended_transfers.values().map(|ended| ended.id).collect();
    older.sort_unstable();
    let forgotten = older.iter().rev().skip(ENDED_MAX - 1).map(|id| format!("{}{id}", key::ENDED_TRANSFERS));
    let deleted = forgotten.chain([format!("{}{}", key::TRANSFERS, view.id)]);
    let decision = deleted.fold(Decision::default(), |decision, key| decision.delete(world, key));
    decision.put(world, format!("{}{}", key::ENDED_TRANSFERS, view.id), &view)
}
