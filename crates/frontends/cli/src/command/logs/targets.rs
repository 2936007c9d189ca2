//! Finds and opens the logs that the arguments of `roost logs` name.

use super::{
    LogsArgs, jobs,
    source::{Item, Source},
};
use crate::{client::named_stack, managed_service::instance_state::containers_of, output::message};
use api::{
    Error, Kind, Result, Target,
    object::ObjectKind,
    path,
    stack::StackView,
    stream::{
        LogLine,
        job_logs::{JobLogQuery, MAX_JOBS},
    },
    view::{ContainerView, JobView},
};
use futures_util::{StreamExt as _, future::join_all};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    sync::Arc,
};
use wire::client::Client;

/// Opens the logs of all targets in `args`.
pub async fn open(client: &Client, args: &LogsArgs) -> Result<Vec<Source>> {
    let mut all = Vec::new();
    for opened in join_all(args.targets.iter().map(|target| open_name(client, target, args))).await {
        all.extend(opened?);
    }
    Ok(all)
}

/// Opens the logs of a stack if the name stands for one, or else those of the target.
async fn open_name(client: &Client, text: &str, args: &LogsArgs) -> Result<Vec<Source>> {
    // `--previous` and `--container` select something within one job.
    let may_be_stack = !args.ignores_stacks && !args.previous && args.container.is_none();
    let found = if may_be_stack { named_stack::find(client, text).await? } else { None };
    let Some(view) = found else { return open_target(client, text, args).await };
    if !named_stack::has_several_processes(&view) {
        match open_target(client, text, args).await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => {}
            opened => return opened,
        }
    }
    open_stack(client, &view, args).await
}

/// Opens the logs of a stack's jobs and containers. Those of its databases and proxies would crowd out the application's.
async fn open_stack(client: &Client, view: &StackView, args: &LogsArgs) -> Result<Vec<Source>> {
    let (names, query, mut opened) = (named_stack::jobs(client, view).await?, args.job_query(), Vec::new());
    for part in names.chunks(MAX_JOBS) {
        opened.push(jobs::open(client, part, &query, BTreeMap::new()).await);
    }
    for name in named_stack::members(view, ObjectKind::Container) {
        opened.push(open_container(client, name.as_str(), args).await);
    }
    if opened.is_empty() {
        let name = &view.stack.name;
        return Err(
            Error::not_found(format!("stack {name} has no job or container")).hint(format!("see: roost stack show {name}"))
        );
    }
    available(opened)
}

/// Opens the logs of one target: a container or instance, a job, or every instance of a managed service.
async fn open_target(client: &Client, text: &str, args: &LogsArgs) -> Result<Vec<Source>> {
    let target: Target = text.parse()?;
    if target.slot.is_some() || !args.previous && is_container(client, text).await {
        return Ok(vec![open_container(client, text, args).await?]);
    }
    let refusal = if args.previous {
        None
    } else {
        let query = JobLogQuery { server: target.server.clone(), ..args.job_query() };
        match jobs::open(client, std::slice::from_ref(&target.name), &query, BTreeMap::new()).await {
            Err(error) if error.kind == Kind::NotFound => Some(error),
            opened => return Ok(vec![opened?]),
        }
    };
    let job = client.get::<JobView>(&format!("{}/{}", path::JOBS, target.name)).await;
    let (names, unanswered): (Vec<String>, Vec<String>) = match (job, refusal) {
        (Ok(_), Some(refusal)) => return Err(refusal),
        (Ok(job), None) => {
            let slots: BTreeSet<u32> = (1..=job.spec.count).chain(job.instances.iter().map(|one| one.slot)).collect();
            (slots.iter().map(|slot| format!("{text}/{slot}")).collect(), Vec::new())
        }
        (Err(_), refusal) => {
            let containers = containers_of(client, text).await.iter().map(ToString::to_string).collect();
            (containers, refusal.map(|refusal| refusal.details).unwrap_or_default())
        }
    };
    if names.is_empty() {
        // The manager's error for a missing container suggests similar names.
        let opened = open_container(client, text, args).await;
        return Ok(vec![opened.map_err(|error| unanswered.into_iter().fold(error, Error::detail))?]);
    }
    available(join_all(names.iter().map(|name| open_container(client, name, args))).await)
}

/// Whether a name refers to a standalone container, which takes precedence over a job of the same name. Any other failure counts
/// as a container too, so that the request for its log reports the cause.
async fn is_container(client: &Client, target: &str) -> bool {
    match client.get::<ContainerView>(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await {
        Ok(view) => view.job.is_none(),
        Err(error) => !matches!(error.kind, Kind::Usage | Kind::NotFound),
    }
}

async fn open_container(client: &Client, target: &str, args: &LogsArgs) -> Result<Source> {
    let JobLogQuery { follow, since, tail, grep, container, .. } = args.job_query();
    let parameters = [
        tail.map(|tail| format!("&tail={tail}")),
        since.map(|since| format!("&since={}", since.0)),
        grep.as_ref().map(|grep| format!("&grep={}", path::segment(grep))),
        container.map(|container| format!("&container={container}")),
    ];
    let query = format!("follow={follow}&previous={}{}", args.previous, String::from_iter(parameters.into_iter().flatten()));
    let lines = client.get_lines::<LogLine>(&format!("{}/{}/logs?{query}", path::CONTAINERS, path::segment(target))).await?;
    let name: Arc<str> = target.into();
    let names = vec![Arc::clone(&name)];
    let item = move |line: Result<LogLine>| match line {
        // An older agent ignores the search.
        Ok(line) => line.contains(grep.as_deref()).then(|| Item::Line { name: Arc::clone(&name), origin: None, line }),
        Err(error) => Some(Item::Failed(Arc::clone(&name), error)),
    };
    Ok(Source { names, items: lines.filter_map(move |line| ready(item(line))).boxed() })
}

/// Returns the log streams that could be opened. Fails if none could.
fn available(opened: Vec<Result<Source>>) -> Result<Vec<Source>> {
    let (there, missing): (Vec<_>, Vec<_>) = opened.into_iter().partition(Result::is_ok);
    let mut missing: Vec<Error> = missing.into_iter().filter_map(Result::err).collect();
    if there.is_empty() && !missing.is_empty() {
        return Err(missing.remove(0));
    }
    // Show the available logs, and warn about the others.
    missing.iter().for_each(|error| message::note(&format!("left out: {}", error.message)));
    there.into_iter().collect()
}
