//! Decides whether an instance has recovered from a failure. An instance in a crash loop runs between its crashes, so its state
//! alone does not show the problem.

use api::{
    Span, Timestamp,
    plan::{JobPlan, Placement, RolloutState, Wanted},
    report::InstanceReport,
};

/// How long an instance must run after a failure to count as recovered.
const RECOVERY: Span = Span::seconds(10);

/// What is expected of an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expectation {
    Run,
    /// The instance's slot has failed recently.
    Recover,
    /// The instance was stopped or frozen, or its task has ended.
    Idle,
}

impl Expectation {
    /// Whether the instance should be running.
    pub fn wants(self, placement: &Placement, report: Option<&InstanceReport>) -> bool {
        placement.wanted == Wanted::Run && self != Self::Idle && !report.is_some_and(InstanceReport::has_completed)
    }

    /// Whether the instance follows a failure, and is not yet ready or started too recently.
    pub fn is_recovering(self, placement: &Placement, report: Option<&InstanceReport>, now: Timestamp) -> bool {
        (self == Self::Recover || report.is_some_and(follows_crash))
            && self.wants(placement, report)
            && !report.is_some_and(|report| report.is_ready() && report.started.is_none_or(|at| now.since(at) >= RECOVERY))
    }
}

pub(crate) fn expectation(plan: &JobPlan, slot: u32) -> Expectation {
    let failures = plan.failures.binary_search_by_key(&slot, |failures| failures.slot).ok().map(|at| &plan.failures[at]);
    // Failures before an upgrade, and the one that caused a rollback, are those of another revision.
    let is_current = failures.is_some_and(|failures| {
        plan.rollout.as_ref().is_none_or(|rollout| {
            let is_undone = matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack);
            failures.last >= rollout.started && (failures.count > 1 || !is_undone)
        })
    });
    if plan.task.as_ref().is_some_and(|task| task.ended.is_some()) {
        Expectation::Idle
    } else if is_current {
        Expectation::Recover
    } else {
        Expectation::Run
    }
}

/// Whether the latest run or the one before it crashed soon after its start.
fn follows_crash(report: &InstanceReport) -> bool {
    report.last_crash.as_ref().is_some_and(|crash| {
        [report.started, report.previous_start].into_iter().flatten().any(|at| at <= crash.at && crash.at.since(at) < RECOVERY)
    })
}

#[cfg(test)]
mod tests {
    use crate::{jobs::Listed, view};
    use api::{InstanceId, Timestamp, report::Crash};
    use std::sync::Arc;

    #[tokio::test]
    async fn views_show_a_crash_loop_while_its_instance_runs() {
        let (mut state, name, id) = (cluster::sample::cluster().await.state(), "web".parse().unwrap(), InstanceId(0xab));
        let plan = Arc::make_mut(state.job_plans.get_mut("web").unwrap());
        plan.failures.clear();
        plan.placements.truncate(1);
        plan.placements[0].id = id;
        for (seconds_before_crash, seconds_since, expected) in [(2, 0, true), (2, 60, false), (3600, 0, false)] {
            let at = Timestamp(cluster::clock::now().0 - seconds_since * 1000);
            let report = Arc::make_mut(state.reports.get_mut("s1").unwrap()).instances.get_mut(&id).unwrap();
            report.last_crash = Some(Crash { at, exit_code: 1, message: None });
            report.previous_start = Some(Timestamp(at.0 - seconds_before_crash * 1000));
            report.started = Some(Timestamp(at.0 + 1));
            assert_eq!(view::job(&state, &name).unwrap().instances[0].recovering, expected);
            let in_list = view::job_with(&state, &name, Listed::Slots(0, 0)).unwrap();
            assert_eq!((in_list.running, in_list.recovering), (1, expected));
        }
    }
}
