//! Tables of the verdict that each goal gives in each state.

use super::{DbContainer, Goal, KEPT, Needed, RestartCounts, Verdict, verdict};
use crate::{
    Error, Name, Span,
    cluster::server::Liveness,
    report::{Health, Phase},
    resource::ResourceContainer,
    spec::{Condition, StartDependency},
    stack::{PowerAction, StackStartRules},
    view::{
        ContainerView,
        InstanceState::{self, BackOff, Exited, Failed, Frozen, Pulling, Running, Unhealthy, Unknown},
        JobChange, JobView,
    },
};
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Returns the kinds of the verdicts on several goals, separated by spaces.
fn kinds(goals: &[Goal<'_>]) -> String {
    let kind = |goal: &Goal<'_>| match verdict(*goal) {
        Verdict::Ready(_) => "ready",
        Verdict::Warning(_) => "warning",
        Verdict::Pending(_) => "pending",
        Verdict::Tolerated { .. } => "tolerated",
        Verdict::Blocked(_) => "blocked",
        Verdict::Failed(_) => "failed",
    };
    goals.iter().map(kind).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn error_of(goal: Goal<'_>) -> Error {
    match verdict(goal) {
        Verdict::Failed(error) => error,
        other => panic!("expected a failure, got {other:?}"),
    }
}

/// Returns an instance in this state. A program that has ended has the exit code 1.
fn instance(state: InstanceState) -> ContainerView {
    let (phase, health, exit_code) = match state {
        Running | Unknown => (Phase::Running, Some(Health::Healthy), None),
        Unhealthy => (Phase::Running, Some(Health::Unhealthy), None),
        BackOff => (Phase::BackOff, None, Some(1)),
        Exited => (Phase::Exited, None, Some(1)),
        Failed => (Phase::Failed, None, None),
        Frozen => (Phase::Frozen, None, None),
        _ => (Phase::Pulling, None, None),
    };
    let view = json!({
        "name": "web/1", "job": "web", "slot": 1, "kind": "app", "image": "web", "state": "running", "server": "s1",
        "wanted": "run", "revision": 1, "restarts": 0, "publish": [], "labels": {},
    });
    let view: ContainerView = crate::json::from_value(view).unwrap();
    ContainerView { state, phase: Some(phase), health, exit_code, recovering: state == BackOff, ..view }
}

/// Returns the first revision of a job with one instance in this state, which has two minutes to become healthy.
fn job(state: InstanceState, persistent: bool) -> JobView {
    let view = json!({
        "name": "web", "count": 1, "revision": 1, "history": [], "created": 0,
        "template": {"containers": [{"name": "main", "image": {"name": "web", "digest": ""}}]},
        "healthy": 0, "running": 0, "instances": [], "waiting": [], "deleting": false,
    });
    let mut job: JobView = crate::json::from_value(view).unwrap();
    let template = Arc::make_mut(&mut job.spec.template);
    (template.persistent, template.healthy_deadline) = (persistent, Span::seconds(120));
    job.instances.push(instance(state));
    job
}

fn summary(container: &str, state: InstanceState) -> ResourceContainer {
    ResourceContainer {
        name: name(container),
        server: Some(name("s1")),
        address: None,
        state,
        diagnosis: None,
        serves: state == Running,
        message: None,
    }
}

#[test]
fn a_container_is_healthy_running_or_started() {
    for (state, expected) in [
        (Running, "ready ready ready"),
        (Pulling, "pending pending pending"),
        (Unhealthy, "failed ready ready"),
        (BackOff, "failed failed ready"),
        (Exited, "failed failed ready"),
        (Failed, "failed failed failed"),
        (Unknown, "blocked blocked blocked"),
    ] {
        let view = instance(state);
        assert_eq!(kinds(&[Goal::Healthy(&view), Goal::Running(&view), Goal::Started(&view)]), expected, "{state}");
    }
}

#[test]
fn the_goal_decides_which_failures_of_a_job_end_the_wait() {
    let (failures, restarts) = (BTreeMap::new(), RestartCounts::default());
    for (state, persistent, expected) in [
        (Running, false, "ready ready ready ready"),
        (Running, true, "ready ready ready ready"),
        (Pulling, false, "pending pending pending pending"),
        (Pulling, true, "pending pending pending pending"),
        (Unhealthy, false, "pending failed pending failed"),
        (Unhealthy, true, "pending failed warning failed"),
        (BackOff, false, "pending pending pending failed"),
        (BackOff, true, "pending failed warning failed"),
        (Exited, true, "failed failed warning failed"),
        (Failed, false, "failed failed failed failed"),
        (Failed, true, "failed failed failed failed"),
        (Unknown, false, "pending pending pending pending"),
    ] {
        let view = job(state, persistent);
        let goals = [
            Goal::Job(&view, JobChange::Count),
            Goal::StackJob(&view, JobChange::Count),
            Goal::Power { job: &view, action: PowerAction::Start, failures: &failures },
            Goal::Recovered(&view, &restarts),
        ];
        assert_eq!(kinds(&goals), expected, "{state}, persistent: {persistent}");
    }
}

#[test]
fn a_first_start_gets_time_to_recover() {
    let usual = StackStartRules::default();
    let (allow_exits, fail_fast) = (StackStartRules { allow_exits: true, ..usual }, StackStartRules { fail_fast: true, ..usual });
    for (state, rules, expected) in [
        (Running, usual, "ready"),
        (Pulling, usual, "pending"),
        (BackOff, usual, "60 s"),
        (BackOff, fail_fast, "60 s"),
        (BackOff, allow_exits, "ready"),
        (Unhealthy, usual, "120 s"),
        (Unhealthy, fail_fast, "0 s"),
        (Exited, usual, "failed"),
        (Exited, allow_exits, "ready"),
        (Failed, allow_exits, "failed"),
    ] {
        let view = job(state, true);
        let goal = Goal::FirstStart(&view, JobChange::Count, rules);
        let found = match verdict(goal) {
            Verdict::Tolerated { grace, .. } => format!("{} s", grace.as_secs()),
            _ => kinds(&[goal]),
        };
        assert_eq!(found, expected, "{state}, {rules:?}");
    }
}

#[test]
fn a_back_off_without_a_crash_does_not_fail_a_stack() {
    let mut view = job(BackOff, true);
    view.instances[0].recovering = false;
    assert_eq!(kinds(&[Goal::StackJob(&view, JobChange::Count)]), "pending");
}

#[test]
fn only_a_stack_fails_before_the_rollback_has_ended() {
    let mut view = job(Running, false);
    let rollout = json!({"from": 1, "to": 2, "state": "rolling_back", "started": 0, "last_batch": 0});
    view.spec.revision = 2;
    view.rollout = Some(crate::json::from_value(rollout).unwrap());
    assert_eq!(kinds(&[Goal::Job(&view, JobChange::Revision), Goal::StackJob(&view, JobChange::Count)]), "pending pending");
    assert_eq!(
        error_of(Goal::StackJob(&view, JobChange::Revision)).message,
        "job web failed: its new instances were not healthy"
    );
}

#[test]
fn a_job_follows_stop_freeze_and_thaw() {
    let failures = BTreeMap::new();
    for (state, stopped, expected) in [
        (Running, false, "ready pending ready"),
        (Running, true, "pending pending ready"),
        (Frozen, false, "ready ready pending"),
        (Exited, true, "ready ready ready"),
    ] {
        let mut view = job(state, true);
        view.spec.stopped = stopped;
        let actions = [PowerAction::Stop, PowerAction::Freeze, PowerAction::Thaw];
        let goals = actions.map(|action| Goal::Power { job: &view, action, failures: &failures });
        assert_eq!(kinds(&goals), expected, "{state}, stopped: {stopped}");
    }
}

#[test]
fn a_start_fails_with_a_job_whose_health_it_needs() {
    let failures = BTreeMap::from([(name("db"), Error::failed("db/1 ended"))]);
    for (is, expected) in [(Condition::Healthy, "failed"), (Condition::Completed, "pending")] {
        let mut view = job(Pulling, true);
        Arc::make_mut(&mut view.spec.template).after.push(StartDependency { name: name("db"), is });
        view.waiting = crate::json::from_value(json!([{"slot": 1, "reasons": ["db is not ready"], "after": "db"}])).unwrap();
        assert_eq!(kinds(&[Goal::Power { job: &view, action: PowerAction::Start, failures: &failures }]), expected);
    }
}

#[test]
fn a_recovering_instance_must_not_crash_again() {
    let (mut view, mut restarts) = (job(Running, true), RestartCounts::default());
    (view.recovering, view.instances[0].recovering, view.instances[0].restarts) = (true, true, 3);
    restarts.record(&view);
    assert_eq!(kinds(&[Goal::Recovered(&view, &restarts)]), "pending");
    view.instances[0].restarts = 4;
    restarts.record(&view);
    assert_eq!(error_of(Goal::Recovered(&view, &restarts)).message, "web/1 keeps crashing");
}

#[test]
fn the_goal_decides_which_containers_of_a_service_count() {
    for (states, expected) in [
        ([Running, Running], "ready ready ready ready"),
        ([Running, Pulling], "pending pending pending pending"),
        ([Running, BackOff], "failed failed failed pending"),
        ([Pulling, Unhealthy], "pending pending failed pending"),
        ([Pulling, Failed], "pending pending failed failed"),
        ([Unknown, Running], "blocked ready ready pending"),
        ([Unknown, Unknown], "blocked blocked failed pending"),
    ] {
        let all = [summary("lb-s1", states[0]), summary("lb-s2", states[1])];
        let goals = [Goal::Service(&all), Goal::Proxy(&all), Goal::MovedProxy(&all), Goal::StackService(&all)];
        assert_eq!(kinds(&goals), expected, "{states:?}");
    }
}

#[test]
fn a_failed_move_does_not_point_to_a_log() {
    let all = [ResourceContainer { message: Some("port 80 is taken".to_owned()), ..summary("lb", Failed) }];
    let error = Error::not_placed("lb does not start: port 80 is taken");
    assert_eq!(error_of(Goal::MovedProxy(&all)), error);
    assert_eq!(error_of(Goal::Proxy(&all)), error.hint("see: roost logs lb"));
}

fn db_container(container: &str, state: InstanceState, liveness: Option<Liveness>) -> DbContainer {
    let summary = ResourceContainer { message: Some("no room".to_owned()), ..summary(container, state) };
    DbContainer { summary, liveness, has_undelivered_files: false }
}

#[test]
fn a_database_waits_for_the_containers_that_a_change_needs() {
    let (primary, alive) = (name("db"), Some(Liveness::Alive));
    let own = |state, liveness| db_container("db", state, liveness);
    let replica = |state, liveness| db_container("db-replica", state, liveness);
    let stale = DbContainer { has_undelivered_files: true, ..replica(Running, alive) };
    let rows = [
        (vec![own(Running, alive)], "ready ready ready"),
        (vec![replica(Running, alive)], "pending pending pending"),
        (vec![own(Pulling, None)], "blocked pending pending"),
        (vec![own(Running, Some(Liveness::Unknown))], "pending pending pending"),
        (vec![own(Running, Some(Liveness::AgentAway))], "blocked blocked blocked"),
        (vec![own(BackOff, alive)], "failed failed failed"),
        (vec![own(Running, alive), replica(Pulling, alive)], "ready ready pending"),
        (vec![own(Running, alive), replica(Unknown, Some(Liveness::Lost))], "ready ready blocked"),
        (vec![own(Running, alive), stale], "blocked blocked blocked"),
    ];
    for (row, (containers, expected)) in rows.iter().enumerate() {
        let needs = [Needed::Access, Needed::Primary, Needed::All];
        let goals = needs.map(|needed| Goal::Database { primary: &primary, containers, needed });
        assert_eq!(kinds(&goals), *expected, "row {row}");
    }
}

#[test]
fn only_a_change_of_access_is_kept_when_a_database_is_down() {
    let (primary, all) = (name("db"), [db_container("db", BackOff, Some(Liveness::Alive))]);
    let error = |needed| error_of(Goal::Database { primary: &primary, containers: &all, needed });
    assert_eq!(error(Needed::Access), Error::failed("db: no room").detail(KEPT).hint("see: roost why db"));
    assert_eq!(error(Needed::Primary), Error::not_placed("db does not start: no room").hint("see: roost logs db"));
}
