//! Checks that the names used to filter a list exist. Otherwise a typing error would look like an empty list.

use crate::{output::ListArgs, parser::values::PairArg};
use api::{Error, Kind, Result, Target, path, resource::RecordView, view::ServerView};
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use wire::client::Client;

/// Rejects `--filter server=TEXT` if no server's name contains the text.
pub async fn check_server_filter(client: &Client, args: &ListArgs) -> Result<()> {
    let filters = args.filter.iter().filter(|PairArg(column, _)| column.eq_ignore_ascii_case("server"));
    // The column may list several servers, or contain "all", or a dash for none.
    for text in filters.flat_map(|PairArg(_, text)| text.split(',')).filter(|text| !matches!(*text, "all" | "-")) {
        // An agent that answers in place of the manager has no list of servers.
        let Ok(servers) = client.get::<Vec<ServerView>>(path::SERVERS).await else { return Ok(()) };
        if !servers.iter().any(|server| server.spec.name.as_str().contains(text)) {
            return Err(Error::not_found(format!("no server {text}")).hint("see: roost server list"));
        }
    }
    Ok(())
}

/// Rejects `--filter COLUMN=TEXT` if none of the words that the column can have contains the text.
pub fn check_word_filter(args: &ListArgs, column: &str, words: &[&str]) -> Result<()> {
    let mut filters = args.filter.iter().filter(|PairArg(name, _)| name.eq_ignore_ascii_case(column));
    match filters.find(|PairArg(_, text)| !words.iter().any(|word| word.contains(text.as_str()))) {
        Some(PairArg(_, text)) => Err(Error::usage(format!("there is no {column} {text:?}: use one of {}", words.join(", ")))),
        None => Ok(()),
    }
}

/// Resolves `[server:]name[/slot]` to the names of the jobs and containers that it covers. Fails unless it names a container, a
/// job, an instance or a managed service.
pub async fn resolve_workload(client: &Client, text: &str) -> Result<BTreeSet<String>> {
    let Target { server, name, slot } = text.parse()?;
    let mut names = BTreeSet::from([name.to_string()]);
    if server.is_none() && slot.is_none() {
        for kind in api::resource::Kind::MANAGED {
            if let Ok(view) = client.get::<RecordView>(&format!("{}/{name}", path::resources(kind))).await {
                names.extend(view.runs.iter().map(|runs| runs.name.to_string()));
                return Ok(names);
            }
        }
        if client.get::<IgnoredAny>(&format!("{}/{name}?brief=true", path::JOBS)).await.is_ok() {
            return Ok(names);
        }
    }
    match client.get::<IgnoredAny>(&format!("{}/{}", path::CONTAINERS, path::segment(text))).await {
        Err(error) if error.kind == Kind::NotFound => Err(error),
        _ => Ok(names),
    }
}
