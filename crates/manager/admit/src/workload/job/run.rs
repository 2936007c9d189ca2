//! Admission of a request to run one task with a job's image, settings and secrets.

use super::check_not_run;
use crate::{container, references};
use api::{
    ClusterState, Error, Result, Span, Timestamp,
    spec::{ContainerKind, JobSpec, TaskRules, validate},
    view::RunRequest,
};
use plan::workload::runs::{self, Trigger};
use std::sync::Arc;

/// The maximum number of a job's runs that have not ended. A request beyond it is refused.
const ACTIVE_MAX: usize = 100;
/// The number of consecutive seconds that are tried for a run's name. It exceeds the number of runs that a job can have.
const NAME_ATTEMPTS: u64 = 200;

/// The time of a request for a run, on both clocks.
#[derive(Clone, Copy)]
pub struct RunTimes {
    /// The time on the wall clock, which names the run.
    pub wall: Timestamp,
    /// The manager's time, which never goes back.
    pub now: Timestamp,
}

/// Returns a run of one instance without retries, which waits for no other job.
pub fn run(state: &ClusterState, job: &JobSpec, request: &RunRequest, times: RunTimes) -> Result<JobSpec> {
    check_not_run(job)?;
    references::check_not_owned(state, job.name.as_str())?;
    if runs::of_job(state, &job.name).into_iter().filter(|run| runs::is_active(state, run)).count() >= ACTIVE_MAX {
        let error = Error::conflict(format!("job {} has {ACTIVE_MAX} runs that have not ended", job.name));
        return Err(error.hint(format!("see: roost job runs {}", job.name)));
    }
    let triggers = (0..NAME_ATTEMPTS).map(|second| Trigger::Request(times.wall.after(Span::seconds(second))));
    let mut all = triggers.map(|trigger| runs::build(state, job, trigger, times.now));
    let free = all.find(|run| run.as_ref().map_or(true, |run| container::check_name_available(state, &run.name).is_ok()));
    let mut run = free.ok_or_else(|| Error::conflict("no name is free for the run").hint("try again in a moment"))??;
    let deadline = request.deadline.or(run.task.as_ref().and_then(|task| task.deadline));
    (run.count, run.placement.global, run.task) = (1, false, Some(TaskRules { deadline, ..TaskRules::default() }));
    let template = Arc::make_mut(&mut run.template);
    template.after.clear();
    if let Some(main) = template.containers.first_mut() {
        if main.kind == ContainerKind::System {
            return Err(Error::usage(format!("job {} runs system containers, which do not run to completion", job.name))
                .hint(format!("run the command in an instance: roost exec {}/1 -- <command>", job.name)));
        }
        // The checks are those of the job's own program.
        if request.command.is_some() || request.entrypoint.is_some() {
            (main.health, main.image_health, main.probes, main.on_change) = Default::default();
            main.command.clone_from(&request.command);
        }
        main.entrypoint = request.entrypoint.clone().or(main.entrypoint.take());
        main.user = request.user.clone().or(main.user.take());
        main.workdir = request.workdir.clone().or(main.workdir.take());
        main.env.extend(request.env.clone());
    }
    validate::check(validate::job(&run))?;
    references::check(state, &run.template)?;
    Ok(run)
}
