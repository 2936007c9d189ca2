//! Waits for the container to start on the target, and checks that it stays up.

use super::{steps, task::Task};
use api::{
    Error, Result, Span, Timestamp,
    cluster::transfer::{Transfer, TransferState as State, TransferView},
    path,
    spec::Power,
};
use cluster::clock;
use tokio::time::timeout;

/// How long the container must keep running on the target, because a program without a health check counts as healthy at once. A
/// later failure does not undo the move, because the target has newer data than the source by then.
const MIN_UPTIME: Span = Span::seconds(1);

impl Task<'_> {
    pub(super) async fn start(&self, transfer: &Transfer) -> Result<()> {
        if let Some(up) = transfer.up {
            return self.wait_for_min_uptime(transfer, up).await;
        }
        // This wait has no timeout, because an unreachable target may be running the container.
        self.wait_for_server(&transfer.view.to).await?;
        self.wait_until_started(transfer).await?;
        if transfer.target.power == Power::On {
            return self.commit(&[State::Starting], steps::mark_target_up).await;
        }
        self.post(&transfer.view.to, &format!("{}/{}/prepare", path::INSTANCES, self.id), &()).await?;
        self.commit(&[State::Starting], steps::succeed).await
    }

    async fn wait_until_started(&self, transfer: &Transfer) -> Result<()> {
        let (TransferView { name, to, .. }, template) = (&transfer.view, &transfer.target.template);
        let deadline = Span(template.healthy_deadline.0.saturating_add(template.start_allowance().0));
        let late = |_| {
            let state = self.state();
            let details = state.instance_report(to, self.id).and_then(|report| report.message.clone()).into_iter().collect();
            Error { details, ..Error::not_placed(format!("{name} was not healthy on {to} within {deadline}")) }
        };
        let outcome = self.wait_for_value(|now| steps::target_outcome(now, transfer));
        tokio::select! {
            verdict = timeout(deadline.duration(), outcome) => verdict.map_err(late)?,
            error = self.wait_for_silence(to) => Err(error),
        }
    }

    async fn wait_for_min_uptime(&self, transfer: &Transfer, up: Timestamp) -> Result<()> {
        let left = up.after(MIN_UPTIME).since(clock::now()).min(MIN_UPTIME).duration();
        if !left.is_zero()
            && let Ok(error) = timeout(left, self.wait_for_value(|state| steps::target_outcome(state, transfer)?.err())).await
        {
            return Err(error);
        }
        self.commit(&[State::Starting], steps::succeed).await
    }
}
