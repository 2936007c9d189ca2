//! `roost job stop`, `start`, `restart`, `pause` and `resume`.

use super::{
    job_path,
    wait::{self, Awaited, WaitTarget},
};
use crate::{
    client::change::{Route, send_dry_run},
    output::{Format, message},
    parser::flags::{ChangeArgs, DryRunArgs},
    resource::batch::Batch,
};
use api::{Name, Result, view::ChangeSummary};
use clap::Args;
use wire::client::Client;

#[derive(Args)]
pub struct StateArgs {
    /// Names of the jobs
    #[arg(required = true)]
    pub names: Vec<Name>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Args)]
pub struct PauseArgs {
    /// Name of the job
    name: Name,
    #[command(flatten)]
    change: DryRunArgs,
}

fn verb_path(job: &Name, verb: &str) -> String {
    format!("{}/{verb}", job_path(job))
}

fn awaited(changed: &ChangeSummary) -> Awaited<'_> {
    changed.operation.as_deref().map_or(Awaited::Count, |id| Awaited::Rollout(Some(id)))
}

/// Sends the request `verb` for every job before it waits for any, because the jobs may wait for each other.
pub async fn change(client: &Client, verb: &str, args: StateArgs) -> Result<u8> {
    let (mut all, mut sent) = (Batch::default(), Vec::new());
    for name in &args.names {
        let path = verb_path(name, verb);
        if args.change.dry_run {
            all.record_code(send_dry_run(client, Route::post(&path), &()).await)?;
        } else {
            sent.extend(all.record(client.post::<(), ChangeSummary>(&path, &()).await)?.map(|changed| (name, changed)));
        }
    }
    for (name, changed) in sent {
        let change = if verb == "resume" && !changed.unchanged { Awaited::Rollout(None) } else { awaited(&changed) };
        all.record_code(wait::wait_and_report(client, WaitTarget { name, change, format: Format::Table }, &args.change).await)?;
    }
    Ok(all.exit_code())
}

pub async fn pause(client: &Client, args: PauseArgs) -> Result<u8> {
    let (name, path) = (&args.name, verb_path(&args.name, "pause"));
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&path), &()).await;
    }
    client.post::<(), ChangeSummary>(&path, &()).await?;
    message::done(&format!("the rollout of {name} starts no further batch"));
    message::note(&format!("  to continue: roost job resume {name}"));
    Ok(0)
}
