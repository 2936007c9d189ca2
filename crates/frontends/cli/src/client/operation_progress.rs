//! Shows the progress of an operation on standard error while a command waits for it.

use super::operation;
use crate::progress::{ProgressLine, print_status_once};
use api::{
    Error, Kind, Result, Span,
    error::printable,
    operation::{OperationState, OperationView, StepState},
};
use std::{cell::RefCell, time::Duration};
use tokio::sync::mpsc;
use wire::client::Client;

/// The operation to follow, and when to stop.
#[derive(Clone, Copy)]
pub struct Watch<'a> {
    pub id: &'a str,
    /// What messages call the work, such as `operation 3fa9c1d207be`.
    pub name: &'a str,
    pub timeout: Option<Span>,
    /// The step whose start ends the wait, although the operation goes on.
    pub until_step: Option<&'a str>,
}

/// Returns the name of the step that is running, or of the one that failed or was interrupted.
pub fn current_step(view: &OperationView) -> Option<&str> {
    view.steps.iter().find(|step| matches!(step.state, StepState::Running | StepState::Failed)).map(|step| step.name.as_str())
}

/// Returns what an operation is doing now, such as `copy: sending data, 1G of 4G`.
pub fn status(view: &OperationView) -> String {
    let step = current_step(view).filter(|_| view.state == OperationState::Running).unwrap_or(view.state.as_str());
    let Some(progress) = &view.progress else { return step.to_owned() };
    let amount = match (progress.done, progress.total) {
        (Some(done), Some(total)) => format!(", {done} of {total}"),
        (Some(done), None) => format!(", {done}"),
        (None, _) => String::new(),
    };
    printable(format!("{step}: {}{amount}", progress.message.replace('\n', ": ")))
}

/// Returns an operation once it has ended or has reached the step that `watch` names. The timeout and Ctrl-C end only the wait.
pub async fn follow(client: &Client, Watch { id, name, timeout, until_step }: Watch<'_>) -> Result<OperationView> {
    let (line, last) = (ProgressLine::new(name), RefCell::new(String::new()));
    let (reach, mut reached) = mpsc::channel(1);
    let followed = operation::follow(client, id, |view| {
        let steps_done = view.steps.iter().filter(|step| step.state == StepState::Done).count();
        let bytes = view.progress.as_ref().and_then(|progress| Some((progress.done?.0, progress.total?.0)));
        let (done, total) = bytes.unwrap_or((steps_done as u64, view.steps.len() as u64));
        last.replace(status(view));
        line.set(done, total, &last.borrow());
        let is_reached = view.steps.iter().any(|step| step.state == StepState::Running && until_step == Some(step.name.as_str()));
        if is_reached && view.state == OperationState::Running {
            let _ = reach.try_send(view.clone());
        }
    });
    let limit = timeout.map_or(Duration::MAX, Span::duration);
    let gave_up = |kind: Kind, what: String| {
        Error::new(kind, format!("{what}; the operation itself goes on")).hint(format!("see: roost operation show {id}"))
    };
    let outcome = tokio::select! {
        outcome = tokio::time::timeout(limit, followed) => outcome.unwrap_or_else(|_| {
            let error = gave_up(Kind::NotPlaced, format!("{name} has not ended after {} s", limit.as_secs()));
            Err(error.detail(format!("so far: {}", last.borrow())))
        }),
        Some(view) = reached.recv() => Ok(view),
        _ = tokio::signal::ctrl_c() => Err(gave_up(Kind::Interrupted, format!("no longer waiting for {name}"))),
        never = print_status_once(name, &last) => match never {},
    };
    line.finish();
    outcome
}
