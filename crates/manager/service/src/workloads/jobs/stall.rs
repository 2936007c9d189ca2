//! Decides when a rollout has stalled. The planner never gives up on a job, so a rollback to a revision that cannot become healthy
//! either would otherwise have no verdict.

use api::{Error, Span, plan::RolloutState, view::JobView};
use std::time::Duration;
use tokio::time::Instant;

/// How long a rollout may go without progress, beyond the waits that its job is configured with.
const MARGIN: Duration = Duration::from_secs(5 * 60);

/// Measures the time since a rollout last made progress. A new manager starts it again, so an outage does not count.
pub(super) struct StallTimer {
    /// The job's revision and the state of its rollout.
    stage: Option<(u32, Option<RolloutState>)>,
    /// The most healthy instances of the wanted revision that this stage has had. An instance that keeps failing and recovering
    /// does not raise it.
    most_healthy: u32,
    since: Instant,
    limit: Duration,
}

impl StallTimer {
    pub(super) fn start() -> Self {
        Self { stage: None, most_healthy: 0, since: base::env::timer(), limit: MARGIN }
    }

    /// Returns the time until the rollout counts as stalled, if nothing changes.
    pub(super) fn remaining(&self) -> Duration {
        self.limit.saturating_sub(self.since.elapsed())
    }

    /// Records the job's current state, and returns the operation's error if it has stalled.
    pub(super) fn check(&mut self, job: &JobView) -> Option<Error> {
        let stage = Some((job.spec.revision, job.rollout.as_ref().map(|rollout| rollout.state)));
        let healthy = job.healthy.saturating_add(job.completed);
        // A task takes as long as its work does, and a held or paused rollout waits on purpose.
        let is_patient =
            job.spec.is_task() || job.spec.paused || job.hold.is_some() || job.waiting.iter().any(|one| one.after.is_some());
        if is_patient || stage != self.stage || healthy > self.most_healthy {
            *self = Self { stage, most_healthy: healthy, since: base::env::timer(), limit: limit(job) };
        }
        self.remaining().is_zero().then(|| self.error(job, healthy))
    }

    fn error(&self, job: &JobView, healthy: u32) -> Error {
        let (name, revision, active) = (&job.spec.name, job.spec.revision, job.active_revision());
        let limit = Span(u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX));
        let error = match job.rollout.as_ref().filter(|_| active != revision) {
            Some(rollout) => {
                let cause = rollout.message.as_deref().and_then(|message| message.lines().next());
                let message = format!(
                    "{name} revision {revision} failed, and revision {active} has not become healthy either within {limit}"
                );
                Error { details: cause.map(str::to_owned).into_iter().collect(), ..Error::failed(message) }
            }
            None => Error::failed(format!("the rollout of {name} revision {revision} has made no progress for {limit}")),
        };
        let state = format!("{healthy}/{} healthy with revision {active}; the job keeps trying", job.spec.count);
        error.detail(state).hint(format!("see: roost why {name}"))
    }
}

/// Returns the longest time that a working rollout may need from one healthy instance to the next, plus [`MARGIN`].
fn limit(job: &JobView) -> Duration {
    let spec = &job.spec;
    let template = plan::template_of(spec, job.active_revision()).unwrap_or(&spec.template);
    // The instance that is stopped may be of any revision.
    let all = spec.history.iter().map(|past| &past.template).chain([&spec.template]);
    let stop = all.map(|one| Span(one.drain_timeout.0.saturating_add(one.grace().0))).max().unwrap_or_default();
    let waits =
        [template.healthy_deadline, template.start_allowance(), spec.update.monitor_time(template), spec.update.interval, stop];
    waits.into_iter().chain([spec.update.min_ready]).map(Span::duration).fold(MARGIN, Duration::saturating_add)
}
