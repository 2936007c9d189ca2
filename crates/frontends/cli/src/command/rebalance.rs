//! `roost rebalance` evens out the instances of jobs, and shows or changes the setting that makes the manager do so by itself.

use crate::{
    client::{
        operation::result_of,
        operation_progress::{self, Watch},
    },
    output::{self, Format, message},
    parser::flags::ChangeArgs,
};
use api::{
    Error, Name, Result, Span,
    rebalance::{PATH, RebalanceReport, RebalanceRequest, RebalanceResponse, RebalanceSettings, SETTINGS_PATH},
    spec::InstanceMove,
    view::ChangeSummary,
};
use clap::{Args, ValueEnum};
use http::Method;
use std::collections::BTreeMap;
use wire::client::Client;

/// The most moves that are listed one by one, unless the format is `wide`.
const MAX_LISTED: usize = 20;
/// The exit code of a dry run that would change something.
const WOULD_CHANGE: u8 = 2;

/// Move job instances to servers that have joined or returned
///
/// A few instances move at a time, and each replacement is healthy before the old instance drains. Jobs that cannot move are listed
/// with the reason. The exit code is 6 if a replacement does not become healthy; the old instance then stays.
///
/// Example: roost rebalance web --dry-run
#[derive(Args)]
pub struct RebalanceArgs {
    /// The jobs to even out (default: all)
    #[arg(id = "job", value_name = "JOB")]
    jobs: Vec<Name>,
    /// Instead of rebalancing now, set or show whether the manager rebalances by itself
    #[arg(long, value_enum, value_name = "SETTING", conflicts_with = "job")]
    auto: Option<Automatic>,
    /// With --auto on: how long a server must be in service before instances move to it (default: 5m)
    #[arg(long, value_name = "DURATION", requires = "auto")]
    after: Option<Span>,
    /// Output format; table sums up more than 20 moves, and wide lists them all
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide", "json", "yaml"]), default_value = "table")]
    output: Format,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Automatic {
    On,
    Off,
    Show,
}

impl RebalanceArgs {
    fn prints_text(&self) -> bool {
        matches!(self.output, Format::Table | Format::Wide)
    }

    const fn exit_code(&self, change: &ChangeSummary) -> u8 {
        if self.change.dry_run && !change.unchanged { WOULD_CHANGE } else { 0 }
    }
}

/// Runs `roost rebalance`.
pub async fn run(client: &Client, args: RebalanceArgs) -> Result<u8> {
    match args.auto {
        None => rebalance(client, &args).await,
        Some(Automatic::Show) if args.after.is_some() => Err(Error::usage("--after applies only to --auto on")),
        Some(Automatic::Show) => show_settings(client, &args).await.map(|()| 0),
        Some(switch) => set(client, &args, RebalanceSettings { automatic: switch == Automatic::On, after: args.after }).await,
    }
}

async fn show_settings(client: &Client, args: &RebalanceArgs) -> Result<()> {
    let settings: RebalanceSettings = client.get(SETTINGS_PATH).await?;
    if args.prints_text() { output::print(&format!("{settings}\n")) } else { output::print_object(settings, &[], args.output) }
}

async fn set(client: &Client, args: &RebalanceArgs, settings: RebalanceSettings) -> Result<u8> {
    let path = format!("{SETTINGS_PATH}?dry_run={}", args.change.dry_run);
    let change: ChangeSummary = client.send(Method::PUT, &path, &settings).await?;
    match (args.prints_text(), args.change.dry_run) {
        (false, _) => output::print_object(&change, &[], args.output)?,
        (true, true) => output::print(&format!("afterwards, {}\n", change.summary.join("; ")))?,
        (true, false) => message::done(&change.summary.join("; ")),
    }
    Ok(args.exit_code(&change))
}

async fn rebalance(client: &Client, args: &RebalanceArgs) -> Result<u8> {
    let (path, request) = (format!("{PATH}?dry_run={}", args.change.dry_run), RebalanceRequest { jobs: args.jobs.clone() });
    let mut response: RebalanceResponse = client.post(&path, &request).await?;
    let Some(id) = response.change.operation.clone() else {
        print(&response, "move", args)?;
        if response.change.unchanged && args.prints_text() {
            output::print("no instance has to move\n")?;
        }
        return Ok(args.exit_code(&response.change));
    };
    let expected = instances(response.report.moves.len());
    message::note(&format!("moving {expected}, as operation {id}"));
    if args.change.detach {
        return if args.prints_text() { output::print(&format!("{id}\n")) } else { print(&response, "move", args) }.map(|()| 0);
    }
    let watch = Watch { id: &id, name: "rebalance", timeout: Some(args.change.timeout), until_step: None };
    let ended = operation_progress::follow(&client.in_all_projects(), watch).await?;
    if let Some(result) = ended.result.clone() {
        response.change.summary.clone_from(&result.summary);
        response.report = RebalanceReport::of_result(result)?;
        print(&response, "moved", args)?;
    }
    result_of(&ended)?;
    message::done(&format!("{} moved", instances(response.report.moves.len())));
    Ok(0)
}

fn instances(count: usize) -> String {
    format!("{count} instance{}", if count == 1 { "" } else { "s" })
}

fn print(response: &RebalanceResponse, verb: &str, args: &RebalanceArgs) -> Result<()> {
    if !args.prints_text() {
        return output::print_object(response, &[], args.output);
    }
    let moves =
        describe_moves(&response.report.moves, args.output == Format::Wide).into_iter().map(|line| format!("{verb} {line}"));
    output::print(&moves.chain(response.report.notes()).map(|line| line + "\n").collect::<String>())
}

/// Returns one line for each move, or for each receiving server if the moves are many.
fn describe_moves(moves: &[InstanceMove], lists_all: bool) -> Vec<String> {
    if lists_all || moves.len() <= MAX_LISTED {
        return moves.iter().map(InstanceMove::to_string).collect();
    }
    let mut counts: BTreeMap<&Name, usize> = BTreeMap::new();
    for one in moves {
        *counts.entry(&one.to).or_default() += 1;
    }
    counts.into_iter().map(|(server, count)| format!("{} to {server}", instances(count))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_moves_are_summed_up_for_each_server() {
        let name = |text: &str| text.parse::<Name>().unwrap();
        let to = |slot: u32| name(if slot == 1 { "s3" } else { "s2" });
        let one = |slot| InstanceMove { job: name("web"), slot, instance: api::InstanceId(1), from: name("s1"), to: to(slot) };
        let moves: Vec<_> = (1..=21).map(one).collect();
        assert_eq!(describe_moves(&moves, false), ["20 instances to s2", "1 instance to s3"]);
        assert_eq!(describe_moves(&moves, true).len(), 21);
        assert_eq!(describe_moves(&moves[..1], false), ["web/1 from s1 to s3"]);
    }
}
