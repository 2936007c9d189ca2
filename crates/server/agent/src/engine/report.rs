//! Builds the server's report for the manager from the agent's state. It examines only the pods that are unsettled.

use crate::{
    engine::state::State,
    files::projected,
    health::Tracker,
    logs::excerpt::excerpt,
    pod::{
        Pod, containers,
        steps::{self, Step},
    },
};
use model::{
    collections::CollectMap as _,
    primitives::name::{InstanceId, Name},
    report::{Health, InstanceReport, Phase, Report, SHUTDOWN_SECTION, SectionReport},
    spec::PodTemplate,
};
use tokio::time::Instant;

const AWAITS_ROLLING_RESTART: &str = "has its old files, and restarts with the new ones when the other instances answer";

/// Builds the server's report without the parts that its sections add.
pub fn report(server: &Name, state: &mut State, now: Instant) -> Report {
    state.pods.unsettled_ids().into_iter().for_each(|id| refresh(state, id, now));
    debug_assert_eq!(state.reported, instances(state, now).collect::<model::report::InstanceReports>());
    let generation = state.assignment.as_ref().map_or(0, |assignment| assignment.generation);
    let mut report = Report {
        server: server.clone(),
        generation,
        applied: generation,
        instances: state.reported.clone(),
        usage: state.usage.clone(),
        problems: Vec::new(),
        coded_problems: Vec::new(),
        images: Default::default(),
        ports: Default::default(),
        keys: Default::default(),
        shared: Default::default(),
        sections: state.shutdown.iter().map(|_| (SHUTDOWN_SECTION.to_owned(), SectionReport::default())).collect_map(),
    };
    let problems = state.problems.values().chain(&state.unwritable_volumes).chain(&state.overload.problems);
    problems.for_each(|problem| report.add_problem(problem.clone()));
    report
}

/// Computes the entries of all pods from scratch.
pub fn instances(state: &State, now: Instant) -> impl Iterator<Item = (InstanceId, InstanceReport)> {
    state.pods.keys().filter_map(move |id| Some((*id, entry(state, *id, now)?)))
}

/// Brings a pod's entry up to date. An equal entry is kept, so that it stays shared with the last report.
fn refresh(state: &mut State, id: InstanceId, now: Instant) {
    match entry(state, id, now) {
        fresh if state.reported.get(&id) == fresh.as_ref() => {}
        Some(fresh) => drop(state.reported.insert(id, fresh)),
        None => drop(state.reported.remove(&id)),
    }
    if state.pods.get(&id).is_none_or(|pod| state.is_settled(id, pod, now)) {
        state.pods.settle(id);
    }
}

fn entry(state: &State, id: InstanceId, now: Instant) -> Option<InstanceReport> {
    state.pods.get(&id).filter(|_| !state.is_gone(id, now)).map(|pod| instance(state, id, pod, now))
}

fn instance(state: &State, id: InstanceId, pod: &Pod, now: Instant) -> InstanceReport {
    let phase = state.phase(id, pod, now);
    let status = pod.status.as_ref();
    let failure = pod.record.failed.as_ref().filter(|_| phase == Phase::Failed);
    let barred = || state.volume_block(id, now).filter(|_| phase == Phase::Pending).map(|(_, why)| why);
    let stray = || state.blocking_stray(id).filter(|_| phase == Phase::Pending);
    let database = || state.awaited_database(id).filter(|_| matches!(phase, Phase::Pending | Phase::Starting));
    let had = state.desired(id).zip(pod.record.given.as_ref());
    let rolling_restart = || state.desired(id).filter(|told| told.pod.keeps_files).map(|_| AWAITS_ROLLING_RESTART.to_owned());
    let own_restarts = pod.record.containers.keys().map(|name| containers::own_restarts(&pod.record, status, name));
    let lists_containers = |template: &PodTemplate| {
        template.containers.len() > 1
            || !pod.record.containers.is_empty()
                && (template.independent_containers || template.containers.iter().any(|one| one.termination_log.is_some()))
    };
    InstanceReport {
        phase,
        health: pod.health(),
        message: failure
            .map(|failure| failure.message.clone())
            .or_else(barred)
            .or_else(|| stray().map(|stray| format!("waits for the stray {}, see: roost cluster strays", stray.name)))
            .or_else(|| message(pod))
            .or_else(|| database().map(|name| format!("waits for the primary of {name}")))
            .or_else(|| restart_limit_message(state, id, pod, phase))
            .or_else(rolling_restart),
        // An older agent stored the lines of a failure in full.
        last_lines: failure.map(|failure| excerpt(&failure.last_lines)).unwrap_or_else(|| last_lines(pod)),
        pid: status.and_then(|status| status.pid),
        apparmor: status.filter(|status| status.pid.is_some()).and_then(|status| status.apparmor.clone()),
        started: status.and_then(|status| status.started),
        exit_code: failure.and_then(|failure| failure.exit_code).or_else(|| status.and_then(|status| status.exit_code)),
        restarts: own_restarts.fold(pod.record.starts.saturating_sub(1), u32::saturating_add),
        asked: pod.record.asked,
        starved: if pod.is_up() { pod.oom_kills } else { u64::from(status.is_some_and(|status| status.oom_killed)) },
        limits: pod.record.limits.clone().filter(|_| pod.is_up()).unwrap_or_default(),
        checks: state.service_checks.reports(id),
        started_with: had.map(|(told, had)| projected::restart_versions(told.template, had)).unwrap_or_default(),
        undelivered: pod.is_up() && pod.has_failed(&Step::Deliver),
        awaits_bundle: !pod.is_up() && pod.awaits_bundle(),
        last_crash: pod.record.last_crash.clone(),
        previous_start: pod.record.previous_start,
        was_killed: pod.was_killed(),
        containers: status
            .filter(|_| state.desired(id).is_some_and(|told| lists_containers(told.template)))
            .map(|status| containers::reports(&pod.record, &pod.checks, status))
            .unwrap_or_default(),
    }
}

/// Returns an explanation if a failed pod is not restarted because it has reached its restart limit.
fn restart_limit_message(state: &State, id: InstanceId, pod: &Pod, phase: Phase) -> Option<String> {
    let failed = phase == Phase::Exited && pod.status.as_ref()?.exit_code? != 0 && !pod.record.halted;
    let spent = failed && steps::is_restart_limit_reached(state.desired(id)?.template, &pod.record);
    spent.then(|| format!("restarted {} times, which is its limit", pod.record.restarts()))
}

/// Returns the pod's most relevant current error, which comes from an operation of the agent, a health check or the program's
/// exit. If a container is waiting to start, a health check's error is prefixed with that container.
fn message(pod: &Pod) -> Option<String> {
    let waiting = || pod.waiting_containers().map(|(name, after)| after.reason(&format!("container {name}"))).next();
    let check = || pod.checks.iter().find(|c| c.state != Health::Healthy && c.error.is_some()).and_then(Tracker::failure_message);
    let end = || pod.status.as_ref().and_then(|status| status.message.clone());
    let down = || pod.restarts.problem(pod.status.as_ref()?);
    pod.message.clone().or_else(|| if pod.is_up() { join(waiting(), down().or_else(check)) } else { end() })
}

fn join(first: Option<String>, then: Option<String>) -> Option<String> {
    match (first, then) {
        (Some(first), Some(then)) => Some(format!("{first}: {then}")),
        (first, then) => first.or(then),
    }
}

/// Returns the last lines of output of a container that exited with an error or whose checks are failing.
fn last_lines(pod: &Pod) -> Vec<String> {
    if !pod.is_up() || pod.status.as_ref().is_some_and(|status| containers::down_containers(status).next().is_some()) {
        return pod.exit_lines.clone();
    }
    let failing = pod.checks.iter().find(|check| check.state != Health::Healthy);
    failing.map(|check| check.lines.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::ledger::{Failure, PodRecord},
        health::Role,
        testing,
    };
    use driver::runtime::{PodState, PodStatus};
    use model::{
        plan::Wanted,
        spec::{ContainerKind, HealthCheck, Probe},
    };
    use std::{collections::BTreeMap, sync::Arc, time::Duration};

    fn state(wanted: Wanted, run: Option<PodState>) -> State {
        let mut assignment = testing::assignment(9);
        assignment.pods.insert(InstanceId(7), model::assignment::PodAssignment { wanted, ..testing::pod("web/3", 5) });
        let mut pod = Pod::new(PodRecord { starts: 3, ..PodRecord::new("web/3".to_owned(), ContainerKind::App) });
        pod.status = run.map(|state| PodStatus {
            id: InstanceId(7),
            state,
            turns: BTreeMap::new(),
            pid: (state == PodState::Running).then_some(41),
            apparmor: None,
            started: None,
            exit_code: (state == PodState::Stopped).then_some(137),
            oom_killed: state == PodState::Stopped,
            message: (state == PodState::Stopped).then(|| "killed for lack of memory".to_owned()),
        });
        let mut state = State { assignment: Some(Arc::new(assignment)), ..State::default() };
        state.pods.insert(InstanceId(7), pod);
        state
    }

    fn instance_report(state: &State) -> Option<InstanceReport> {
        entry(state, InstanceId(7), base::env::timer())
    }

    #[tokio::test]
    async fn a_kill_for_lack_of_memory_is_reported_after_the_run() {
        assert_eq!(instance_report(&state(Wanted::Run, Some(PodState::Stopped))).unwrap().starved, 1);
    }

    #[tokio::test]
    async fn the_kill_of_a_system_is_reported_until_its_next_run_ends() {
        let was_killed = |kind, exit_code: Option<i32>, earlier: bool| {
            let mut state = state(Wanted::Run, Some(if exit_code.is_some() { PodState::Stopped } else { PodState::Running }));
            let pod = state.pods.get_mut(&InstanceId(7)).unwrap();
            (pod.record.kind, pod.record.was_killed) = (kind, earlier);
            let status = pod.status.as_mut().unwrap();
            (status.exit_code, status.oom_killed) = (exit_code, false);
            instance_report(&state).unwrap().was_killed
        };
        assert!(was_killed(ContainerKind::System, Some(137), false) && was_killed(ContainerKind::System, None, true));
        assert!(!was_killed(ContainerKind::System, Some(0), true) && !was_killed(ContainerKind::App, Some(137), false));
    }

    #[tokio::test]
    async fn a_running_pod_is_examined_again_only_after_it_has_changed() {
        let (mut state, id) = (state(Wanted::Run, Some(PodState::Running)), InstanceId(7));
        let kills = |state: &mut State| {
            let report = report(&testing::name("s1"), state, base::env::timer());
            assert_eq!(state.pods.unsettled_ids(), []);
            report.instances.get(&id).map(|one| one.starved)
        };
        let pod = state.pods.get_mut(&id).unwrap();
        (pod.linked, pod.netns) = (true, Some("netns".into()));
        assert_eq!([kills(&mut state), kills(&mut state)], [Some(0); 2]);
        state.pods.get_mut(&id).unwrap().oom_kills = 2;
        assert_eq!(kills(&mut state), Some(2));
        state.pods.remove(&id);
        assert_eq!(kills(&mut state), None);
    }

    #[tokio::test]
    async fn a_running_pod_without_checks_is_healthy_and_counts_starts_after_the_first() {
        let one = instance_report(&state(Wanted::Run, Some(PodState::Running))).unwrap();
        assert_eq!((one.phase, one.health, one.pid, one.restarts), (Phase::Running, Health::Healthy, Some(41), 2));
        assert!(one.is_ready());
    }

    #[tokio::test]
    async fn an_ended_pod_says_how_it_ended() {
        let one = instance_report(&state(Wanted::Run, Some(PodState::Stopped))).unwrap();
        assert_eq!((one.phase, one.exit_code), (Phase::Exited, Some(137)));
        assert_eq!(one.message.as_deref(), Some("killed for lack of memory"));
    }

    #[tokio::test]
    async fn a_pod_that_fails_while_starting_is_stopping_until_the_start_returns() {
        let mut state = state(Wanted::Run, Some(PodState::Stopped));
        let pod = state.pods.get_mut(&InstanceId(7)).unwrap();
        pod.acting = true;
        pod.record.failed = Some(Failure { message: "filled the disk".to_owned(), last_lines: Vec::new(), exit_code: None });
        assert_eq!(instance_report(&state).unwrap().phase, Phase::Stopping);
        state.pods.get_mut(&InstanceId(7)).unwrap().acting = false;
        let failed = instance_report(&state).unwrap();
        assert_eq!((failed.phase, failed.message.as_deref()), (Phase::Failed, Some("filled the disk")));
    }

    #[tokio::test]
    async fn a_failing_check_reports_its_error_and_the_last_log_lines() {
        let mut state = state(Wanted::Run, Some(PodState::Running));
        let mut check = Tracker::new(testing::name("main"), Role::Health, HealthCheck::new(Probe::Tcp(80)), false);
        check.record(Err("tcp 10.0.1.7:80: refused".to_owned()), Duration::ZERO);
        check.lines = vec!["cannot bind".to_owned()];
        state.pods.get_mut(&InstanceId(7)).unwrap().checks = vec![check];
        let failing = instance_report(&state).unwrap();
        assert_eq!(
            (failing.message.as_deref(), failing.last_lines),
            (Some("tcp 10.0.1.7:80: refused"), vec!["cannot bind".to_owned()])
        );
        state.pods.get_mut(&InstanceId(7)).unwrap().checks[0].record(Ok(()), Duration::ZERO);
        let healthy = instance_report(&state).unwrap();
        assert_eq!((healthy.message, healthy.last_lines), (None, Vec::new()));
    }

    #[tokio::test]
    async fn a_pod_being_removed_is_reported_and_a_removed_one_is_not() {
        assert_eq!(instance_report(&state(Wanted::Stop, Some(PodState::Stopped))).unwrap().phase, Phase::Stopping);
        assert_eq!(instance_report(&state(Wanted::Stop, None)), None);
        assert_eq!(instance_report(&state(Wanted::Run, None)).unwrap().phase, Phase::Pending);
    }
}
