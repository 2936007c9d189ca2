//! Waits until services have followed a command.

use crate::{command::job::brief_path, output::message, progress};
use api::{
    Error, Name, Result, Span,
    plan::Wanted,
    spec::Condition,
    stack::PowerAction,
    view::{ContainerView, InstanceState, JobChange, JobView},
};
use std::{collections::BTreeMap, time::Duration};
use wire::client::Client;

/// The shortest and the longest pause between two questions to the manager.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(250));
/// How long a command waits for the next service, beyond the times that the services are configured with.
const MARGIN: Duration = Duration::from_secs(300);

/// The result for one job, or `None` while it is not known.
type Verdict = Option<Result<()>>;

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
            match judge(&job).transpose()? {
                Some(()) => since = base::env::timer(),
                None => pending.push(job),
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
    let waits = [grace.unwrap_or(template.stop_grace), template.start_allowance()];
    waits.iter().map(|wait| wait.duration()).fold(MARGIN, Duration::saturating_add)
}

fn instances(job: &JobView) -> impl Iterator<Item = &ContainerView> {
    job.instances.iter().filter(|one| one.wanted == Some(Wanted::Run))
}

/// Whether an instance has processes that are not paused.
pub const fn is_running(one: &ContainerView) -> bool {
    matches!(one.state, InstanceState::Running | InstanceState::Unhealthy | InstanceState::NotReady)
}

/// Returns the failure of an instance that was started, and is unhealthy or has exited with an error.
fn failure(job: &JobView) -> Option<Error> {
    instances(job).filter(|one| !job.spec.is_task() && one.state != InstanceState::Failed).find_map(|one| one.outcome()?.err())
}

/// Waits until the jobs have followed an action. As in Docker, a program that fails after its start fails the command only if
/// another service waits for it.
pub async fn after(client: &Client, jobs: &[Name], action: PowerAction, grace: Option<Span>) -> Result<()> {
    let mut failures = BTreeMap::<Name, Error>::new();
    let judge = |job: &JobView| match action {
        PowerAction::Stop if !job.spec.stopped => Some(Ok(())),
        PowerAction::Stop => job.outcome(JobChange::Count),
        PowerAction::Freeze => (!instances(job).any(is_running)).then_some(Ok(())),
        PowerAction::Thaw => instances(job).all(|one| one.state != InstanceState::Frozen).then_some(Ok(())),
        PowerAction::Start | PowerAction::Restart => {
            if let Some(error) = failure(job).filter(|_| job.spec.is_persistent()) {
                message::note(&format!("warning: {}", error.message));
                failures.insert(job.spec.name.clone(), error);
                return Some(Ok(()));
            }
            let needs_health =
                |name: &&Name| job.spec.template.after.iter().any(|own| own.name == **name && own.is == Condition::Healthy);
            let mut awaited = job.waiting.iter().filter_map(|slot| slot.after.as_ref()).filter(needs_health);
            match awaited.find_map(|name| failures.get(name)).filter(|_| instances(job).all(|one| one.pid.is_none())) {
                Some(error) => Some(Err(error.clone().detail(format!("{} starts once that is healthy", job.spec.name)))),
                None if action == PowerAction::Restart && !job.spec.is_persistent() => job.outcome(JobChange::Revision),
                None => job.outcome(JobChange::Count),
            }
        }
    };
    until(client, jobs, |job| time_limit(job, grace), judge).await?;
    progress::wait_for_routes(client).await;
    Ok(())
}

/// Waits until the jobs are healthy or have completed, and fails if one is failing. An instance that has just crashed must recover
/// without crashing again.
pub async fn healthy(client: &Client, jobs: &[Name], timeout: Option<Span>) -> Result<()> {
    let mut restarts = BTreeMap::new();
    let judge = |job: &JobView| {
        if job.spec.is_idle() {
            return Some(Ok(()));
        }
        let crashing =
            instances(job).find(|one| *restarts.entry(one.id).or_insert(one.restarts) < one.restarts && one.recovering);
        let crash = crashing
            .map(|one| Error::failed(format!("{} keeps crashing", one.name)).hint(format!("see: roost why {}", one.name)));
        failure(job)
            .or(crash)
            .map(Err)
            .or_else(|| job.outcome(JobChange::Count).filter(|result| result.is_err() || !job.recovering))
    };
    until(client, jobs, |job| timeout.map_or_else(|| time_limit(job, None), |limit| limit.duration()), judge).await
}
