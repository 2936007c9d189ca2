//! `roost prune`: removes all stopped containers.

use super::lifecycle::{self, RemoveArgs};
use crate::{
    docker::{filter, ignored_flags::IgnoredFlags},
    output::{self, message},
    parser::{flags::ChangeArgs, values::PairArg},
    progress::{self, WaitState},
};
use api::{Error, Result, path, view::ContainerView};
use clap::Args;
use wire::client::Client;

/// Remove all stopped containers and their files
///
/// Job instances and named volumes are kept.
///
/// Example: roost prune --force
#[derive(Args)]
pub struct PruneArgs {
    /// Remove the containers; without this flag, or with --dry-run, they are only listed
    #[arg(short, long)]
    pub force: bool,
    /// Remove only containers with this label: label=key, label=key=value
    #[arg(long, value_name = "KEY=VALUE")]
    pub filter: Vec<PairArg>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Runs `roost prune`, and prints the names of the removed containers.
pub async fn prune(client: &Client, args: PruneArgs) -> Result<u8> {
    if let Some(PairArg(key, _)) = args.filter.iter().find(|filter| filter.0 != "label") {
        return Err(Error::usage(format!("containers cannot be filtered by {key} here: use label=key, or label=key=value")));
    }
    let all: Vec<ContainerView> = client.get(path::CONTAINERS).await?;
    let targets: Vec<String> = all.into_iter().filter(|view| is_prunable(view, &args.filter)).map(|view| view.name).collect();
    if targets.is_empty() {
        message::note("there are no stopped containers");
        return Ok(0);
    }
    if !args.force && !args.change.dry_run {
        let names = targets.join(", ");
        return Err(Error::usage(format!("this removes {names} with their files")).hint("to do it: roost prune --force"));
    }
    let names: String = targets.iter().map(|name| format!("{name}\n")).collect();
    let dry = args.change.dry_run;
    let remove = RemoveArgs { targets, force: false, volumes: false, change: args.change, unneeded: IgnoredFlags::default() };
    let code = lifecycle::remove(client, remove).await?;
    if !dry {
        output::print(&names)?;
    }
    Ok(code)
}

/// Whether a container is pruned: it has stopped, belongs to no job, and passes the filters.
fn is_prunable(view: &ContainerView, filters: &[PairArg]) -> bool {
    let labelled = |PairArg(_, value): &PairArg| filter::has_label(&view.labels, value);
    view.job.is_none() && matches!(progress::stopped_state(view), WaitState::Reached) && filter::matches_all(filters, labelled)
}
