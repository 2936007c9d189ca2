//! Opens and merges the log streams of containers, and of all instances of jobs.

use super::{LogsArgs, Tail};
use crate::{output::message, parser::time::TimeArg};
use api::{
    Error, InstanceId, Kind, Result, Timestamp, path,
    stream::LogLine,
    view::{ContainerView, JobView},
};
use futures_util::{
    StreamExt as _,
    future::join_all,
    stream::{self, BoxStream, SelectAll},
};
use http::Method;
use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};
use wire::client::{Client, Lines};

/// The interval at which a followed job is polled for new instances.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A stream of log lines, each with the name of its container.
pub type LogStream = BoxStream<'static, (Arc<str>, Result<LogLine>)>;

/// The open log stream of one container.
struct Source {
    name: Arc<str>,
    /// The instance's id. It is known only when a job is followed.
    id: Option<InstanceId>,
    lines: Lines<LogLine>,
}

impl Source {
    /// Opens an instance's log stream, by id if one is given. The id is needed because two instances share a name during an
    /// upgrade.
    async fn open_instance(client: &Client, name: &str, id: Option<InstanceId>, query: &str) -> Result<Self> {
        let instance = id.map(|id| format!("&instance={id}")).unwrap_or_default();
        Ok(Self { id, ..Self::open(client, name, &format!("{query}{instance}")).await? })
    }

    async fn open(client: &Client, name: &str, query: &str) -> Result<Self> {
        let path = format!("{}/{}/logs?{query}", path::CONTAINERS, path::segment(name));
        let lines = client.lines::<LogLine>(Method::GET, &path, None, &[]).await?;
        Ok(Self { name: name.into(), id: None, lines })
    }

    fn into_stream(self) -> LogStream {
        let Self { name, lines, .. } = self;
        lines.map(move |line| (Arc::clone(&name), line)).boxed()
    }
}

/// All log streams that the command reads.
pub struct Sources {
    initial: Vec<Source>,
    /// The streams of job instances that start later. `None` without `--follow`.
    later: Option<BoxStream<'static, Source>>,
}

/// The open log streams for one argument of `roost logs`. If the argument names a job, the job is kept too, because it can start
/// more instances.
struct OpenedTarget {
    sources: Vec<Source>,
    job: Option<JobView>,
}

/// Builds the query string for each container's log request.
fn query(args: &LogsArgs) -> String {
    let mut query = format!("follow={}&previous={}", args.follow, args.previous);
    if let Some(Tail(Some(tail))) = args.tail {
        query.push_str(&format!("&tail={tail}"));
    }
    if let Some(TimeArg(since)) = args.since {
        query.push_str(&format!("&since={}", since.0));
    }
    query + &container_query(args)
}

fn container_query(args: &LogsArgs) -> String {
    args.container.as_ref().map(|container| format!("&container={container}")).unwrap_or_default()
}

/// Opens the log streams of all targets in `args`.
pub async fn open(client: &Client, args: &LogsArgs) -> Result<Sources> {
    let opened = join_all(args.targets.iter().map(|target| open_target(client, target, args))).await;
    let (mut all, mut later) = (Vec::new(), Vec::new());
    for opened in opened {
        let OpenedTarget { sources, job } = opened?;
        let (query, known) =
            (format!("follow=true{}", container_query(args)), sources.iter().filter_map(|source| source.id).collect());
        later.extend(
            job.map(|job| new_instances(FollowedJob { client: client.clone(), job: job.spec.name.to_string(), query, known })),
        );
        all.extend(sources);
    }
    Ok(Sources { initial: all, later: args.follow.then(|| stream::select_all(later).boxed()) })
}

/// Opens the logs of one target: a container, or every instance of a job or managed service.
async fn open_target(client: &Client, target: &str, args: &LogsArgs) -> Result<OpenedTarget> {
    let query = query(args);
    let alone = if args.previous { None } else { Some(Source::open(client, target, &query).await) };
    let error = match alone {
        Some(Ok(source)) if !args.follow || target.contains('/') => return Ok(OpenedTarget { sources: vec![source], job: None }),
        Some(Ok(source)) => return with_owning_job(client, target, source).await,
        Some(Err(error)) if !matches!(error.kind, Kind::Usage | Kind::NotFound) => return Err(error),
        Some(Err(error)) => Some(error),
        None => None,
    };
    let Ok(job) = fetch_job(client, target).await else {
        let containers = crate::managed_service::instance_state::containers_of(client, target).await;
        if !containers.is_empty() {
            let opened = join_all(containers.iter().map(|name| Source::open(client, name.as_str(), &query))).await;
            return Ok(OpenedTarget { sources: available(opened)?, job: None });
        }
        return match error {
            Some(error) => Err(error),
            None => Ok(OpenedTarget { sources: vec![Source::open(client, target, &query).await?], job: None }),
        };
    };
    let by_id = args.follow && !args.previous;
    let id = |slot| job.instances.iter().filter(|one| by_id && one.slot == slot).find_map(|one| one.id);
    let names: Vec<_> = (1..=job.spec.count).map(|slot| (format!("{target}/{slot}"), id(slot))).collect();
    let opened = join_all(names.iter().map(|(name, id)| Source::open_instance(client, name, *id, &query))).await;
    Ok(OpenedTarget { sources: available(opened)?, job: Some(job) })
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

/// Builds the result for an argument that resolved to one container with `--follow`. If that container is a job's only instance,
/// the job is included, so that its later instances are followed too.
async fn with_owning_job(client: &Client, target: &str, source: Source) -> Result<OpenedTarget> {
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    let job = match &view.job {
        Some(name) => fetch_job(client, name.as_str()).await.ok(),
        None => None,
    };
    Ok(OpenedTarget { sources: vec![Source { name: view.name.into(), id: view.id, ..source }], job })
}

async fn fetch_job(client: &Client, name: &str) -> Result<JobView> {
    client.get(&format!("{}/{}", path::JOBS, path::segment(name))).await
}

/// A job whose instances are followed.
struct FollowedJob {
    client: Client,
    job: String,
    /// The query string for each new instance's log request.
    query: String,
    /// The instances whose logs are already open.
    known: BTreeSet<InstanceId>,
}

/// Yields the log stream of each new instance of a job, from its first line. Ends when the job is deleted or has completed.
fn new_instances(followed: FollowedJob) -> BoxStream<'static, Source> {
    let look = async |mut followed: FollowedJob| {
        tokio::time::sleep(POLL_INTERVAL).await;
        let fresh = followed.open_new_instances().await?;
        Some((stream::iter(fresh), followed))
    };
    stream::unfold(followed, look).flatten().boxed()
}

impl FollowedJob {
    async fn open_new_instances(&mut self) -> Option<Vec<Source>> {
        let instances = match fetch_job(&self.client, &self.job).await {
            Ok(job) if job.spec.count > 0 && job.completed == job.spec.count => return None,
            Ok(job) => job.instances,
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => return None,
            // The manager is probably restarting, so try again at the next poll.
            Err(_) => Vec::new(),
        };
        let mut fresh = Vec::new();
        for instance in instances {
            let Some(id) = instance.id.filter(|id| !self.known.contains(id)) else { continue };
            // An instance that has not started yet is retried at the next poll.
            if let Ok(source) = Source::open_instance(&self.client, &instance.name, Some(id), &self.query).await {
                self.known.insert(id);
                fresh.push(source);
            }
        }
        Some(fresh)
    }
}

impl Sources {
    /// Returns the names of the containers that were opened at the start.
    pub fn names(&self) -> Vec<Arc<str>> {
        self.initial.iter().map(|source| Arc::clone(&source.name)).collect()
    }

    /// Merges all streams into one: in timestamp order, or in order of arrival with `--follow`.
    pub fn merge(self) -> LogStream {
        let Self { initial, later } = self;
        match later {
            Some(later) => merge_by_arrival(initial, later),
            None => merge_by_time(initial),
        }
    }
}

fn merge_by_arrival(sources: Vec<Source>, later: BoxStream<'static, Source>) -> LogStream {
    let all: SelectAll<LogStream> = stream::select_all(sources.into_iter().map(Source::into_stream));
    let next = async |(mut all, mut later): (SelectAll<LogStream>, stream::Fuse<BoxStream<'static, Source>>)| loop {
        tokio::select! {
            Some(line) = all.next() => return Some((line, (all, later))),
            Some(source) = later.next() => all.push(source.into_stream()),
            else => return None,
        }
    };
    stream::unfold((all, later.fuse()), next).boxed()
}

fn merge_by_time(sources: Vec<Source>) -> LogStream {
    let heads: Vec<_> = sources.into_iter().map(|source| source.into_stream().peekable()).collect();
    let oldest = async |mut heads: Vec<stream::Peekable<LogStream>>| {
        let mut first: Option<(Timestamp, usize)> = None;
        for (at, lines) in heads.iter_mut().enumerate() {
            let Some((_, line)) = Pin::new(lines).peek().await else { continue };
            let time = line.as_ref().map_or(Timestamp(0), |line| line.at);
            if first.is_none_or(|(least, _)| time < least) {
                first = Some((time, at));
            }
        }
        let line = heads.get_mut(first?.1)?.next().await?;
        Some((line, heads))
    };
    stream::unfold(heads, oldest).boxed()
}
