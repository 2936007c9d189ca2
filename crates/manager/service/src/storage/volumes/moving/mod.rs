//! Moves a group of volumes to another server, as an operation.
//!
//! One commit reassigns the volumes and the containers that mount them. Until then the source server holds the volumes, and its
//! containers restart after any failure. The planner and the agents follow [`Volume::moving`], which is set in the commit that
//! starts the operation and cleared in the one that reassigns the volumes, aborts the move or cancels it.

mod attempt;
mod procedure;

pub use procedure::VolumeMove;

use super::{
    SYSTEM, Volumes, carried,
    records::{stage_matching, stage_state},
    volume_ref,
};
use admit::{Actor, volume as admission};
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, transfer::InstanceFiles},
    collections::CollectMap as _,
    operation::{OperationKind, OperationState},
    view::ChangeSummary,
    volume::{
        Move, Volume,
        agent_request::{Epochs, Snapshots},
        request::MoveVolume,
    },
};
use cluster::{CachedState, Transaction, clock};
use operation::Start;
use plan::storage::volume::{self as placement, Group};
use procedure::Step;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The stored data of a move's operation.
#[derive(Clone, Serialize, Deserialize)]
pub struct MoveData {
    /// The volume that the user named.
    volume: String,
    /// All volumes that move, each with its epoch on the source server.
    epochs: Epochs,
    from: Name,
    /// The move as it was started in the volumes' records.
    moving: Move,
    /// The standalone containers of which the target may have received files.
    containers: Vec<InstanceFiles>,
    /// The snapshots that the target has too, and that the source therefore deletes at the end.
    carried: Vec<Snapshots>,
    /// Whether the volumes have been reassigned to the target.
    is_switched: bool,
    /// The error for which the move was aborted.
    error: Option<Error>,
}

impl MoveData {
    /// Describes the move that a volume is part of, or returns `None` if the volume is not being moved.
    fn of(state: &ClusterState, volume: &Volume) -> Option<Self> {
        let (from, moving) = (volume.holder.clone()?, volume.moving.clone()?);
        let members = state.volumes.values().filter(|other| other.holder == volume.holder && has_move(other, &moving));
        let epochs = members.map(|member| (member.name.clone(), member.epoch)).collect_map();
        let (containers, carried) = (Vec::new(), Vec::new());
        Some(Self { volume: volume.name.clone(), epochs, from, moving, containers, carried, is_switched: false, error: None })
    }

    fn group(&self) -> Group {
        self.epochs.keys().cloned().collect()
    }

    /// Whether a volume's record shows it as part of this move.
    fn includes(&self, volume: &Volume) -> bool {
        self.epochs.get(&volume.name) == Some(&volume.epoch) && has_move(volume, &self.moving)
    }

    /// Fails unless the records of all volumes still show this move. Only a fail-over ends a move behind its operation's back.
    fn check_under_way(&self, state: &ClusterState) -> Result<()> {
        match self.epochs.keys().all(|name| state.volumes.get(name).is_some_and(|volume| self.includes(volume))) {
            true => Ok(()),
            false => Err(Error::failed("it has failed over meanwhile")),
        }
    }

    /// Stops the containers for the final copy pass of the attempt with this number, or with `None` lets them run again.
    fn stage_pause(&self, txn: &mut Transaction, pause: Option<u64>) -> Result<()> {
        let set = |_: &ClusterState, volume: &mut Volume| volume.moving.iter_mut().for_each(|moving| moving.pause = pause);
        stage_matching(txn, |volume| self.includes(volume), set)
    }

    /// Ends the move in the volumes' records, and records the error there. The containers then run on the source server again.
    fn stage_abort(&self, txn: &mut Transaction, error: &Error) -> Result<()> {
        if txn.state().volumes.values().any(|volume| self.includes(volume)) {
            txn.event(volume_ref(&self.volume), EventReason::MoveFailed, format!("not moved: {error}"));
        }
        let end = |_: &ClusterState, member: &mut Volume| {
            placement::end_move(member);
            member.move_error = Some(error.clone());
        };
        stage_matching(txn, |volume| self.includes(volume), end)
    }
}

fn has_move(volume: &Volume, moving: &Move) -> bool {
    volume.moving.as_ref().is_some_and(|own| (own.id, &own.to) == (moving.id, &moving.to))
}

impl Volumes {
    /// Starts to move a volume, with the volumes and containers that depend on it. The summary names the operation, except for an
    /// adoption, which copies nothing and is complete at once.
    pub async fn start_move(&self, actor: &Actor, name: &str, asked: &MoveVolume, dry_run: bool) -> Result<ChangeSummary> {
        let state = self.state_with_reports().await;
        if !asked.adopt
            && let Ok(volume) = admission::find_or_new_record(&state, name, clock::now())
        {
            let confirmed = self.confirm_holder(&volume).await;
            confirmed.map_err(|error| admission::moves::misplaced_data_error(&state, name).unwrap_or(error))?;
        }
        self.cluster.transact(actor, dry_run, |txn| stage_move(txn, name, asked)).await
    }

    /// Cancels the operation that moves a volume.
    pub async fn cancel_move(&self, actor: &Actor, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let cancelled = self.cluster.transact(actor, dry_run, |txn| {
            admission::find(&txn.state(), name, None)?;
            let id = stage_operation(txn, name)?.ok_or_else(|| Error::conflict(format!("volume {name} is not being moved")))?;
            txn.note(format!("cancel the move of volume {name}"));
            operation::cancel::<VolumeMove>(txn, &id)
        });
        cancelled.await
    }

    /// Starts an operation for each move that has none, because a manager of an earlier version began it.
    pub async fn adopt_moves(&self) -> Result<()> {
        let cached = self.cluster.cached();
        let moving = cached.state.volumes.values().filter(|volume| volume.moving.is_some());
        let names: Vec<String> = moving.filter(|one| operation_of(&cached, one).is_none()).map(|one| one.name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let adopt = |txn: &mut Transaction| names.iter().try_for_each(|name| stage_operation(txn, name).map(drop));
        self.cluster.transact(&SYSTEM, false, adopt).await.map(drop)
    }
}

pub(super) fn stage_move(txn: &mut Transaction, name: &str, asked: &MoveVolume) -> Result<()> {
    let (state, to) = (txn.state(), &asked.to);
    if state.volumes.get(name).and_then(|volume| volume.moving.as_ref()).is_some_and(|moving| moving.to == *to) {
        txn.note(format!("volume {name} is on its way to {to}"));
    } else if admission::find_or_new_record(&state, name, txn.now())?.holder.as_ref() == Some(to) {
        txn.note(format!("volume {name} is on {to} already"));
    } else {
        let group = placement::group(&state, name);
        group.iter().try_for_each(|member| carried::check_not_carried(&state, member))?;
        let mut next = admission::moves::start(&state, name, asked, txn.now())?;
        txn.note(format!("move volume {name} to {to}"));
        txn.notes(group.iter().filter(|other| *other != name).map(|other| format!("volume {other} moves with it")));
        txn.notes(placement::users(&state, &group).into_iter().map(|owner| format!("{} moves with it", owner.name())));
        // An adoption copies nothing, so it starts no move.
        let started = next.volumes.get(name).and_then(|volume| volume.holder.clone().zip(volume.moving.clone()));
        if let Some((from, moving)) = started {
            if !asked.skip_binds {
                carried::check_no_directories(&state, &group, to)?;
            }
            for volume in carried::records(&state, &group, &from, &moving)? {
                txn.note(format!("volume {} moves with it", volume.name));
                next.volumes.insert(volume.name.clone(), Arc::new(volume));
            }
            for (job, path) in carried::directories(&state, &group) {
                txn.note(format!("job {job} moves without its data in {path}, which stays on {from}"));
            }
        } else {
            txn.notes(plan::storage::locality::warnings::move_volumes(&state, &group));
        }
        stage_state(txn, &next)?;
    }
    stage_operation(txn, name).map(drop)
}

/// Returns the id of the operation that moves a volume, and stages one if the move has none. Returns `None` if the volume is not
/// being moved.
fn stage_operation(txn: &mut Transaction, name: &str) -> Result<Option<String>> {
    let cached = txn.cached();
    let Some(volume) = cached.state.volumes.get(name) else { return Ok(None) };
    if let Some(id) = operation_of(&cached, volume) {
        txn.set_operation(&id);
        return Ok(Some(id));
    }
    let Some(data) = MoveData::of(&cached.state, volume) else { return Ok(None) };
    let (target, description) = (volume_ref(name), format!("move volume {name} to {}", data.moving.to));
    let start = Start::<VolumeMove> { target, description, steps: vec![Step::Copy, Step::Finish], data, secret: None };
    operation::start(txn, start).map(Some)
}

fn operation_of(cached: &CachedState, volume: &Volume) -> Option<String> {
    let mut running =
        operation::in_progress(cached, OperationKind::VolumeMove).filter(|one| one.view.state == OperationState::Running);
    let is_own = |data: MoveData| data.error.is_none() && data.includes(volume);
    running.find(|one| operation::data_of::<VolumeMove>(one).is_ok_and(is_own)).map(|one| one.view.id.clone())
}
