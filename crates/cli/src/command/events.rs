//! `events` and `why`.

use crate::{
    docker::filter,
    output::{self, Format, request_chain},
    parser::{time::TimeArg, values::PairArg},
};
use api::{Error, Result, cluster::event::Event, path, resource::Kind, view::Explanation};
use clap::Args;
use http::Method;
use std::time::Duration;
use wire::client::Client;

/// Show the cluster's recent events
///
/// Example: roost events -f
#[derive(Args)]
pub struct EventsArgs {
    /// Go on with new events
    #[arg(short, long)]
    pub follow: bool,
    /// Only those since then: 10m, 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Only those before this, written alike
    #[arg(long, value_name = "TIME")]
    pub until: Option<TimeArg>,
    /// Only those of a kind, or of one thing: type=container, container=web
    #[arg(long, value_name = "KIND=NAME")]
    pub filter: Vec<PairArg>,
    /// table or json
    #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Explain the state of a container, job or server, and how to fix it
///
/// For a URL or a managed service, each hop from the name to the backends is probed, and the exit code is 1 if one is broken.
///
/// Example: roost why https://blog.example.org
///
/// Example: roost why web/7
#[derive(Args)]
pub struct WhyArgs {
    /// Its name
    pub what: String,
    /// How to show it
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

fn print_event(event: &Event, format: Format) -> Result<()> {
    if format == Format::Json {
        let text = serde_json::to_string(event).map_err(|error| Error::failed(format!("cannot be written as JSON: {error}")))?;
        return output::print(&(text + "\n"));
    }
    output::print(&format!("{}  {:<9} {:<9} {}\n", event.at, event.noun.as_str(), event.name, event.message))
}

impl EventsArgs {
    /// Does an event pass the filters and the times?
    fn matches(&self, event: &Event) -> bool {
        let within = self.since.is_none_or(|since| event.at >= since.0) && self.until.is_none_or(|until| event.at <= until.0);
        let holds = |PairArg(key, value): &PairArg| match key.as_str() {
            "type" => event.noun.as_str() == value,
            key => event.noun.as_str() == key && event.name == *value,
        };
        within && filter::matches_all(&self.filter, holds)
    }
}

/// Kinds of things beside nouns, and what says their kind.
const FILTER_KEYS: [&str; 6] = ["type", "cluster", "server", "job", "container", "image"];

fn check_filters(filters: &[PairArg]) -> Result<()> {
    let nouns = || Kind::ALL.iter().map(|kind| kind.as_str());
    let unknown = filters.iter().find(|PairArg(key, _)| !FILTER_KEYS.iter().copied().chain(nouns()).any(|known| known == key));
    unknown.map_or(Ok(()), |PairArg(key, _)| {
        let known: Vec<&str> = FILTER_KEYS.into_iter().chain(nouns()).collect();
        Err(Error::usage(format!("events have no {key}: filter by one of {}", known.join(", "))))
    })
}

/// `roost events`.
pub async fn events(client: &Client, args: EventsArgs) -> Result<()> {
    check_filters(&args.filter)?;
    // What is to come before a time that is over has come.
    let left = args.until.map(|TimeArg(until)| Duration::from_millis(until.0.saturating_sub(base::env::now_millis())));
    if !args.follow || left.is_some_and(|left| left.is_zero()) {
        let events: Vec<Event> = client.get(path::EVENTS).await?;
        return events.iter().filter(|event| args.matches(event)).try_for_each(|event| print_event(event, args.output));
    }
    let mut lines = client.lines::<Event>(Method::GET, &format!("{}?follow=true", path::EVENTS), None, &[]).await?;
    let shown = async {
        while let Some(event) = lines.next().await {
            let event = event?;
            if args.matches(&event) {
                print_event(&event, args.output)?;
            }
        }
        Ok(())
    };
    match left {
        Some(left) => tokio::time::timeout(left, shown).await.unwrap_or(Ok(())),
        None => shown.await,
    }
}

/// `roost why`.
pub async fn why(client: &Client, args: WhyArgs) -> Result<u8> {
    let chain = if args.what.contains('.') {
        Some(request_chain::trace_url(client, &args.what).await?)
    } else {
        request_chain::find(client, &args.what).await?
    };
    let explained = || async { client.get::<Explanation>(&format!("{}/{}", path::WHY, path::segment(&args.what))).await };
    let Some(chain) = chain else { return print_explanation(explained().await?, &args).map(|()| 0) };
    request_chain::print(&chain, args.output)?;
    // The container of its name knows more about itself.
    let is_down = chain
        .links_of_kind(api::network::request_chain::Part::Container)
        .any(|link| link.name == args.what && link.fault.is_some());
    if is_down && args.output == Format::Table {
        print_explanation(explained().await?, &args)?;
    }
    Ok(chain.links.iter().any(|link| link.fault.is_some()).into())
}

fn print_explanation(why: Explanation, args: &WhyArgs) -> Result<()> {
    if args.output != Format::Table {
        return output::print_object(why, &[], args.output);
    }
    let facts: String = why.facts.iter().map(|fact| format!("  {fact}\n")).collect();
    let fix = why.fix.as_ref().map(|fix| format!("  fix: {fix}\n")).unwrap_or_default();
    output::print(&format!("{}\n{facts}{fix}", why.answer))
}
