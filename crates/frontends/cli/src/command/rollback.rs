//! `roost rollback`: chooses between `roost stack undo` and `roost job rollback` by what a name stands for.

use super::job::{self, JobCommand};
use crate::{
    client::named_stack,
    output::{self, Format, message},
    parser::flags::ChangeArgs,
    stack_client::{self, Options},
};
use api::{Kind, Name, Result, view::JobView};
use clap::Args;
use wire::client::Client;

/// Return an application, stack or job to an earlier revision
///
/// A rollback restores code and settings, but not data.
///
/// An application with several processes goes back as a whole stack. Otherwise, a job takes precedence over a stack of the same
/// name. To choose yourself, use `roost stack undo` or `roost job rollback`.
///
/// Example: roost rollback shop
#[derive(Args)]
pub struct RollbackArgs {
    /// Name of the application, stack or job
    pub name: Name,
    /// The revision of the stack or job to return to (default: the previous one)
    pub revision: Option<u32>,
    /// Output format for a job; wide lists every instance, while table prints only counts if there are more than 20
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide"]), default_value = "table")]
    pub output: Format,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Runs `roost rollback`, and returns the exit code.
pub async fn run(client: &Client, RollbackArgs { name, revision, output, change }: RollbackArgs) -> Result<u8> {
    if let Some(view) = named_stack::find(client, name.as_str()).await? {
        if named_stack::has_several_processes(&view) || !is_job(client, &name).await? {
            let ChangeArgs { detach, timeout, dry_run } = change;
            let options = Options { detach, dry_run, timeout: Some(timeout), ..Options::default() };
            return stack_client::with_plan_exit_code(stack_client::undo(client, &name, revision, &options).await, dry_run);
        }
        message::note(&format!("only job {name} goes back; for the whole stack: roost stack undo {name}"));
    }
    let places = job::InstanceListArgs { output };
    job::run(client, JobCommand::Rollback(job::RollbackArgs { name, revision, places, change })).await
}

/// Whether a job that the caller may see has this name. A token for one stack is refused any name outside that stack.
async fn is_job(client: &Client, name: &Name) -> Result<bool> {
    match client.get::<JobView>(&job::brief_path(name)).await {
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => Ok(false),
        found => found.map(|_| true),
    }
}
