//! Shows the progress and the result of a transfer.

use crate::{
    output::message,
    progress::{self, WaitOptions, WaitState},
};
use api::{
    Error, InstanceId, Kind, Name, Result, Span,
    cluster::transfer::{TransferProgress, TransferState as State, TransferView},
    path,
};
use std::time::Duration;
use wire::client::Client;

/// Waits until a transfer has succeeded or is undone.
pub async fn wait_until_finished(
    client: &Client,
    name: &Name,
    id: InstanceId,
    timeout: Span,
) -> Result<(TransferView, Duration)> {
    let path = format!("{}/{id}?watch=true", path::TRANSFERS);
    let followed = progress::wait_until(
        client,
        WaitOptions { name: name.as_str(), path: &path, timeout: timeout.duration() },
        transfer_status,
    )
    .await;
    let hinted = |error: Error| error.hint(format!("see: roost transfer list, or undo it: roost transfer cancel {name}"));
    let (view, took) = followed.map_err(hinted)?;
    let view = view.ok_or_else(|| {
        hinted(Error::unreachable("the connection to the manager was lost; the transfer continues when it is back"))
    })?;
    progress::wait_for_routes(client).await;
    if let Some(server) = &view.waiting_for {
        message::note(&format!("server {server} does not answer: it is cleaned up when it is back"));
    }
    Ok((view, took))
}

/// Returns the reason why a transfer is blocked, if it is.
pub fn blocking_reason(view: &TransferView) -> Option<String> {
    view.waiting_for.as_ref().map(|server| format!("waiting for server {server}"))
}

fn transfer_status(view: &TransferView) -> WaitState {
    let TransferProgress { round, done, total, .. } = view.progress;
    let word = match view.state {
        State::Done | State::Failed => return WaitState::Reached,
        State::Cleaning | State::Discarding if view.waiting_for.is_some() => return WaitState::Reached,
        State::Copying if round == 0 => format!("preparing {}", view.to),
        State::Copying if round == 1 => format!("copying {done} of {total}"),
        State::Copying => format!("copying changes, round {round}"),
        State::Stopping => "stopping it for the last changes".to_owned(),
        State::Starting => format!("starting on {}", view.to),
        State::Cleaning => "cleaning up".to_owned(),
        State::Undoing | State::Discarding => "undoing".to_owned(),
    };
    let percent = u32::try_from(done.0.saturating_mul(100) / total.0.max(1)).unwrap_or(100);
    WaitState::Pending { done: percent, total: 100, message: blocking_reason(view).unwrap_or(word) }
}

/// Prints the result of a transfer, or returns its error if it failed.
pub fn report_result(view: TransferView, took: Duration) -> Result<()> {
    let TransferView { container, from, name, to, moves, progress, down, error, .. } = view;
    let verb = if moves { "moved" } else { "copied" };
    if let Some(Error { message, details, .. }) = error {
        let error = Error { details, ..Error::new(Kind::RolledBack, format!("{container} was not {verb} to {to}: {message}")) };
        return Err(error.detail(format!("{container} stays on {from}")));
    }
    let down = down.map(|down| format!("   down for {:.1} s", down.duration().as_secs_f32())).unwrap_or_default();
    message::done(&format!(
        "{from}:{container} {verb} to {to}:{name}   {} sent in {:.1} s{down}",
        progress.sent,
        took.as_secs_f32()
    ));
    Ok(())
}
