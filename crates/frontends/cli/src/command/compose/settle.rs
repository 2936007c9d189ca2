//! Waits until services have followed a command.

use crate::{command::job::brief_path, output::message, progress};
use api::{
    Error, Name, Result, Span,
    readiness::{self, Goal, RestartCounts, Verdict},
    stack::PowerAction,
    view::JobView,
};
use std::{collections::BTreeMap, time::Duration};
use wire::client::Client;

/// The shortest and the longest pause between two questions to the manager.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(250));
/// How long a command waits for the next service, beyond the times that the services are configured with.
const MARGIN: Duration = Duration::from_secs(300);

/// Waits until `judge` has accepted each job. `limit` gives the time that a job may take after the last one that was accepted.
async fn until(
    client: &Client,
    jobs: &[Name],
    limit: impl Fn(&JobView) -> Duration,
    mut judge: impl FnMut(&JobView) -> Verdict,
) -> Result<()> {
    let (mut open, mut since) = (jobs.to_vec(), base::env::timer());
    loop {
        let mut pending = Vec::new();
        for name in &open {
            let job: JobView = client.get(&brief_path(name)).await?;
            match judge(&job) {
                Verdict::Ready(_) | Verdict::Warning(_) => since = base::env::timer(),
                Verdict::Failed(error) => return Err(error),
                Verdict::Pending(_) | Verdict::Tolerated { .. } | Verdict::Blocked(_) => pending.push(job),
            }
        }
        let Some(slowest) = pending.iter().max_by_key(|job| limit(job)) else { return Ok(()) };
        if since.elapsed() >= limit(slowest) {
            let name = &slowest.spec.name;
            let error = Error::not_placed(format!("gave up waiting for {name}: {}", slowest.progress().1));
            return Err(error.hint(format!("see: roost why {name}")));
        }
        open = pending.into_iter().map(|job| job.spec.name).collect();
        tokio::time::sleep((since.elapsed() / 8).clamp(PAUSE.0, PAUSE.1)).await;
    }
}

fn time_limit(job: &JobView, grace: Option<Span>) -> Duration {
    let template = &job.spec.template;
    let waits = [grace.unwrap_or(template.grace()), template.start_allowance()];
    waits.iter().map(|wait| wait.duration()).fold(MARGIN, Duration::saturating_add)
}

/// Waits until the jobs have followed an action. As in Docker, a program that fails after its start fails the command only if
/// another service waits for it.
pub async fn after(client: &Client, jobs: &[Name], action: PowerAction, grace: Option<Span>) -> Result<()> {
    let mut failures = BTreeMap::<Name, Error>::new();
    let judge = |job: &JobView| {
        let verdict = readiness::verdict(Goal::Power { job, action, failures: &failures });
        if let Verdict::Warning(error) = &verdict {
            message::note(&format!("warning: {}", error.message));
            failures.insert(job.spec.name.clone(), error.clone());
        }
        verdict
    };
    until(client, jobs, |job| time_limit(job, grace), judge).await?;
    progress::wait_for_routes(client).await;
    Ok(())
}

/// Waits until the jobs are healthy or have completed, and fails if one is failing. An instance that has just crashed must recover
/// without crashing again.
pub async fn healthy(client: &Client, jobs: &[Name], timeout: Option<Span>) -> Result<()> {
    let mut restarts = RestartCounts::default();
    let judge = |job: &JobView| {
        restarts.record(job);
        readiness::verdict(Goal::Recovered(job, &restarts))
    };
    until(client, jobs, |job| timeout.map_or_else(|| time_limit(job, None), |limit| limit.duration()), judge).await
}
