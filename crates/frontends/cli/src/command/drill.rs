//! `roost drill` prints what the loss of a server would do, or the cluster's single points of failure.

use crate::output::{self, Format, message};
use api::{
    Error, Name, Result,
    drill::{DrillEffect, DrillReport, DrillSummary, MANAGER, PATH, ReturningInstance},
    error::printable,
    object::ObjectKind,
};
use clap::Args;
use std::collections::BTreeMap;
use wire::client::Client;

/// The most returning instances that are listed one by one, unless the format is `wide`.
const MAX_LISTED: usize = 20;

/// Predict the loss of a server, or list the single points of failure
///
/// A drill changes nothing. With a server, it shows which instances start where, and what does not come back and why. Without one,
/// it tries each server in turn, and the exit code is 1 if losing any of them would cause an outage.
///
/// Example: roost drill s2
#[derive(Args)]
pub struct DrillArgs {
    /// The server to assume lost (default: each in turn)
    server: Option<Name>,
    /// Accept these single points of failure: manager, a kind such as image, or one object such as volume/cache
    #[arg(long, value_name = "KIND[/NAME]", conflicts_with = "server")]
    ignore: Vec<String>,
    /// Output format; table sums up more than 20 returning instances, and wide lists them all
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide", "json", "yaml"]), default_value = "table")]
    output: Format,
}

/// Runs `roost drill`.
pub async fn run(client: &Client, args: DrillArgs) -> Result<u8> {
    let Some(server) = &args.server else { return single_points(client, &args).await.map(|()| 0) };
    let report: DrillReport = client.get(&format!("{PATH}/{server}")).await?;
    match args.output {
        Format::Table | Format::Wide => output::print(&describe(&report, args.output == Format::Wide))?,
        format => output::print_object(report, &[], format)?,
    }
    Ok(0)
}

async fn single_points(client: &Client, args: &DrillArgs) -> Result<()> {
    args.ignore.iter().try_for_each(|pattern| check_pattern(pattern))?;
    let mut summary: DrillSummary = client.get(PATH).await?;
    summary.single_points.retain(|point| !args.ignore.iter().any(|pattern| matches(pattern, point)));
    match args.output {
        Format::Table | Format::Wide => output::print(&describe_summary(&summary))?,
        format => output::print_object(&summary, &[], format)?,
    }
    for server in &summary.already_lost {
        message::note(&format!("{server} is lost already, and is assumed to stay lost"));
    }
    match summary.single_points.len() {
        0 if args.ignore.is_empty() => message::done("the cluster has no single point of failure"),
        0 => message::done("the cluster has no single point of failure beside the ignored ones"),
        count => {
            let points = if count == 1 { "point" } else { "points" };
            let error = Error::failed(format!("the cluster has {count} single {points} of failure"));
            return Err(error.hint("to accept one, name it with --ignore, as in: roost drill --ignore manager"));
        }
    }
    Ok(())
}

fn check_pattern(pattern: &str) -> Result<()> {
    let kind = pattern.split_once('/').map_or(pattern, |(kind, _)| kind);
    let known: Vec<&str> = ObjectKind::all().map(ObjectKind::as_str).chain([MANAGER]).collect();
    if known.contains(&kind) {
        return Ok(());
    }
    Err(Error::usage(format!("{kind:?} is not a kind: write manager, a kind such as volume, or KIND/NAME")).suggest(kind, known))
}

fn matches(pattern: &str, point: &DrillEffect) -> bool {
    pattern == point.kind || pattern.split_once('/') == Some((point.kind.as_str(), point.name.as_str()))
}

fn describe(report: &DrillReport, lists_all: bool) -> String {
    let server = &report.server;
    let lost = report.lost.iter().map(|one| {
        let place = if one.server == *server { String::new() } else { format!(" on {}", one.server) };
        format!("{}{place}: {}", one.name, one.reason)
    });
    let effects = |outage: bool| report.effects.iter().filter(move |one| one.outage == outage).flat_map(describe_effect);
    let text = [
        section("Instances that come back", describe_returning(&report.returning, lists_all)),
        section("Instances that do not come back", lost),
        section("Out of service", effects(true)),
        section("Affected, but in service", effects(false)),
    ]
    .concat();
    if text.is_empty() { format!("If {server} is lost, nothing is affected.\n") } else { format!("If {server} is lost:\n{text}") }
}

fn describe_summary(summary: &DrillSummary) -> String {
    let of_server = |server: &Name| {
        let points = summary.single_points.iter().filter(|point| point.server == *server);
        section(&format!("Out of service if {server} is lost"), points.flat_map(describe_effect))
    };
    summary.servers.iter().map(of_server).collect::<String>().trim_start().to_owned()
}

fn describe_returning(all: &[ReturningInstance], lists_all: bool) -> Vec<String> {
    if lists_all || all.len() <= MAX_LISTED {
        return all.iter().map(|one| format!("{} starts on {}", one.name, one.to)).collect();
    }
    let mut counts: BTreeMap<&Name, usize> = BTreeMap::new();
    for one in all {
        *counts.entry(&one.to).or_default() += 1;
    }
    counts.into_iter().map(|(server, count)| format!("{count} on {server}")).collect()
}

fn describe_effect(effect: &DrillEffect) -> Vec<String> {
    let fix = effect.fix.iter().map(|fix| format!("  fix: {fix}"));
    std::iter::once(format!("{} {}: {}", effect.kind, effect.name, effect.reason)).chain(fix).collect()
}

/// Returns a heading with its indented lines, or nothing if there are no lines.
fn section(heading: &str, lines: impl IntoIterator<Item = String>) -> String {
    let lines: String = lines.into_iter().map(|line| format!("  {}\n", printable(line))).collect();
    if lines.is_empty() { lines } else { format!("\n{heading}:\n{lines}") }
}
