//! Diagnoses a container or a job's instance. An instance in a crash loop runs between its crashes, so its reported state alone
//! does not show the problem.

use crate::{planner::cluster_view::ClusterView, workload::start_order};
use api::{
    ClusterState, Span, Timestamp,
    cluster::server::Liveness,
    plan::{JobPlan, Placement, RolloutState, Wanted},
    report::{ContainerReport, InstanceReport, Phase},
    spec::{ContainerSpec, JobSpec, Power},
    view::{InstanceDiagnosis, InstanceState as State, ProblemKind},
};
use std::collections::HashMap;

/// The shortest time for which an instance must run after a failure to count as recovered.
const RECOVERY: Span = Span::seconds(10);
/// The length of a run after which a crash no longer counts as part of a crash loop.
const STABLE_RUN: Span = Span::seconds(300);
/// How long a new instance may wait on its server, for example for a volume, before that is a problem.
const PENDING_GRACE: Span = Span::seconds(10);

/// The diagnosis of an instance, with the facts that it rests on.
#[derive(Clone, Copy, Debug)]
pub struct Finding<'a> {
    pub diagnosis: InstanceDiagnosis,
    /// The state at this moment, regardless of earlier failures and first checks.
    pub reported: State,
    pub report: Option<&'a InstanceReport>,
    /// Whether the instance should be running.
    pub is_expected: bool,
    /// Whether the instance follows a failure, and is not ready or has not run for long enough.
    pub is_recovering: bool,
}

impl Finding<'_> {
    /// Returns the finding for an instance whose state does not follow from a report.
    pub fn in_state(state: State) -> Self {
        Self { diagnosis: state.into(), reported: state, report: None, is_expected: false, is_recovering: false }
    }

    /// Returns the finding for an instance whose report describes the run before a requested start.
    fn before_start() -> Self {
        Self { is_expected: true, ..Self::in_state(State::Pending) }
    }

    /// Takes into account a start that the planner has not ordered yet.
    pub fn with_requests(self, spec: &JobSpec, placement: &Placement) -> Self {
        if self.reported != State::Unknown && spec.awaits_start(placement) { Self::before_start() } else { self }
    }
}

/// What is expected of an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expectation {
    Run,
    /// The instance's slot has failed recently.
    Recover,
    /// The instance was stopped or frozen, or its task has ended.
    Idle,
}

/// A placed instance, and what its server says about it.
#[derive(Clone, Copy)]
struct Observed<'a> {
    placement: &'a Placement,
    liveness: Liveness,
    report: Option<&'a InstanceReport>,
}

impl<'a> Observed<'a> {
    fn new(state: &'a ClusterState, placement: &'a Placement) -> Self {
        Self { placement, liveness: state.liveness(&placement.server), report: state.report_of(placement) }
    }
}

/// Diagnoses a standalone container.
pub fn of_container<'a>(state: &'a ClusterState, spec: &ContainerSpec, now: Timestamp) -> Finding<'a> {
    let plan = state.container_plans.get(&spec.name);
    let Some(placement) = plan.and_then(|plan| plan.placement.as_ref()) else {
        let mut found = Finding::in_state(if spec.power == Power::Off { State::Stopped } else { State::Waiting });
        if spec.power != Power::Off && plan.is_some_and(|plan| !plan.waiting.is_empty()) {
            let is_blocked = start_order::unmet_dependency(&ClusterView::new(state, now), &spec.template).is_some();
            found.diagnosis.problem = Some(if is_blocked { ProblemKind::Blocked } else { ProblemKind::Unplaced });
        }
        return found;
    };
    let expectation = if spec.power == Power::On { Expectation::Run } else { Expectation::Idle };
    let mut found = diagnose(Observed::new(state, placement), expectation, now);
    let awaits_restart = found.report.and_then(|report| report.asked).is_some_and(|asked| asked < spec.restarts);
    match (spec.power, found.report.map(|report| report.phase)) {
        // A standalone container stays on its server, so making room elsewhere would not help.
        _ if found.reported == State::Unknown => found.diagnosis.problem = found.is_expected.then_some(ProblemKind::Blocked),
        (Power::On, Some(Phase::Exited | Phase::Failed | Phase::BackOff)) if awaits_restart => {
            found = Finding::before_start();
        }
        (Power::Off, None | Some(Phase::Exited)) => found = Finding::in_state(State::Stopped),
        _ => {}
    }
    found
}

/// Diagnoses one instance of the job that has this plan.
pub fn of_instance<'a>(state: &'a ClusterState, plan: &JobPlan, placement: &'a Placement, now: Timestamp) -> Finding<'a> {
    diagnose(Observed::new(state, placement), expectation(plan, placement.slot), now)
}

/// Diagnoses every instance of a job. It looks each server up only once.
pub fn of_instances<'a>(
    state: &'a ClusterState,
    plan: &'a JobPlan,
    now: Timestamp,
) -> impl Iterator<Item = (&'a Placement, Finding<'a>)> {
    let mut servers = HashMap::new();
    plan.placements.iter().map(move |placement| {
        let (liveness, report) =
            *servers.entry(&placement.server).or_insert_with_key(|name| (state.liveness(name), state.reports.get(*name)));
        let report = report.and_then(|report| report.instances.get(&placement.id));
        (placement, diagnose(Observed { placement, liveness, report }, expectation(plan, placement.slot), now))
    })
}

/// `api::cluster::job_summary` groups instances by what this reads, so a new input must be added there too.
fn diagnose(Observed { placement, liveness, report }: Observed<'_>, expectation: Expectation, now: Timestamp) -> Finding<'_> {
    if liveness != Liveness::Lost
        && placement.wanted == Wanted::Run
        && report.is_some_and(|own| placement.power.is_ahead_of(own.asked))
    {
        return Finding::before_start();
    }
    let expectation = if placement.power.off { Expectation::Idle } else { expectation };
    let reported = match report {
        _ if liveness == Liveness::Lost => State::Unknown,
        Some(report) => State::from_report(placement.wanted, report),
        None if placement.wanted == Wanted::Stop => State::Stopping,
        None => State::Placed,
    };
    let is_expected =
        placement.wanted == Wanted::Run && expectation != Expectation::Idle && !report.is_some_and(InstanceReport::has_completed);
    let ready = report.filter(|report| report.is_ready());
    let recovery = report.and_then(recovery_after_crash).or((expectation == Expectation::Recover).then_some(RECOVERY));
    let has_run_for = |time: Span| ready.is_some_and(|report| report.started.is_none_or(|at| now.since(at) >= time));
    let has_crashing_container = || report.is_some_and(|report| report.containers.values().any(|one| is_crashing(one, now)));
    let is_recovering = is_expected
        && reported != State::Unknown
        && (recovery.is_some_and(|time| !has_run_for(time)) || has_crashing_container());
    let is_held = || report.is_some_and(|report| report.message.is_some()) && now.since(placement.placed) >= PENDING_GRACE;
    let (state, problem) = match reported {
        State::Running if !is_expected => (State::Stopping, None),
        // A failed instance keeps its placement until its slot is retried.
        State::Stopping | State::Exited | State::Failed
            if placement.wanted == Wanted::Stop && expectation == Expectation::Recover =>
        {
            (State::Failed, Some(ProblemKind::Failing))
        }
        _ if !is_expected => (reported, None),
        State::Unhealthy | State::BackOff | State::Failed | State::Exited => (reported, Some(ProblemKind::Failing)),
        State::Unknown => (reported, Some(ProblemKind::Unplaced)),
        _ if is_recovering => (State::Recovering, Some(ProblemKind::Failing)),
        State::Pending if is_held() => (reported, Some(ProblemKind::Blocked)),
        State::Running if ready.is_none() => (State::Starting, None),
        _ => (reported, None),
    };
    Finding { diagnosis: InstanceDiagnosis { state, problem }, reported, report, is_expected, is_recovering }
}

/// Whether an independent container is down after a crash, or has not run for long enough since.
fn is_crashing(container: &ContainerReport, now: Timestamp) -> bool {
    let crash = container.last_exit.as_ref().filter(|exit| exit.exit_code != 0);
    let Some((restarts, crash)) = container.restarts.zip(crash) else { return false };
    let time = recovery_time(crash.ended.since(crash.started), restarts);
    container.restarting || time.is_some_and(|time| now.since(container.started) < time)
}

/// Returns how long an instance must run to have recovered, if its latest run or the one before it crashed early. The crashes of
/// independent containers do not end the instance's run.
fn recovery_after_crash(report: &InstanceReport) -> Option<Span> {
    let crashed = report.last_crash.as_ref().filter(|_| report.containers.values().all(|one| one.restarts.is_none()))?.at;
    // A run that started at the time of the crash is the restart.
    let started = report.started.filter(|at| *at < crashed).or(report.previous_start).or(report.started);
    recovery_time(crashed.since(started.filter(|at| *at <= crashed)?), report.restarts)
}

/// Returns how long the run after a crash must last, if the crash came early. After repeated restarts, that is twice as long as
/// the run that crashed, so that a slow crash loop never looks healthy.
fn recovery_time(lasted: Span, restarts: u32) -> Option<Span> {
    if restarts > 1 && lasted < STABLE_RUN {
        Some(RECOVERY.max(Span(lasted.0 * 2)))
    } else {
        (lasted < RECOVERY).then_some(RECOVERY)
    }
}

fn expectation(plan: &JobPlan, slot: u32) -> Expectation {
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
