//! Merges the logs of jobs from all servers by time. Every server is asked, because the cluster's state does not record where
//! removed instances ran. The merge holds one line for each server.

mod cursor;
mod feed;

use super::Instances;
use api::{
    ClusterState, Error, InstanceId, Name, Result, Timestamp,
    stream::job_logs::{JobLogEntry, JobLogLine, JobLogQuery, JobLogStart, MissingLogs, TailFilter},
};
use feed::{Feed, Request};
use futures_util::{
    StreamExt as _,
    future::join_all,
    stream::{self, BoxStream, SelectAll},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How often a followed log looks for servers that have joined the cluster.
const SERVER_SCAN_INTERVAL: Duration = Duration::from_secs(1);

impl Instances {
    /// Streams the logs of the jobs in a comma-separated list, which may have been deleted. `caller` identifies the client for the
    /// agents' limits on streams.
    pub async fn job_logs(&self, jobs: Vec<Name>, query: JobLogQuery, caller: String) -> Result<BoxStream<'static, JobLogEntry>> {
        let (state, began) = (self.cluster.state(), Timestamp(base::env::now_millis()));
        let request = Arc::new(Request { instances: self.clone(), jobs, query, caller, began });
        let servers: BTreeSet<Name> = match &request.query.server {
            Some(server) if !state.servers.contains_key(server) => return Err(admit::container::no_server(&state, server)),
            Some(server) => [server.clone()].into(),
            None => state.servers.keys().cloned().collect(),
        };
        let opened = join_all(servers.iter().map(|server| Feed::open(Arc::clone(&request), server.clone()))).await;
        let (mut start, mut missing) = (JobLogStart { at: began, ..JobLogStart::default() }, Vec::new());
        let (mut unread, mut finished) = (Vec::new(), Vec::new());
        for (feed, found) in opened {
            match found {
                Ok(found) => {
                    add_findings(&mut start, found);
                    unread.push(feed);
                }
                Err(warning) => {
                    missing.push(warning);
                    finished.push(feed);
                }
            }
        }
        check_findings(&state, &request, &start, &missing)?;
        let tail = TailFilter::new(&mut start.counts, request.query.tail);
        let merge = Merge { request, servers, unread, heads: BTreeMap::new(), finished, tail, followed: None };
        let rest = stream::unfold(merge, |mut merge| async move { Some((merge.next().await?, merge)) });
        let first = [JobLogEntry::Start(start)].into_iter().chain(missing.into_iter().map(JobLogEntry::Missing));
        Ok(stream::iter(first).chain(rest).boxed())
    }
}

fn add_findings(all: &mut JobLogStart, server: JobLogStart) {
    all.found += server.found;
    all.has_lines |= server.has_lines;
    all.instances.extend(server.instances);
    for (key, count) in server.counts {
        *all.counts.entry(key).or_default() += count;
    }
}

/// Fails if an empty log would mislead: the jobs or the container do not exist, logging is off, or the only logs are on servers
/// that do not answer.
fn check_findings(state: &ClusterState, request: &Request, start: &JobLogStart, missing: &[MissingLogs]) -> Result<()> {
    let specs: Vec<_> = request.jobs.iter().filter_map(|job| state.jobs.get(job)).collect();
    let details: Vec<String> = missing.iter().map(|server| server.message.clone()).collect();
    if start.found == 0 && specs.is_empty() {
        let jobs: Vec<&str> = request.jobs.iter().map(Name::as_str).collect();
        return Err(Error { details, ..Error::not_found(format!("no job {}, and no log of one is kept", jobs.join(" or "))) });
    }
    if let ([spec], [_]) = (specs.as_slice(), request.jobs.as_slice()) {
        let (job, asked) = (&spec.name, request.query.container.as_ref());
        let container = spec.template.containers.iter().find(|container| asked.is_none_or(|asked| *asked == container.name));
        if let Some(asked) = asked.filter(|_| container.is_none() && start.found == 0) {
            return Err(Error::not_found(format!("job {job} has no container {asked}")));
        }
        if !start.has_lines && container.is_some_and(|container| container.logging.off) {
            return Err(Error::conflict(format!("no log of {job} is kept: it was made with --log-driver none"))
                .hint(format!("see the output of an instance from now on: roost attach {job}/1")));
        }
    }
    match details.split_first() {
        Some((first, others)) if start.found == 0 && !request.query.follow => {
            Err(Error { details: others.to_vec(), ..Error::unreachable(first.clone()) })
        }
        _ => Ok(()),
    }
}

/// Merges the servers' stored lines by time, and then their new lines in the order of arrival.
struct Merge {
    request: Arc<Request>,
    /// The servers that have a feed.
    servers: BTreeSet<Name>,
    /// The feeds whose next stored line has not been received yet.
    unread: Vec<Feed>,
    /// The next stored line of each other feed, by time.
    heads: BTreeMap<(Timestamp, InstanceId), (JobLogLine, Feed)>,
    /// The feeds that have no more stored lines.
    finished: Vec<Feed>,
    tail: TailFilter,
    /// Set once all stored lines have been sent: the feeds of new lines, and when to look for new servers.
    followed: Option<(SelectAll<BoxStream<'static, JobLogEntry>>, Instant)>,
}

impl Merge {
    async fn next(&mut self) -> Option<JobLogEntry> {
        if self.followed.is_some() {
            return self.next_followed().await;
        }
        if let Some(entry) = self.next_stored().await {
            return Some(entry);
        }
        let feeds = stream::select_all(self.finished.drain(..).map(Feed::into_stream));
        self.followed = Some((feeds, base::env::timer() + SERVER_SCAN_INTERVAL));
        Some(JobLogEntry::CaughtUp(self.request.began))
    }

    async fn next_stored(&mut self) -> Option<JobLogEntry> {
        loop {
            while let Some(mut feed) = self.unread.pop() {
                match feed.next().await {
                    Some(JobLogEntry::Output(line)) => {
                        self.heads.insert((line.line.at, line.instance), (line, feed));
                    }
                    Some(warning @ JobLogEntry::Missing(_)) => {
                        self.finished.push(feed);
                        return Some(warning);
                    }
                    _ => self.finished.push(feed),
                }
            }
            let (_, (line, feed)) = self.heads.pop_first()?;
            self.unread.push(feed);
            if self.tail.admits(&line.job, &line.name) {
                return Some(JobLogEntry::Output(line));
            }
        }
    }

    /// Returns the next new line or warning. Unless the request follows the logs, every feed has already ended.
    async fn next_followed(&mut self) -> Option<JobLogEntry> {
        let (feeds, next_scan) = self.followed.as_mut()?;
        loop {
            if base::env::timer() >= *next_scan {
                *next_scan = base::env::timer() + SERVER_SCAN_INTERVAL;
                let state = self.request.instances.cluster.state();
                let wants_all = self.request.query.follow && self.request.query.server.is_none();
                self.servers.retain(|server| state.servers.contains_key(server));
                for server in state.servers.keys().filter(|_| wants_all) {
                    if self.servers.insert(server.clone()) {
                        feeds.push(Feed::for_new_server(Arc::clone(&self.request), server.clone()).into_stream());
                    }
                }
            }
            match tokio::time::timeout_at(*next_scan, feeds.next()).await {
                Ok(Some(JobLogEntry::CaughtUp(_))) | Err(_) => {}
                Ok(entry) => return entry,
            }
        }
    }
}
