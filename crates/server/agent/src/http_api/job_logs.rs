//! The API handler for the merged logs of jobs on this server, including those of removed instances.

use super::{ApiQuery, AppState, Caller, logs_and_stats};
use crate::{
    engine::context::AgentContext,
    http_api::stream_limits::StreamKind,
    logs::{
        instance::InstanceLogs,
        merge::{Request, Survey},
    },
    pod::desired::is_job,
};
use axum::{
    extract::{Path, State},
    response::Response,
};
use base::supervise::Scope;
use futures_util::StreamExt as _;
use model::{
    error::{Error, Result},
    primitives::{name::Name, quantity::Timestamp},
    stream::job_logs::{JobLogEntry, JobLogQuery},
};
use std::{io, sync::atomic::Ordering, time::Duration};
use tokio::{sync::mpsc, time::Instant};
use wire::server::{ApiError, ndjson_results, receiver_stream};

/// The interval at which the stream says how far it has come. The manager takes a long silence for a failure.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Handles `GET /v1/logs/{jobs}`: streams the logs of the jobs' instances on this server, merged by time.
pub async fn logs(
    State(ctx): AppState,
    Path(jobs): Path<String>,
    Caller(caller): Caller,
    ApiQuery(query): ApiQuery<JobLogQuery>,
) -> Result<Response, ApiError> {
    let request =
        Request { jobs: query.parse_jobs(&jobs)?, query, server: ctx.server.clone(), retained: ctx.retained_logs_dir() };
    let permit = ctx.stream_limits.try_acquire(StreamKind::Logs, &caller)?;
    let (sender, receiver) = mpsc::channel(logs_and_stats::BUFFERED_BATCHES);
    ctx.scope.clone().job(async move {
        let _permit = permit;
        let mut output = Output { sender, progress_due: base::env::timer() + PROGRESS_INTERVAL };
        if let Err(error) = send_logs(&ctx, request, &mut output).await {
            // This fails only if the client has disconnected.
            let _ = output.sender.send(vec![Err(error)]).await;
        }
    });
    Ok(ndjson_results(receiver_stream(receiver).flat_map(futures_util::stream::iter)))
}

/// The sending side of a response.
struct Output {
    sender: mpsc::Sender<Vec<Result<JobLogEntry>>>,
    progress_due: Instant,
}

impl Output {
    async fn send(&self, entries: Vec<JobLogEntry>) -> Result<()> {
        let batch = entries.into_iter().map(Ok).collect();
        self.sender.send(batch).await.map_err(|_| Error::failed("the client has disconnected"))
    }

    /// Sends an entry that only shows progress, unless one was sent recently.
    async fn send_progress(&mut self, entry: JobLogEntry) -> Result<()> {
        if base::env::timer() < self.progress_due {
            return Ok(());
        }
        self.progress_due = base::env::timer() + PROGRESS_INTERVAL;
        self.send(vec![entry]).await
    }
}

fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

/// Sends the stored lines, and then, if the request follows the logs, new lines until the client disconnects.
async fn send_logs(ctx: &AgentContext, request: Request, output: &mut Output) -> Result<()> {
    let (jobs, follow, began) = (request.jobs.clone(), request.query.follow, now());
    let mut removals = ctx.log_removals.load(Ordering::Acquire);
    let current = current_instances(ctx, &jobs);
    let mut survey = Scope::blocking(move || Survey::new(request, current, began)).await.map_err(Error::failed)?;
    let mut is_complete = false;
    while !is_complete {
        (survey, is_complete) = blocking_step(survey, Survey::step).await?;
        output.send_progress(JobLogEntry::Searching(now())).await?;
    }
    let (start, mut merged) = survey.finish();
    output.send(vec![JobLogEntry::Start(start)]).await?;
    let mut lines;
    while !merged.is_caught_up() {
        (merged, lines) = blocking_step(merged, |merged| merged.step()).await?;
        output.send(lines.into_iter().map(JobLogEntry::Output).collect()).await?;
        output.send_progress(JobLogEntry::Searching(now())).await?;
    }
    output.send(vec![JobLogEntry::CaughtUp(began)]).await?;
    if !follow {
        return Ok(());
    }
    loop {
        if merged.is_caught_up() {
            tokio::time::sleep(logs_and_stats::follow_interval(ctx)).await;
        }
        let (polled, before) = (now(), std::mem::replace(&mut removals, ctx.log_removals.load(Ordering::Acquire)));
        let (current, has_removals) = (current_instances(ctx, &jobs), before != removals);
        (merged, lines) = blocking_step(merged, move |merged| {
            merged.refresh(current, has_removals);
            merged.step()
        })
        .await?;
        output.send(lines.into_iter().map(JobLogEntry::Output).collect()).await?;
        let progress = if merged.is_caught_up() { JobLogEntry::CaughtUp(polled) } else { JobLogEntry::Searching(polled) };
        output.send_progress(progress).await?;
    }
}

/// Runs one step on a blocking thread, and returns the state with the step's result.
async fn blocking_step<S: Send + 'static, T: Send + 'static>(
    mut state: S,
    step: impl FnOnce(&mut S) -> io::Result<T> + Send + 'static,
) -> Result<(S, T)> {
    let done = Scope::blocking(move || step(&mut state).map(|result| (state, result))).await.map_err(Error::failed)?;
    done.map_err(|error| Error::failed(format!("a log cannot be read: {error}")))
}

/// Lists the jobs' instances that exist on this server.
fn current_instances(ctx: &AgentContext, jobs: &[Name]) -> Vec<InstanceLogs> {
    let state = ctx.lock();
    let of_jobs = state.pods.iter().filter(|(_, pod)| is_job(&pod.record.display));
    of_jobs.map(|(id, pod)| ctx.instance_logs(*id, &pod.record)).filter(|logs| logs.job_among(jobs).is_some()).collect()
}
