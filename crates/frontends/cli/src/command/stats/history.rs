//! `roost stats --since`: chooses between the history of objects and the recent samples of instances, and fetches it.

use super::{
    StatsArgs,
    history_tables::{self, ObjectHistory},
    samples, select,
};
use crate::output::{Format, message::note};
use api::{
    Error, Result, Span, Timestamp,
    error::Kind,
    history::PATH,
    object::ObjectKind::{self, Container, Job, Server, Site, Stack, Volume},
    path,
    view::{ContainerView, ServerView},
};
use std::collections::BTreeSet;
use wire::client::Client;

/// The kinds that have a history, in the order in which a plain name is tried.
const KINDS: [ObjectKind; 6] = [Job, Container, Stack, Site, Volume, Server];
/// For how many minutes the agents keep the samples of single instances.
const SAMPLE_MINUTES: u64 = 120;
/// The most objects that are shown when none is named. Each takes a request to every server.
const OBJECTS_MAX: usize = 50;

pub async fn show(client: &Client, args: &StatsArgs, since: Timestamp) -> Result<()> {
    let minutes = (Timestamp(base::env::now_millis()).since(since).0 / Span::seconds(60).0).max(1);
    if let Some(names) = sampled_instances(client, args, minutes).await? {
        if minutes > SAMPLE_MINUTES {
            note("single instances have two hours of samples; for 30 days, name an object with its kind, as in job/web");
        }
        let is_none_selected = names.is_empty() && !args.names.is_empty();
        let all = if is_none_selected { Vec::new() } else { samples::fetch_history(client, &names, since).await? };
        return samples::print_history(all, &args.list);
    }
    let mut all = Vec::new();
    for argument in &if args.names.is_empty() { all_objects(client).await? } else { args.names.clone() } {
        match fetch(client, argument, minutes).await {
            Err(error) if error.kind == Kind::NotFound && args.names.is_empty() => {}
            fetched => all.push(fetched?),
        }
    }
    BTreeSet::from_iter(all.iter().flat_map(|one| &one.history.warnings)).into_iter().for_each(|warning| note(warning));
    history_tables::print(all, &args.list)
}

/// Returns the instances whose samples are to be shown, or `None` for the history. Output that programs read keeps its form for
/// all arguments that select instances.
async fn sampled_instances(client: &Client, args: &StatsArgs, minutes: u64) -> Result<Option<Vec<String>>> {
    if args.names.iter().any(|argument| split_kind(argument).is_some()) {
        return Ok(None);
    }
    let list = &args.list;
    let is_plain_table = matches!(list.output, Format::Table) && !list.quiet && list.filter.is_empty() && list.sort.is_none();
    let may_switch = is_plain_table && !args.names.iter().any(|argument| argument.trim_end_matches(':').contains(':'));
    if may_switch && minutes > SAMPLE_MINUTES {
        return Ok(None);
    }
    match select::containers(client, &args.names).await {
        Ok(names) => {
            // The samples of a job's instances would start at its last deployment.
            let is_job = |argument: &String| !argument.contains([':', '/']) && !names.contains(argument);
            let has_job = args.names.iter().any(is_job) && names.iter().all(|name| name.contains('/'));
            Ok((!may_switch || !has_job).then_some(names))
        }
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Usage) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Splits an argument such as `volume/data`. With a number after the slash, it is an instance of a job that is named like a kind.
fn split_kind(argument: &str) -> Option<(ObjectKind, &str)> {
    let (kind, name) = argument.split_once('/').filter(|(_, name)| name.parse::<u32>().is_err())?;
    Some((KINDS.into_iter().find(|own| own.as_str() == kind)?, name))
}

/// Returns arguments for the servers, and for the jobs and containers that have instances.
async fn all_objects(client: &Client) -> Result<Vec<String>> {
    let servers: Vec<ServerView> = client.get_list(path::SERVERS).await?;
    let containers: Vec<ContainerView> = client.get_list(path::CONTAINERS).await?;
    let workloads = BTreeSet::from_iter(containers.into_iter().map(|one| one.job.map_or(one.name, |job| job.to_string())));
    let mut all = Vec::from_iter(servers.iter().map(|server| format!("{}:", server.spec.name)).chain(workloads));
    if all.len() > OBJECTS_MAX {
        note(&format!("showing {OBJECTS_MAX} of {} objects; name the others to see them", all.len()));
        all.truncate(OBJECTS_MAX);
    }
    Ok(all)
}

async fn fetch(client: &Client, argument: &str, minutes: u64) -> Result<ObjectHistory> {
    let get = async |kind: ObjectKind, name: &str| {
        let history = client.get(&format!("{PATH}?kind={}&name={}&since={minutes}m", kind.as_str(), path::segment(name))).await?;
        Result::Ok(ObjectHistory { kind, name: name.to_owned(), history })
    };
    if let Some((kind, name)) = split_kind(argument).or(argument.strip_suffix(':').map(|name| (Server, name))) {
        return get(kind, name).await;
    }
    for kind in KINDS {
        match get(kind, argument).await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Usage) => {}
            found => return found,
        }
    }
    // A container also has other names, such as its id.
    match select::containers(client, &[argument.to_owned()]).await.as_deref() {
        Ok([name]) => get(Container, name).await,
        _ => Err(Error::not_found(format!("no job, container, stack, site, volume or server {argument}"))),
    }
}
