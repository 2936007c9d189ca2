//! The steps of a volume move, and the cleanup after one that failed or was cancelled.

use super::{MoveData, attempt};
use crate::storage::volumes::{RETRY, Volumes};
use api::{
    ClusterState, Error, Kind, Result,
    cluster::{event::EventReason, transfer::InstanceFiles},
    collections::Order as _,
    operation::{OperationKind, OperationProgress, OperationResult},
    path,
};
use base::backoff::Backoff;
use cluster::Transaction;
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The timeout for a cleanup request to a server.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// The steps of a volume move.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Copies the data and reassigns the volumes. This is one step, because an interruption before the reassignment lets the
    /// containers write again.
    Copy,
    /// Hands the received files to the stopped containers, and deletes the copied snapshots on the source.
    Finish,
}

/// The procedure of [`OperationKind::VolumeMove`].
pub struct VolumeMove(Volumes);

impl Procedure for VolumeMove {
    const KIND: OperationKind = OperationKind::VolumeMove;
    type Step = Step;
    type Data = MoveData;

    async fn run(&self, step: Step, ctx: &Context<MoveData>) -> Result<()> {
        match step {
            Step::Copy => Box::pin(self.copy(ctx)).await,
            Step::Finish => Box::pin(self.finish(ctx)).await,
        }
    }

    /// Removes the containers' files from the target, unless a new move is already copying them there. The volumes' records were
    /// restored by the commit that aborted or cancelled the move, and the target deletes the volumes' data by itself.
    async fn undo(&self, _step: Step, ctx: &Context<MoveData>) -> Result<()> {
        let data = ctx.data()?;
        for files in &data.containers {
            let state = self.0.cluster.state();
            let is_at_rest = |(name, epoch): (&String, &u64)| {
                state.volumes.get(name).is_none_or(|now| now.moving.is_none() && now.epoch == *epoch)
            };
            if data.epochs.iter().all(is_at_rest) && !is_on_target(&state, &data, files) {
                self.notify_target(&data, &format!("{}:discard", path::TRANSFERS), files).await;
            }
        }
        Ok(())
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Finish
    }

    fn on_cancel(txn: &mut Transaction, _step: Step, data: &MoveData) -> Result<()> {
        if data.is_switched {
            return Err(Error::conflict(format!("it is too late to cancel: volume {} is on {}", data.volume, data.moving.to)));
        }
        data.stage_abort(txn, &Error::conflict("the move was cancelled"))
    }

    fn result(data: &MoveData) -> OperationResult {
        let moved = data.epochs.keys().filter(|_| data.is_switched);
        let summary = moved.map(|name| format!("moved volume {name} from {} to {}", data.from, data.moving.to)).collect();
        OperationResult { summary, ..OperationResult::default() }
    }
}

impl VolumeMove {
    pub fn new(volumes: &Volumes) -> Self {
        Self(volumes.clone())
    }

    /// Makes attempts until the volumes are reassigned or the move is aborted.
    async fn copy(&self, ctx: &Context<MoveData>) -> Result<()> {
        let shown = ShownError { volumes: &self.0, name: ctx.data()?.volume, task: format!("move {}", ctx.id()) };
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        loop {
            let data = ctx.data()?;
            if data.is_switched {
                return Ok(());
            }
            if let Some(error) = data.error {
                return Err(error);
            }
            if let Err(error) = self.try_once(ctx).await {
                ctx.progress(OperationProgress::message(format!("interrupted: {error}")));
                self.0.set_error(&shown.name, &shown.task, EventReason::MoveFailed, error);
                sleep(backoff.next_delay()).await;
            }
        }
    }

    /// Makes one attempt, and fails if another is needed. An unreachable server only interrupts the move; any other error of the
    /// copy aborts it.
    async fn try_once(&self, ctx: &Context<MoveData>) -> Result<()> {
        let begun = ctx.transact(|txn, data| {
            let containers = admit::volume::moves::containers(&txn.state(), &data.group());
            data.containers.retain(|known| containers.iter().all(|files| files.id != known.id));
            data.containers.extend(containers.iter().cloned());
            data.containers.order_by_key(|files| files.id);
            data.stage_pause(txn, None).map(|()| containers)
        });
        let containers = begun.await?;
        let Err(error) = Box::pin(attempt::run(&self.0, ctx, containers)).await else { return Ok(()) };
        if error.kind == Kind::Unreachable {
            return ctx.transact(|txn, data| data.stage_pause(txn, None)).await.and(Err(error));
        }
        let aborted = ctx.transact(|txn, data| {
            // The store may have applied a commit for which it reported an error.
            if data.is_switched {
                return Ok(());
            }
            data.error = Some(error.clone());
            data.stage_abort(txn, &error)
        });
        aborted.await
    }

    /// Errors are ignored here, because the volumes are complete on the target and nothing depends on these requests.
    async fn finish(&self, ctx: &Context<MoveData>) -> Result<()> {
        let data = ctx.data()?;
        // Ask the target's agent to make each stopped container the owner of its received files now. The agent rejects this for
        // the other containers, which is harmless.
        for files in &data.containers {
            if is_on_target(&self.0.cluster.state(), &data, files) {
                self.notify_target(&data, &format!("{}/{}/prepare", path::INSTANCES, files.id), files).await;
            }
        }
        for order in &data.carried {
            // A later move back to the source relies on the snapshots that it finds there.
            if !order.volumes.iter().any(|name| has_returned(&self.0.cluster.state(), &data, name)) {
                let _ = timeout(CLEANUP_TIMEOUT, self.0.call_agent::<()>(&data.from, "forget", order)).await;
            }
        }
        Ok(())
    }

    async fn notify_target(&self, data: &MoveData, path: &str, files: &InstanceFiles) {
        let Ok(agent) = self.0.agents.of(&self.0.cluster.state(), &data.moving.to) else { return };
        let outcome = agent.with_timeout(CLEANUP_TIMEOUT).post::<_, ()>(path, files).await;
        tracing::debug!(?outcome, path, "after the move of a volume");
    }
}

/// Whether the container with these files is placed on the move's target.
fn is_on_target(state: &ClusterState, data: &MoveData, files: &InstanceFiles) -> bool {
    state.placements().any(|(_, placement)| placement.id == files.id && placement.server == data.moving.to)
}

/// Whether a volume is on the move's source server again, or on its way there.
fn has_returned(state: &ClusterState, data: &MoveData, name: &str) -> bool {
    state.volumes.get(name).is_some_and(|volume| {
        volume.holder.as_ref() == Some(&data.from) || volume.moving.as_ref().is_some_and(|moving| moving.to == data.from)
    })
}

/// Removes a move's error from its volume when the step ends or is cancelled.
struct ShownError<'a> {
    volumes: &'a Volumes,
    name: String,
    task: String,
}

impl Drop for ShownError<'_> {
    fn drop(&mut self) {
        self.volumes.clear_error(&self.name, &self.task);
    }
}
