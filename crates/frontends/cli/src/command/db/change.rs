//! Changes the spec of a database instance, and follows the operation in which the manager applies the change.

use super::{action_path, db_ref};
use crate::{
    client::{change::print_dry_run, operation},
    output::message,
    parser::flags::DryRunArgs,
    progress::{self, WaitOptions, WaitState},
    resource,
};
use api::{
    Name, Result,
    operation::{OperationResult, OperationView},
    resource::Db,
    view::ChangeSummary,
};
use std::{cell::Cell, time::Duration};
use wire::client::Client;

/// The maximum time to follow an operation. It exceeds the manager's own limits.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(2 * 3_600);

/// The part of a spec that a command is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The users, databases and allowed clients.
    Access,
    /// The engine settings, limits and TLS.
    Settings,
}

/// Changes the users or the allowed clients, and waits until the instance has applied the change. Returns the exit code.
pub async fn edit_access(client: &Client, name: &Name, edit: impl Fn(&mut Db) -> Result<()>, change: &DryRunArgs) -> Result<u8> {
    let changed = resource::send_edit(client, db_ref(name), edit, change.into()).await?;
    if change.dry_run {
        return print_dry_run(&changed);
    }
    wait_until_applied(client, name, &changed, Subject::Access).await.map(|_| 0)
}

/// Follows the operation of a change, and returns its summary. A request that changed nothing has none, and may repeat one that has
/// not been applied, so the stored spec is confirmed instead.
pub async fn wait_until_applied(client: &Client, name: &Name, changed: &ChangeSummary, subject: Subject) -> Result<Vec<String>> {
    match changed.operation.as_ref().filter(|_| !changed.unchanged) {
        Some(id) => Ok(follow(client, name, id).await?.summary),
        None => confirm(client, name, subject).await,
    }
}

/// Fails unless the instance runs with its stored spec or is stopped. Returns the lines that say which.
pub async fn confirm(client: &Client, name: &Name, subject: Subject) -> Result<Vec<String>> {
    let path = format!("{}?access_only={}", action_path(name, "confirm"), subject == Subject::Access);
    let ChangeSummary { operation: id, summary, .. } = client.post(&path, &()).await?;
    match id {
        Some(id) => Ok(follow(client, name, &id).await?.summary),
        None => Ok(summary),
    }
}

/// Waits until an operation on an instance has ended, and prints its first progress message and its warnings.
/// Ctrl-C does not cancel it.
pub async fn follow(client: &Client, name: &Name, id: &str) -> Result<OperationResult> {
    let (path, is_noted) = (format!("{}?watch=true", operation::path_of(id)), Cell::new(false));
    let evaluate = |view: &OperationView| {
        if let Some(progress) = view.progress.as_ref().filter(|_| !is_noted.replace(true)) {
            message::note(&format!("  {}", progress.message));
        }
        if view.state.is_finished() {
            return WaitState::Reached;
        }
        WaitState::Pending { done: 0, total: 1, message: format!("{name} is applying the change") }
    };
    let options = WaitOptions { name: name.as_str(), path: &path, timeout: FOLLOW_TIMEOUT };
    let result = match progress::wait_until(client, options, evaluate).await? {
        (Some(ended), _) => operation::result_of(&ended)?,
        // A manager that shuts down ends its streams.
        (None, _) => operation::outcome(client, id).await?,
    };
    result.warnings.iter().for_each(|line| message::note(&format!("warning: {line}")));
    Ok(result)
}
