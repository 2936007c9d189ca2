//! `roost events` lists the cluster's events, and `roost why` explains the state of an object.

use super::stack;
use crate::{
    client::{incidents, named_stack},
    output::{self, Format, request_chain},
    parser::{time::TimeArg, values::PairArg},
};
use api::{Error, Result, cluster::event::Event, path, resource::Kind, view::Explanation};
use clap::Args;
use dockermap::filter;
use http::Method;
use std::time::Duration;
use wire::client::Client;

/// Show the cluster's recent events
///
/// Example: roost events -f
#[derive(Args)]
pub struct EventsArgs {
    /// Keep printing new events
    #[arg(short, long)]
    pub follow: bool,
    /// Show only events since this time, such as 10m or 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Show only events up to this time, in the same format as --since
    #[arg(long, value_name = "TIME")]
    pub until: Option<TimeArg>,
    /// Show only events of one kind or object, such as type=container or container=web
    #[arg(long, value_name = "KIND=NAME")]
    pub filter: Vec<PairArg>,
    /// Output format; wide adds the reason and the actor
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide", "json"]), default_value = "table")]
    pub output: Format,
}

/// Explain the state of an application, job, container or server, and how to fix it
///
/// For a URL or a managed service, each hop from the name to the backends is probed, and the exit code is 1 if one is broken.
///
/// Example: roost why https://blog.example.org
///
/// Example: roost why web/7
#[derive(Args)]
pub struct WhyArgs {
    /// Name of the application, stack, job, container, server or managed service, or a URL
    pub what: String,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

fn print_event(event: &Event, format: Format) -> Result<()> {
    if format == Format::Json {
        let text = serde_json::to_string(event).map_err(|error| Error::failed(format!("cannot be written as JSON: {error}")))?;
        return output::print(&(text + "\n"));
    }
    output::print(&format_event(event, format))
}

fn format_event(event: &Event, format: Format) -> String {
    let cause = (format == Format::Wide).then(|| {
        let reason = api::json::to_value(event.reason).unwrap_or_default();
        format!("{:<20} {:<18} ", reason.as_str().unwrap_or_default(), output::or_dash(event.actor.as_ref()))
    });
    format!("{}  {:<9} {:<9} {}{}\n", event.at, event.noun.as_str(), event.name, cause.unwrap_or_default(), event.message)
}

impl EventsArgs {
    /// Whether an event passes the filters and lies in the time range.
    fn matches(&self, event: &Event) -> bool {
        let within = self.since.is_none_or(|since| event.at >= since.0) && self.until.is_none_or(|until| event.at <= until.0);
        let holds = |PairArg(key, value): &PairArg| match key.as_str() {
            "type" => event.noun.as_str() == value,
            key => event.noun.as_str() == key && event.name == *value,
        };
        within && filter::matches_all(&self.filter, holds)
    }
}

/// The filter keys other than resource kinds: `type`, and the built-in kinds of objects.
const FILTER_KEYS: [&str; 6] = ["type", "cluster", "server", "job", "container", "image"];

fn check_filters(filters: &[PairArg]) -> Result<()> {
    let nouns = || Kind::ALL.iter().map(|kind| kind.as_str());
    let unknown = filters.iter().find(|PairArg(key, _)| !FILTER_KEYS.iter().copied().chain(nouns()).any(|known| known == key));
    unknown.map_or(Ok(()), |PairArg(key, _)| {
        let known: Vec<&str> = FILTER_KEYS.into_iter().chain(nouns()).collect();
        Err(Error::usage(format!("events have no {key}: filter by one of {}", known.join(", "))))
    })
}

/// Runs `roost events`.
pub async fn events(client: &Client, args: EventsArgs) -> Result<()> {
    check_filters(&args.filter)?;
    // If `--until` is in the past, no more matching events can occur, so there is nothing to follow.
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

/// Runs `roost why`.
pub async fn why(client: &Client, args: WhyArgs) -> Result<u8> {
    // An object's own checks can pass while its users get no answer, so its incidents come first.
    if args.output == Format::Table {
        incidents::lines_about(client, &args.what).await.iter().try_for_each(|line| output::print(&format!("{line}\n")))?;
    }
    let (view, code) = match Box::pin(explain_object(client, &args)).await {
        Err(error) if error.kind == api::Kind::NotFound => (named_stack::find(client, &args.what).await?.ok_or(error)?, 0),
        Ok(code) if args.output == Format::Table => match named_stack::find(client, &args.what).await {
            Ok(Some(view)) => (view, code),
            _ => return Ok(code),
        },
        explained => return explained,
    };
    print_explanation(stack::explain(client, &view).await?, &args).map(|()| code)
}

/// Explains a URL or any object but a stack, and returns the exit code.
async fn explain_object(client: &Client, args: &WhyArgs) -> Result<u8> {
    let chain = if args.what.contains('.') {
        Some(request_chain::trace_url(client, &args.what).await?)
    } else {
        request_chain::find(client, &args.what).await?
    };
    let explained = || async { client.get::<Explanation>(&format!("{}/{}", path::WHY, path::segment(&args.what))).await };
    let Some(chain) = chain else { return print_explanation(explained().await?, args).map(|()| 0) };
    request_chain::print(&chain, args.output)?;
    // The service's own container is explained too if it is down, or if it is overloaded, which no link of the chain shows.
    let own = chain.links_of_kind(api::network::request_chain::Part::Container).find(|link| link.name == args.what);
    if let Some(link) = own.filter(|_| args.output == Format::Table) {
        let is_overloaded =
            |why: &Explanation| why.problem.as_ref().is_some_and(|one| one.code == api::problem::ProblemCode::Overloaded);
        let why = explained().await;
        if link.fault.is_some() || why.as_ref().is_ok_and(is_overloaded) {
            print_explanation(why?, args)?;
        }
    }
    Ok(chain.links.iter().any(|link| link.fault.is_some()).into())
}

fn print_explanation(why: Explanation, args: &WhyArgs) -> Result<()> {
    if args.output != Format::Table {
        return output::print_object(why, &[], args.output);
    }
    output::print(&(why.lines().join("\n") + "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wide_format_has_the_reason_and_the_actor() {
        let event = serde_json::json!({
            "sequence": 1, "at": 0, "noun": "server", "name": "s2", "message": "lost", "reason": "agent_away", "actor": "root",
        });
        let event: Event = api::json::from_value(event).unwrap();
        assert_eq!(format_event(&event, Format::Table), format!("{}  server    s2        lost\n", event.at));
        let wide = format_event(&event, Format::Wide);
        assert!(wide.ends_with("  server    s2        agent_away           root               lost\n"), "{wide}");
    }
}
