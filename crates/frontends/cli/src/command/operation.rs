//! `roost operation` lists, shows, waits for and cancels the manager's long-running work.

use crate::{
    client::{
        change::{Route, send_dry_run},
        operation::{path_of, result_of},
        operation_progress::{self, Watch, current_step, status},
    },
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::ChangeArgs,
    resource::{self, filter_names::check_word_filter},
};
use api::{
    Result, Span, Timestamp,
    error::printable,
    operation::{self, OperationKind, OperationState, OperationView},
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum OperationCommand {
    /// List the operations in progress and the last ones that have ended
    ///
    /// Example: roost operation list --filter state=running
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show an operation's steps, progress and result
    ///
    /// Example: roost operation show 3fa9c1d207be
    Show(ShowArgs),
    /// Wait until an operation has ended, and print its result
    ///
    /// The exit code is 0 if the operation succeeded, and otherwise that of its error. Ctrl-C and --timeout end only the wait.
    ///
    /// Example: roost operation wait 3fa9 --timeout 10m
    Wait {
        #[command(flatten)]
        which: ShowArgs,
        /// Maximum time to wait (default: no limit)
        #[arg(long, value_name = "DURATION")]
        timeout: Option<Span>,
    },
    /// Cancel an operation, and undo what it has done
    ///
    /// An operation cannot be cancelled once it has started a step that cannot be undone.
    ///
    /// Example: roost operation cancel 3fa9
    Cancel {
        /// The operation's ID, or its first characters
        id: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
}

/// The arguments that select an operation and the format to print it in.
#[derive(Args)]
pub struct ShowArgs {
    /// The operation's ID, or its first characters
    id: String,
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    output: Format,
}

const COLUMNS: &[Column<OperationView>] = &[
    column("ID", |view| view.id.clone()),
    column("KIND", |view| view.kind.to_string()),
    column("TARGET", |view| view.target.path()),
    column("STATE", |view| view.state.as_str().to_owned()),
    column("STEP", |view| or_dash(current_step(view))),
    column("AGE", |view| Timestamp(base::env::now_millis()).since(view.started).to_string()),
    column("DESCRIPTION", |view| printable(&view.description)),
    wide("ACTOR", |view| view.actor.clone()),
    wide("ERROR", |view| or_dash(view.error.as_ref().map(|error| printable(&error.message)))),
];

/// The width of the label column of `roost operation show`.
const LABEL_WIDTH: usize = "description  ".len();

/// Runs a `roost operation` subcommand.
pub async fn run(client: &Client, command: OperationCommand) -> Result<u8> {
    match command {
        OperationCommand::List(args) => list(client, &args).await?,
        OperationCommand::Show(ShowArgs { id, output: format }) => {
            let view: OperationView = client.get(&path_of(&id)).await?;
            if format == Format::Table { output::print(&describe(&view))? } else { output::print_object(view, &[], format)? }
        }
        OperationCommand::Wait { which, timeout } => wait(client, &which, timeout).await?,
        OperationCommand::Cancel { id, change } if change.dry_run => {
            return send_dry_run(client, Route::delete(&path_of(&id)), &()).await;
        }
        OperationCommand::Cancel { id, change } => cancel(client, &id, &change).await?,
    }
    Ok(0)
}

async fn list(client: &Client, args: &ListArgs) -> Result<()> {
    use OperationState::{Cancelled, Failed, Running, Succeeded, Undoing};
    check_word_filter(args, "kind", &OperationKind::ALL.iter().map(|kind| kind.as_str()).collect::<Vec<_>>())?;
    check_word_filter(args, "state", &[Running, Undoing, Succeeded, Failed, Cancelled].map(OperationState::as_str))?;
    resource::print_list(client, operation::PATH, COLUMNS, args).await
}

fn describe(view: &OperationView) -> String {
    let steps: Vec<_> = view.steps.iter().map(|step| format!("{} ({})", step.name, step.state.as_str())).collect();
    let mut fields = vec![
        ("id", view.id.clone()),
        ("kind", view.kind.to_string()),
        ("description", view.description.clone()),
        ("target", view.target.to_string()),
        ("actor", view.actor.clone()),
        ("state", view.state.as_str().to_owned()),
        ("steps", steps.join(", ")),
        ("started", view.started.to_string()),
    ];
    fields.extend(view.finished.map(|finished| ("finished", finished.to_string())));
    fields.extend(view.progress.as_ref().map(|_| ("progress", status(view))));
    if let Some(result) = &view.result {
        fields.extend(result.summary.iter().map(|line| ("result", line.clone())));
        fields.extend(result.warnings.iter().map(|line| ("warning", line.clone())));
    }
    if let Some(error) = &view.error {
        fields.push(("error", error.message.clone()));
        fields.extend(error.details.iter().chain(&error.hint).map(|line| ("", line.clone())));
    }
    let text: String = fields.into_iter().map(|(label, value)| format!("{label:<LABEL_WIDTH$}{}\n", printable(value))).collect();
    text + &output::metadata::lines(view.metadata.as_ref(), LABEL_WIDTH)
}

async fn wait(client: &Client, which: &ShowArgs, timeout: Option<Span>) -> Result<()> {
    // A prefix could become ambiguous by the time of a reconnection, so the whole id is followed.
    let OperationView { id, .. } = client.get(&path_of(&which.id)).await?;
    let view = follow_with_progress(client, &id, timeout).await?;
    if which.output != Format::Table {
        output::print_object(&view, &[], which.output)?;
        return result_of(&view).map(drop);
    }
    let result = result_of(&view)?;
    output::print(&result.summary.iter().map(|line| printable(line) + "\n").collect::<String>())?;
    result.warnings.iter().for_each(|line| message::note(&printable(line)));
    message::done(&format!("operation {id} has succeeded: {}", printable(&view.description)));
    Ok(())
}

async fn cancel(client: &Client, prefix: &str, change: &ChangeArgs) -> Result<()> {
    let changed: ChangeSummary = client.delete(&path_of(prefix), &()).await?;
    if change.detach {
        changed.summary.iter().for_each(|line| message::note(line));
        return Ok(());
    }
    let view = follow_with_progress(client, changed.operation.as_deref().unwrap_or(prefix), Some(change.timeout)).await?;
    let outcome = if view.state == OperationState::Cancelled { "was cancelled" } else { "had already failed" };
    message::done(&format!("operation {} {outcome}: {}", view.id, printable(&view.description)));
    // The details name whatever could not be undone.
    view.error.iter().flat_map(|error| &error.details).for_each(|line| message::note(&format!("  {}", printable(line))));
    Ok(())
}

/// Shows an operation's progress until it has ended.
async fn follow_with_progress(client: &Client, id: &str, timeout: Option<Span>) -> Result<OperationView> {
    operation_progress::follow(client, Watch { id, name: &format!("operation {id}"), timeout, until_step: None }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn view(state: &str, copy: &str, more: (&str, Value)) -> OperationView {
        let mut view = json!({
            "id": "3fa9c1d207be", "kind": "transfer", "target": {"kind": "container", "name": "c1"},
            "description": "move c1 to s2", "actor": "root", "state": state, "started": 0,
            "steps": [{"name": "prepare", "state": "done"}, {"name": "copy", "state": copy}],
        });
        view[more.0] = more.1;
        api::json::from_value(view).unwrap()
    }

    #[test]
    fn the_status_has_the_step_and_its_progress() {
        let progress = json!({"message": "sending data", "done": 1 << 20, "total": 4 << 20});
        assert_eq!(status(&view("running", "running", ("progress", progress))), "copy: sending data, 1M of 4M");
        assert_eq!(status(&view("undoing", "failed", ("progress", Value::Null))), "undoing");
    }

    #[test]
    fn a_failed_operation_is_shown_with_its_steps_and_its_error() {
        let error = json!({"kind": "failed", "message": "s2 is full", "details": ["4M are needed"]});
        let text = describe(&view("failed", "failed", ("error", error)));
        assert!(text.starts_with("id           3fa9c1d207be\nkind         transfer\n"), "{text}");
        assert!(text.contains("\nsteps        prepare (done), copy (failed)\n"), "{text}");
        assert!(text.ends_with("\nerror        s2 is full\n             4M are needed\n"), "{text}");
    }
}
