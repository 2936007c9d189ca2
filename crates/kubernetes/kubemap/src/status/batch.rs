//! The status of Jobs and CronJobs.

use api::report::Phase;
use plan::workload::runs;
use serde_json::{Value, json};

use super::pods;
use super::workload::{Workload, job_identity};
use crate::document::{condition, explained, positive, time};

pub(super) fn job(workload: &Workload<'_>) -> Value {
    let (pods, task) = (pods::of(workload), workload.task().cloned().unwrap_or_default());
    let has_exited = |phase: Phase| matches!(phase, Phase::Exited | Phase::Failed);
    let active = pods.iter().filter(|pod| !pod.is_stopping() && !pod.report.is_some_and(|report| has_exited(report.phase)));
    let completed = workload.plan().into_iter().flat_map(|planned| &planned.completed);
    let succeeded = completed.filter(|done| done.revision == task.revision).count();
    let failed = task.failed_attempts.unwrap_or_default().max(u32::from(task.failure.is_some()));
    let holds = |name: &str| condition(name, Some(true), task.ended.unwrap_or_else(|| workload.changed()));
    let conditions = match (&task.failure, task.ended) {
        (Some(failure), _) => {
            let reason = if task.timed_out { "DeadlineExceeded" } else { "BackoffLimitExceeded" };
            let message = workload.snapshot.message(failure);
            json!([explained(holds("FailureTarget"), reason, &message), explained(holds("Failed"), reason, &message)])
        }
        (None, Some(_)) => {
            let reached = |name: &str| explained(holds(name), "CompletionsReached", "Reached expected number of succeeded pods");
            json!([reached("SuccessCriteriaMet"), reached("Complete")])
        }
        _ if workload.job.is_some_and(|job| job.stopped) => {
            json!([explained(holds("Suspended"), "JobSuspended", "Job suspended")])
        }
        _ => Value::Null,
    };
    json!({
        "conditions": conditions, "startTime": task.started.map(time),
        "completionTime": task.ended.filter(|_| task.failure.is_none()).map(time),
        "active": positive(active.count()).filter(|_| task.ended.is_none()),
        "ready": pods.iter().filter(|pod| pod.is_ready()).count(),
        "succeeded": positive(succeeded), "failed": positive(failed as usize),
    })
}

pub(super) fn cron_job(workload: &Workload<'_>) -> Value {
    let (snapshot, state) = (workload.snapshot, workload.snapshot.state);
    let all = workload.job.map(|job| runs::of_job(state, &job.name)).unwrap_or_default();
    let active = all.iter().filter(|run| runs::is_active(state, run)).map(|run| {
        let own = job_identity(snapshot, run);
        json!({"apiVersion": "batch/v1", "kind": "Job", "namespace": snapshot.namespace, "name": own.name, "uid": own.uid})
    });
    let active: Vec<_> = active.collect();
    let scheduled = all.iter().filter_map(|job| job.run.as_ref()).filter(|run| run.scheduled).map(|run| run.at).max();
    let succeeded = all.iter().filter_map(|run| plan::task_status(state, run).filter(|task| task.failure.is_none())?.ended).max();
    json!({
        "active": Some(active).filter(|active| !active.is_empty()),
        "lastScheduleTime": scheduled.map(time), "lastSuccessfulTime": succeeded.map(time),
    })
}
