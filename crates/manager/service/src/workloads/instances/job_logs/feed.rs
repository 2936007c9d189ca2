//! Reads the logs of jobs from one server. While they are followed, it reconnects after a failure and continues where it stopped.

use super::cursor::Cursor;
use crate::{state::view, workloads::instances::Instances};
use api::{
    ClusterState, Error, Kind, Name, Result, Timestamp,
    cluster::server::Liveness,
    report::Phase,
    stream::{
        CALLER_HEADER,
        job_logs::{JobLogEntry, JobLogQuery, JobLogStart, MissingLogs},
    },
};
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use wire::client::Lines;

/// How long a server may be silent before its logs are left out. A working agent sends an entry twice a second.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before a server is asked again after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A client's request for the logs of jobs.
pub struct Request {
    pub instances: Instances,
    pub jobs: Vec<Name>,
    pub query: JobLogQuery,
    pub caller: String,
    pub began: Timestamp,
}

impl Request {
    /// Whether none of the jobs will write any more lines.
    fn is_over(&self) -> bool {
        let state = self.instances.cluster.state();
        self.jobs.iter().all(|job| has_ended(&state, job))
    }
}

/// Whether a job has been deleted and its instances are gone, or has completed or failed as a task.
fn has_ended(state: &ClusterState, job: &Name) -> bool {
    let plan = state.job_plans.get(job);
    if !state.jobs.contains_key(job) {
        return plan.is_none_or(|plan| plan.placements.is_empty());
    }
    let may_end = plan.is_some_and(|plan| plan.task.is_some() || !plan.completed.is_empty());
    let Some(view) = may_end.then(|| view::brief_job(state, job)).flatten() else { return false };
    let is_done = view.task_status.as_ref().is_some_and(|task| task.ended.is_some())
        || view.wanted() > 0 && view.completed >= view.wanted();
    let writes =
        view.instances.iter().any(|one| matches!(one.phase, Some(Phase::Running | Phase::Stopping)) && !one.is_server_lost());
    is_done && !writes
}

/// The entries of one server.
pub struct Feed {
    request: Arc<Request>,
    server: Name,
    connection: Option<Lines<JobLogEntry>>,
    cursor: Cursor,
    /// Whether the feed ends with its current connection, or has ended if it has none.
    is_last: bool,
    /// Whether the latest attempt failed. The client is warned only of the first failure in a row.
    has_failed: bool,
}

impl Feed {
    fn new(request: Arc<Request>, server: Name, has_failed: bool) -> Self {
        let (cursor, is_last) = (Cursor::new(request.began), !request.query.follow);
        Self { request, server, connection: None, cursor, is_last, has_failed }
    }

    /// Asks a server for its stored lines. Returns the feed with what the server has found, or with the warning for the client.
    pub async fn open(request: Arc<Request>, server: Name) -> (Self, Result<JobLogStart, MissingLogs>) {
        let query = request.query.clone();
        let mut feed = Self::new(request, server, false);
        let found = feed.connect(query).await;
        feed.has_failed = found.is_err();
        if let Ok(start) = &found {
            feed.cursor = Cursor::new(Timestamp(start.at.0.saturating_add(1)));
        }
        let found = found.map_err(|error| feed.warning(&error));
        (feed, found)
    }

    /// Creates the feed of a server that joined after the request. It gives no warning while that server's agent is starting.
    pub fn for_new_server(request: Arc<Request>, server: Name) -> Self {
        Self::new(request, server, true)
    }

    pub fn into_stream(self) -> BoxStream<'static, JobLogEntry> {
        stream::unfold(self, |mut feed| async move { Some((feed.next().await?, feed)) }).boxed()
    }

    /// Returns the server's next line, a warning, or the note that it has sent all that it has.
    pub async fn next(&mut self) -> Option<JobLogEntry> {
        loop {
            let received = match &mut self.connection {
                Some(connection) => receive(connection).await,
                None if self.is_last || !self.request.instances.cluster.state().servers.contains_key(&self.server) => {
                    return None;
                }
                None => self.reconnect().await.map(JobLogEntry::Start),
            };
            match received {
                Ok(JobLogEntry::Output(line)) if self.cursor.admits(&line) => return Some(JobLogEntry::Output(line)),
                Ok(JobLogEntry::CaughtUp(at)) => {
                    self.cursor.advance(at);
                    self.has_failed = false;
                    // Once the jobs have ended, one more request fetches whatever they wrote last.
                    if self.is_last || self.request.is_over() {
                        self.connection = None;
                    }
                    return Some(JobLogEntry::CaughtUp(at));
                }
                Ok(_) => {}
                Err(error) => {
                    self.connection = None;
                    if !std::mem::replace(&mut self.has_failed, true) {
                        return Some(JobLogEntry::Missing(self.warning(&error)));
                    }
                }
            }
        }
    }

    async fn reconnect(&mut self) -> Result<JobLogStart> {
        if self.has_failed {
            sleep(RETRY_PAUSE).await;
        }
        self.is_last = self.request.is_over();
        let since = self.request.query.since.max(Some(self.cursor.resume()));
        self.connect(JobLogQuery { follow: !self.is_last, since, tail: None, ..self.request.query.clone() }).await
    }

    async fn connect(&mut self, query: JobLogQuery) -> Result<JobLogStart> {
        let Request { instances, jobs, caller, .. } = &*self.request;
        let agent = {
            let state = instances.cluster.state();
            if state.liveness(&self.server) == Liveness::Lost {
                return Err(silent());
            }
            instances.agents.of(&state, &self.server)?
        };
        let (path, headers) = (query.path(jobs), [(CALLER_HEADER, caller.clone())]);
        let opening = agent.get_lines_with::<JobLogEntry>(&path, &headers);
        let mut connection = timeout(SILENCE_TIMEOUT, opening).await.map_err(|_| silent())??;
        loop {
            if let JobLogEntry::Start(start) = receive(&mut connection).await? {
                self.connection = Some(connection);
                return Ok(start);
            }
        }
    }

    fn warning(&self, error: &Error) -> MissingLogs {
        let server = self.server.clone();
        let message = match error.kind {
            Kind::Unreachable => format!("server {server} does not answer, so any logs on it are left out"),
            Kind::NotFound => format!("server {server} runs an older version of Roost, so any logs on it are left out"),
            _ => format!("any logs on server {server} are left out: {}", error.message),
        };
        MissingLogs { server, message }
    }
}

fn silent() -> Error {
    Error::unreachable("the server is silent")
}

/// Receives one entry. The end of the stream is an error, because the feed closes a complete stream as soon as it has caught up.
async fn receive(connection: &mut Lines<JobLogEntry>) -> Result<JobLogEntry> {
    timeout(SILENCE_TIMEOUT, connection.next()).await.ok().flatten().unwrap_or_else(|| Err(silent()))
}
