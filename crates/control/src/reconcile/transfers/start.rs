//! Finds out whether the container runs on the target.

use super::Task;
use crate::{clock, http::transfers::steps};
use api::{
    Error, Result, Span, Timestamp, path,
    spec::Power,
    transfer::{Transfer, TransferState as State, TransferView},
};
use axum::http::Method;
use tokio::time::timeout;

/// A program without a health check counts as healthy at once, so it also has to last this long. A later failure does not undo the
/// move, because the target has newer data than the source by then.
const PROBATION: Span = Span::seconds(1);

impl Task {
    pub(super) async fn start(&self, transfer: &Transfer) -> Result<()> {
        if let Some(up) = transfer.up {
            return self.probation(transfer, up).await;
        }
        // Without a limit: a target that is cut off may be running the container.
        self.present(&transfer.view.to).await?;
        self.started(transfer).await?;
        if transfer.target.power == Power::On {
            return self.commit(&[State::Starting], |world, transfer| steps::up(world, transfer, clock::now())).await;
        }
        self.call(&transfer.view.to, Method::POST, &format!("{}/{}/prepare", path::INSTANCES, self.id), &()).await?;
        self.commit(&[State::Starting], |world, transfer| steps::succeed(world, &transfer)).await
    }

    async fn started(&self, transfer: &Transfer) -> Result<()> {
        let (TransferView { name, to, .. }, template) = (&transfer.view, &transfer.target.template);
        let deadline = Span(template.healthy_deadline.0.saturating_add(template.start_allowance().0));
        let late = |_| {
            let snapshot = self.control.world.now().snapshot;
            let details = snapshot.instance_report(to, self.id).and_then(|report| report.message.clone()).into_iter().collect();
            Error { details, ..Error::not_placed(format!("{name} was not healthy on {to} within {deadline}")) }
        };
        tokio::select! {
            verdict = timeout(deadline.duration(), self.found(|now| steps::verdict(now, transfer))) => verdict.map_err(late)?,
            error = self.silence(to) => Err(error),
        }
    }

    async fn probation(&self, transfer: &Transfer, up: Timestamp) -> Result<()> {
        let left = up.after(PROBATION).since(clock::now()).min(PROBATION).duration();
        if !left.is_zero()
            && let Ok(error) = timeout(left, self.found(|snapshot| steps::verdict(snapshot, transfer)?.err())).await
        {
            return Err(error);
        }
        self.commit(&[State::Starting], |world, transfer| steps::succeed(world, &transfer)).await
    }
}
