//! Tests the engine through its public interface: an assignment goes in, and the fakes' state and the report are checked. Time is
//! paused, and advances when all tasks are idle.

use super::*;
use crate::testing::{
    self,
    test_bed::{Agent, POD_ID, TestBed, assignment_with, config},
};
use driver::{DriverError, Images};
use model::{
    assignment::{NameTable, PodAssignment, ProjectedContent, ProjectedText},
    image::ImageConfig,
    plan::Wanted,
    primitives::quantity::{Span, Timestamp},
    report::{Health, InstanceReport, Phase},
    spec::{
        Condition, ContainerTemplate, HealthCheck, Limits, OnChange, PodTemplate, Power, Probe, Probes, ProjectedFile, Restart,
        Source, StartDependency,
    },
    stream::LogLine,
};
use std::{sync::atomic::AtomicU32, time::Duration};

fn edit_template(assignment: &mut Assignment, change: impl FnOnce(&mut PodTemplate)) {
    let template = assignment.templates.get_mut("t1").unwrap();
    change(Arc::make_mut(template));
}

fn restart(restart: Restart) -> impl FnOnce(&mut Assignment) {
    move |assignment| edit_template(assignment, |template| template.containers[0].restart = restart)
}

fn wanted(wanted: Wanted) -> impl FnOnce(&mut Assignment) {
    move |assignment| assignment.pods.get_mut(&POD_ID).unwrap().wanted = wanted
}

#[tokio::test(start_paused = true)]
async fn an_assigned_pod_runs_and_an_unassigned_one_leaves_nothing() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let report = agent.wait_for_phase(POD_ID, Phase::Running).await;
    assert_eq!((report.health, report.pid, report.restarts), (Health::Healthy, bed.runtime.pid(POD_ID), 0));
    assert_eq!(agent.engine.report().generation, 1);
    let (run, _) = bed.runtime.pods().remove(&POD_ID).unwrap();
    assert_eq!((run.hostname.as_str(), run.containers[0].argv.clone()), ("c1", vec!["serve".to_owned()]));
    assert_eq!(bed.network.links()[&POD_ID].address.octets(), [10, 70, 1, 5]);
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
    assert!(bed.runtime.pods().is_empty() && bed.network.links().is_empty());
    assert!(agent.engine.0.ledger.records().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_dataplane_and_the_names_follow_and_unchanged_ones_are_left_alone() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    let table = |host| {
        Arc::new(NameTable {
            names: model::OrdMap::unit("web".to_owned(), vec![[10, 70, 1, host].into()]),
            ..NameTable::default()
        })
    };
    agent.assign(1, |assignment| assignment.names = table(5)).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    agent.assign(2, |assignment| assignment.names = table(5)).await;
    agent.assign(3, |assignment| (assignment.names, assignment.network.peers) = (table(6), vec![testing::peer(2)].into())).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(*bed.names.lock().unwrap(), [table(5), table(6)]);
    assert_eq!(bed.network.faults.count("ensure"), bed.network.faults.count("ensure_pod") + 2);
    assert!(bed.network.dataplane().unwrap().overlay.is_some());
    tokio::time::sleep(Duration::from_secs(31)).await;
    assert!(bed.network.faults.count("ensure") > 3, "it is verified now and then");
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_comes_from_elsewhere_as_soon_as_it_is_there() {
    let bed = TestBed::new();
    bed.images.prune(&[]).unwrap().discard().unwrap();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let report = agent.wait_until(POD_ID, "a message", |report| report.message.is_some()).await;
    assert_eq!(report.phase, Phase::Pulling);
    assert!(report.message.unwrap().contains("is not on this server"));
    bed.peer_images.add(testing::DIGEST, config());
    let report = agent.wait_for_phase(POD_ID, Phase::Running).await;
    assert_eq!((report.message, agent.engine.report().images), (None, vec![testing::DIGEST.to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn each_failed_driver_call_is_retried_and_reported() {
    for verb in ["ensure", "ensure_pod", "runtime"] {
        let bed = TestBed::new();
        let error = DriverError::retryable("the kernel is busy");
        match verb {
            "runtime" => bed.runtime.faults.fail("ensure", 2, error),
            verb => bed.network.faults.fail(verb, 2, error),
        }
        let agent = bed.agent().await;
        agent.assign(1, |_| ()).await;
        let said =
            |report: &Report| report.instances[&POD_ID].message.iter().chain(&report.problems).any(|line| line.contains("busy"));
        let mut wakes = agent.engine.reports();
        while !said(&agent.engine.report()) {
            tokio::time::timeout(Duration::from_secs(60), wakes.changed()).await.expect(verb).unwrap();
        }
        let report = agent.wait_for_phase(POD_ID, Phase::Running).await;
        assert_eq!((report.message, agent.engine.report().problems), (None, Vec::new()), "{verb}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_failed_removal_call_is_retried() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    for (faults, verb) in [(&bed.runtime.faults, "stop"), (&bed.runtime.faults, "remove"), (&bed.network.faults, "remove_pod")] {
        faults.fail(verb, 2, DriverError::fatal("no"));
    }
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
    let counts = [bed.runtime.faults.count("stop"), bed.runtime.faults.count("remove"), bed.network.faults.count("remove_pod")];
    assert_eq!(counts, [3, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_fatal_start_error_is_reported_until_a_restart_is_requested() {
    let bed = TestBed::new();
    bed.runtime.faults.fail("ensure", 1, DriverError::fatal("no such user: www"));
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let report = agent.wait_for_phase(POD_ID, Phase::Failed).await;
    assert_eq!(report.message.as_deref(), Some("no such user: www"));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(bed.runtime.faults.count("ensure"), 1);
    agent.assign(2, |assignment| assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_failed_start_left_half_made_is_removed() {
    let bed = TestBed::new();
    bed.runtime.faults.fail("ensure", 1, DriverError::fatal("no such user: www"));
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Failed).await;
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
    assert_eq!((bed.runtime.faults.count("remove"), bed.network.links().len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_image_without_a_command_fails_with_a_clear_message() {
    let bed = TestBed::new();
    bed.images.add(testing::DIGEST, ImageConfig::default());
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let report = agent.wait_for_phase(POD_ID, Phase::Failed).await;
    assert!(report.message.unwrap().contains("neither entrypoint nor command"));
}

#[tokio::test(start_paused = true)]
async fn a_kind_of_container_that_cannot_run_here_says_why() {
    let bed = TestBed::new();
    bed.runtime.set_unavailable(Some("this kernel has no overlay"));
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let report = agent.wait_for_phase(POD_ID, Phase::Failed).await;
    assert_eq!(report.message.as_deref(), Some("application containers cannot run on this server: this kernel has no overlay"));
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
}

#[tokio::test(start_paused = true)]
async fn a_program_that_ends_stays_ended_without_a_restart_policy() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    bed.runtime.simulate_exit(POD_ID, Some(3));
    assert_eq!(agent.wait_for_phase(POD_ID, Phase::Exited).await.exit_code, Some(3));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!((agent.instance(POD_ID).unwrap().phase, bed.runtime.faults.count("ensure")), (Phase::Exited, 1));
}

#[tokio::test(start_paused = true)]
async fn the_pause_before_a_restart_doubles_and_is_short_again_after_a_steady_run() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, restart(Restart::Always)).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    let mut pauses = Vec::new();
    for _ in 0..4 {
        pauses.push(measure_restart_delay(&bed, &agent).await);
    }
    tokio::time::sleep(Duration::from_secs(11)).await;
    pauses.push(measure_restart_delay(&bed, &agent).await);
    let rounded: Vec<_> = pauses.iter().map(|pause| pause.as_millis() / 100 * 100).collect();
    assert_eq!(rounded, [100, 200, 400, 800, 100], "{pauses:?}");
    assert_eq!(agent.instance(POD_ID).unwrap().restarts, 5);
}

/// Simulates the program exiting, and returns how long it takes to be restarted.
async fn measure_restart_delay(bed: &TestBed, agent: &Agent) -> Duration {
    let pid = bed.runtime.pid(POD_ID);
    bed.runtime.simulate_exit(POD_ID, Some(0));
    agent.wait_for_phase(POD_ID, Phase::BackOff).await;
    let began = base::env::timer();
    agent.wait_until(POD_ID, "running again", |report| report.phase == Phase::Running && report.pid != pid).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_jobs_instance_that_never_lasts_fails_with_its_last_lines() {
    let bed = TestBed::new();
    bed.runtime.set_immediate_exit(Some(1));
    for n in 1..=12 {
        bed.inspect
            .log(POD_ID, "main", &LogLine { at: Timestamp(n), stderr: true, message: format!("line {n}"), partial: false })
            .unwrap();
    }
    let agent = bed.agent().await;
    let job = |assignment: &mut Assignment| {
        assignment.pods.get_mut(&POD_ID).unwrap().display = "web/1".to_owned();
        restart(Restart::Always)(assignment);
    };
    agent.assign(1, job).await;
    let report = agent.wait_for_phase(POD_ID, Phase::Failed).await;
    assert_eq!(bed.runtime.faults.count("ensure"), 3);
    assert!(report.message.unwrap().starts_with("given up after 3 starts in a row"));
    assert_eq!((report.last_lines.len(), report.last_lines[9].as_str()), (10, "line 12"));
}

#[tokio::test(start_paused = true)]
async fn power_off_freeze_and_restart() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    let power = |power| move |assignment: &mut Assignment| assignment.pods.get_mut(&POD_ID).unwrap().power = power;
    agent.assign(1, |_| ()).await;
    let first = agent.wait_for_phase(POD_ID, Phase::Running).await.pid;
    agent.assign(2, power(Power::Frozen)).await;
    assert_eq!(agent.wait_for_phase(POD_ID, Phase::Frozen).await.pid, first);
    agent.assign(3, power(Power::Off)).await;
    agent.wait_for_phase(POD_ID, Phase::Exited).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!((bed.runtime.pods().len(), bed.runtime.pid(POD_ID)), (1, None), "files are kept");
    agent.assign(4, power(Power::On)).await;
    let second = agent.wait_for_phase(POD_ID, Phase::Running).await.pid;
    agent.assign(5, |assignment| assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1).await;
    agent.wait_until(POD_ID, "another pid", |report| report.phase == Phase::Running && report.pid != second).await;
    agent.assign(6, |assignment| assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(bed.runtime.faults.count("ensure"), 3, "asked for once, done once");
}

#[tokio::test(start_paused = true)]
async fn a_drained_pod_stops_after_its_connections_and_is_kept_until_unassigned() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    bed.network.set_connections(POD_ID, 2);
    let began = base::env::timer();
    agent.assign(2, wanted(Wanted::Drain)).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(agent.instance(POD_ID).unwrap().phase, Phase::Running);
    bed.network.set_connections(POD_ID, 0);
    agent.wait_for_phase(POD_ID, Phase::Exited).await;
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(3_300) && took < Duration::from_millis(3_700), "{took:?}");
    agent.assign(3, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_takes_at_least_its_minimum_and_at_most_its_time_out() {
    for (connections, least, most) in [(0, 1_500, 1_700), (9, 2_000, 2_200)] {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        let short = |assignment: &mut Assignment| edit_template(assignment, |t| t.drain_timeout = Span::seconds(2));
        agent.assign(1, short).await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        bed.network.set_connections(POD_ID, connections);
        let began = base::env::timer();
        agent.assign(2, |assignment| (short(assignment), wanted(Wanted::Drain)(assignment)).1).await;
        agent.wait_for_phase(POD_ID, Phase::Exited).await;
        let took = began.elapsed().as_millis();
        assert!((least..most).contains(&took), "{connections} connections: {took} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn stop_removes_even_while_a_program_waits_for_its_restart() {
    let bed = TestBed::new();
    bed.runtime.set_immediate_exit(Some(1));
    let agent = bed.agent().await;
    agent.assign(1, restart(Restart::Always)).await;
    agent.wait_until(POD_ID, "a few restarts", |report| report.phase == Phase::BackOff && report.restarts >= 5).await;
    let began = base::env::timer();
    agent.assign(2, wanted(Wanted::Stop)).await;
    agent.wait_until_gone(POD_ID).await;
    assert!(began.elapsed() < Duration::from_millis(100));
    assert!(bed.runtime.pods().is_empty() && bed.network.links().is_empty());
}

fn add_health_check(assignment: &mut Assignment) {
    let check = HealthCheck { interval: Span::seconds(1), ..HealthCheck::new(Probe::Command(vec!["check".to_owned()])) };
    edit_template(assignment, |template| template.containers[0].health = Some(check));
}

#[tokio::test(start_paused = true)]
async fn health_follows_the_check() {
    let bed = TestBed::new();
    let code = Arc::new(AtomicU32::new(1));
    let answer = Arc::clone(&code);
    bed.runtime.set_script(Box::new(move |_, _| (answer.load(std::sync::atomic::Ordering::Relaxed) as i32, b"output".to_vec())));
    let set = |value| code.store(value, std::sync::atomic::Ordering::Relaxed);
    let agent = bed.agent().await;
    agent.assign(1, add_health_check).await;
    let report = agent.wait_until(POD_ID, "a failed check", |report| report.message.is_some()).await;
    assert_eq!((report.phase, report.health), (Phase::Running, Health::Starting));
    assert_eq!(report.message.as_deref(), Some("command check exited with code 1"));
    set(0);
    let began = base::env::timer();
    agent.wait_until(POD_ID, "healthy", |report| report.health == Health::Healthy && report.message.is_none()).await;
    assert!(began.elapsed() <= Duration::from_millis(100), "tries come fast while it starts: {:?}", began.elapsed());
    set(1);
    let began = base::env::timer();
    agent.wait_until(POD_ID, "unhealthy", |report| report.health == Health::Unhealthy).await;
    assert!((2_000..4_100).contains(&began.elapsed().as_millis()), "three tries a second apart: {:?}", began.elapsed());
    set(0);
    agent.wait_until(POD_ID, "healthy again", |report| report.health == Health::Healthy).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_post_start_hook_restarts_the_pod_and_the_grace_period_limits_the_pre_stop_hook() {
    use model::spec::{ContainerHook, ContainerHooks};
    let bed = TestBed::new();
    bed.runtime.set_script(Box::new(|_, _| (1, Vec::new())));
    let hooks = ContainerHooks {
        post_start: Some(ContainerHook::Command(vec!["register".to_owned()])),
        pre_stop: Some(ContainerHook::Sleep(Span::seconds(100_000))),
    };
    let agent = bed.agent().await;
    let began = base::env::timer();
    let edit = |template: &mut PodTemplate| (template.containers[0].hooks, template.stop_grace) = (hooks, Span::seconds(3));
    agent.assign(1, |assignment| edit_template(assignment, edit)).await;
    let waits = agent.wait_for_phase(POD_ID, Phase::BackOff).await;
    assert_eq!(waits.message.as_deref(), Some("post-start hook: command register exited with code 1"));
    assert!((3..100_000).contains(&began.elapsed().as_secs()));
}

/// Returns an edit that adds command probes to the container. From now on, commands exit with the value of `code`.
fn with_probes(bed: &TestBed, code: &Arc<AtomicU32>, probes: fn(HealthCheck) -> Probes) -> impl Fn(&mut Assignment) + use<> {
    let answer = Arc::clone(code);
    bed.runtime.set_script(Box::new(move |_, _| (answer.load(std::sync::atomic::Ordering::Relaxed) as i32, Vec::new())));
    move |assignment| {
        let check = HealthCheck { interval: Span::seconds(1), ..HealthCheck::new(Probe::Command(vec!["check".to_owned()])) };
        edit_template(assignment, |template| template.containers[0].probes = probes(check));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_liveness_probe_starts_it_again_in_place_whatever_its_policy() {
    let (bed, code) = (TestBed::new(), Arc::new(AtomicU32::new(0)));
    let live = with_probes(&bed, &code, |check| Probes { liveness: Some(check), ..Probes::default() });
    let agent = bed.agent().await;
    agent.assign(1, live).await;
    let first = agent.wait_until(POD_ID, "healthy", |report| report.health == Health::Healthy).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(agent.instance(POD_ID).unwrap().pid, first.pid, "a live container is not restarted");
    code.store(1, std::sync::atomic::Ordering::Relaxed);
    let again = agent.wait_until(POD_ID, "started again", |report| report.restarts == 1 && report.phase == Phase::Running).await;
    assert_ne!(again.pid, first.pid);
    assert_eq!(again.health, Health::Healthy);
    // Restarts continue indefinitely with a growing backoff, and the report gives the reason.
    let waits = agent.wait_until(POD_ID, "pauses", |report| report.phase == Phase::BackOff).await;
    assert_eq!(waits.message.as_deref(), Some("liveness probe: command check exited with code 1"));
    code.store(0, std::sync::atomic::Ordering::Relaxed);
    let last = agent.wait_until(POD_ID, "lives", |report| report.phase == Phase::Running).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(agent.instance(POD_ID).unwrap().pid, last.pid);
}

#[tokio::test(start_paused = true)]
async fn a_failed_readiness_probe_keeps_it_running_and_a_failed_startup_probe_restarts_it() {
    let (bed, code) = (TestBed::new(), Arc::new(AtomicU32::new(0)));
    let ready = with_probes(&bed, &code, |check| Probes { readiness: Some(check), ..Probes::default() });
    let agent = bed.agent().await;
    agent.assign(1, ready).await;
    let first = agent.wait_until(POD_ID, "ready", |report| report.health == Health::Healthy).await;
    code.store(1, std::sync::atomic::Ordering::Relaxed);
    let busy = agent.wait_until(POD_ID, "not ready", |report| report.health == Health::Unready).await;
    assert!(!busy.is_ready());
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(agent.instance(POD_ID).unwrap().pid, first.pid);
    let starts =
        with_probes(&bed, &code, |check| Probes { startup: Some(check.clone()), liveness: Some(check), ..Probes::default() });
    let two = InstanceId(2);
    agent
        .assign(2, |assignment| {
            starts(assignment);
            assignment.pods.insert(two, testing::pod("c2", 6));
        })
        .await;
    agent.wait_until(two, "started again", |report| report.restarts == 2).await;
    code.store(0, std::sync::atomic::Ordering::Relaxed);
    agent.wait_until(two, "started", |report| report.health == Health::Healthy).await;
}

#[tokio::test(start_paused = true)]
async fn a_container_starts_when_its_dependency_is_healthy_even_after_an_agent_restart() {
    use std::sync::atomic::Ordering::Relaxed;
    let (bed, code, early) = (TestBed::new(), Arc::new(AtomicU32::new(1)), Arc::new(AtomicU32::new(0)));
    let (answer, tried) = (Arc::clone(&code), Arc::clone(&early));
    bed.runtime.set_script(Box::new(move |_, request| {
        let code = answer.load(Relaxed);
        if request.container == Some(testing::name("main")) {
            tried.fetch_add(code, Relaxed);
        }
        (code as i32, Vec::new())
    }));
    let ordered = |assignment: &mut Assignment| {
        add_health_check(assignment);
        edit_template(assignment, |template| {
            let db = ContainerTemplate { health: template.containers[0].health.clone(), ..testing::container("db") };
            template.containers[0].after = vec![StartDependency { name: db.name.clone(), is: Condition::Healthy }];
            template.containers.push(db);
        });
    };
    let agent = bed.agent().await;
    agent.assign(1, ordered).await;
    let said = "container main comes after db, which is not healthy yet: command check exited with code 1";
    let waits = |report: &InstanceReport| report.message.as_deref() == Some(said) && report.health == Health::Starting;
    agent.wait_until(POD_ID, "it waits", waits).await;
    drop(agent);
    let agent = bed.agent().await;
    agent.wait_until(POD_ID, "it still waits", waits).await;
    assert_eq!((early.load(Relaxed), bed.runtime.faults.count("proceed")), (0, 0), "a container is not checked before it starts");
    code.store(0, Relaxed);
    agent.wait_until(POD_ID, "all are healthy", |report| report.health == Health::Healthy && report.message.is_none()).await;
    assert_eq!((bed.runtime.faults.count("ensure"), bed.runtime.faults.count("proceed")), (1, 1));
    // A restart follows the same start order.
    code.store(1, Relaxed);
    agent
        .assign(2, |assignment| {
            ordered(assignment);
            assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1;
        })
        .await;
    agent.wait_until(POD_ID, "it waits again", |report| waits(report) && report.restarts == 1).await;
    code.store(0, Relaxed);
    agent.wait_until(POD_ID, "all are healthy again", |report| report.health == Health::Healthy).await;
    assert_eq!(bed.runtime.faults.count("proceed"), 2);
}

#[tokio::test(start_paused = true)]
async fn the_restart_limit_survives_an_agent_restart() {
    let bed = TestBed::new();
    bed.runtime.set_immediate_exit(Some(1));
    let few = |assignment: &mut Assignment| {
        edit_template(assignment, |template| {
            (template.containers[0].restart, template.containers[0].restarts_max) = (Restart::OnFailure, Some(2));
        });
    };
    let agent = bed.agent().await;
    agent.assign(1, few).await;
    let last = agent.wait_until(POD_ID, "given up", |report| report.phase == Phase::Exited).await;
    assert_eq!((last.restarts, last.message.as_deref()), (2, Some("restarted 2 times, which is its limit")));
    while agent.engine.0.ledger.records().unwrap().get(&POD_ID).is_none_or(|record| record.starts != 3) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(agent);
    let next = bed.agent().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(bed.runtime.faults.count("ensure"), 3);
    // A restart requested by the user resets the restart count.
    next.assign(2, |assignment| {
        few(assignment);
        assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1;
    })
    .await;
    next.wait_until(POD_ID, "given up again", |report| report.phase == Phase::Exited && report.restarts == 5).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_agent_adopts_what_runs_keeps_its_health_and_restarts_nothing() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(7, add_health_check).await;
    let before = agent.wait_until(POD_ID, "healthy", |report| report.health == Health::Healthy).await;
    let saved = || agent.engine.0.ledger.records().unwrap().get(&POD_ID).is_some_and(|record| record.healthy && !record.starting);
    while !saved() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(agent);
    bed.runtime.set_script(Box::new(|_, _| (1, Vec::new())));
    let next = bed.agent().await;
    let report = next.engine.report();
    assert_eq!((report.generation, &report.instances[&POD_ID]), (7, &before), "the first report matches the previous agent's");
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!((bed.runtime.faults.count("ensure"), bed.runtime.faults.count("stop")), (1, 0));
    let refused = next.engine.assign(assignment_with(6, add_health_check)).await.unwrap_err();
    assert_eq!(refused, AssignmentRejected::Older { offered: 6, held: 7 });
    assert!(next.engine.report().problems[0].contains("generation 6 refused"));
    next.engine.assign(assignment_with(7, add_health_check)).await.unwrap();
    assert!(next.engine.report().problems.is_empty());
}

#[tokio::test]
async fn a_request_for_a_new_instance_waits_for_its_assignment() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let two = InstanceId(2);
    let tell = agent.assign(2, |assignment| {
        assignment.pods.insert(two, testing::pod("c2", 6));
    });
    let (known, ()) = tokio::join!(agent.engine.0.wait_for_instance(two, Duration::from_secs(60)), tell);
    assert!(known);
    assert!(!agent.engine.0.wait_for_instance(InstanceId(77), Duration::from_millis(10)).await);
}

#[tokio::test(start_paused = true)]
async fn what_happened_while_no_agent_was_there_is_found() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    let both = |assignment: &mut Assignment| {
        assignment.pods.insert(InstanceId(2), testing::pod("c2", 6));
    };
    agent.assign(1, both).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    agent.wait_for_phase(InstanceId(2), Phase::Running).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    drop(agent);
    bed.runtime.simulate_exit(POD_ID, Some(5));
    bed.runtime.simulate_exit(InstanceId(2), None);
    let next = bed.agent().await;
    let report = next.wait_for_phase(POD_ID, Phase::Exited).await;
    assert_eq!(report.exit_code, Some(5));
    // The second pod has no exit code, as after a machine crash, so it is restarted whatever its policy.
    next.wait_for_phase(InstanceId(2), Phase::Running).await;
    next.assign(2, |assignment| assignment.pods.clear()).await;
    next.wait_until_gone(POD_ID).await;
    next.wait_until_gone(InstanceId(2)).await;
    assert!(bed.runtime.pods().is_empty() && bed.network.links().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_agent_without_a_ledger_touches_nothing_before_its_first_assignment() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let pid = agent.wait_for_phase(POD_ID, Phase::Running).await.pid;
    drop(agent);
    // Retry the removal, because the dropped agent may still be writing to the directory.
    let ledger = bed.directory.path().join("ledger");
    let gone = (0..1_000).any(|_| std::fs::remove_dir_all(&ledger).is_ok() || !ledger.exists());
    assert!(gone, "the ledger cannot be removed");
    let next = bed.agent().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!((bed.runtime.pid(POD_ID), next.engine.report().generation), (pid, 0));
    next.assign(9, |assignment| assignment.pods.get_mut(&POD_ID).unwrap().restarts = 4).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(next.wait_for_phase(POD_ID, Phase::Running).await.pid, pid, "a lost record is no reason to restart");
}

#[tokio::test(start_paused = true)]
async fn the_first_observation_is_retried_until_it_succeeds() {
    let bed = TestBed::new();
    bed.runtime.faults.fail("observe", 3, DriverError::retryable("cgroups are not mounted"));
    let agent = bed.agent().await;
    assert_eq!(bed.runtime.faults.count("observe"), 4);
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
}

#[tokio::test(start_paused = true)]
async fn no_more_pods_are_started_at_once_than_allowed_and_all_are_in_the_end() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    let many = |assignment: &mut Assignment| {
        assignment.pods = (1..=50).map(|n| (InstanceId(n), testing::pod(&format!("web/{n}"), n as u8 + 1))).collect();
    };
    agent.assign(1, many).await;
    for n in 1..=50 {
        agent.wait_for_phase(InstanceId(n), Phase::Running).await;
    }
    assert_eq!(bed.runtime.faults.count("ensure"), 50);
    assert_eq!(agent.engine.0.pod_work.available_permits(), 4);
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    for n in 1..=50 {
        agent.wait_until_gone(InstanceId(n)).await;
    }
    assert!(bed.runtime.pods().is_empty() && bed.network.links().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_unassigned_while_starting_is_removed() {
    let bed = TestBed::new();
    bed.runtime.faults.delay("ensure", Duration::from_millis(200));
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    while bed.runtime.faults.count("ensure") == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    agent.assign(2, |assignment| assignment.pods.clear()).await;
    agent.wait_until_gone(POD_ID).await;
    assert!(bed.runtime.pods().is_empty());
    assert_eq!(bed.runtime.faults.count("stop"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_no_member_any_more_leaves_nothing() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(8, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    agent.engine.clear_assignment().await.unwrap();
    agent.wait_until_gone(POD_ID).await;
    assert!(bed.runtime.pods().is_empty());
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
}

#[tokio::test(start_paused = true)]
async fn limits_change_while_it_runs_and_the_report_says_which_hold() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    let first = agent.wait_for_phase(POD_ID, Phase::Running).await;
    assert_eq!(first.limits, [Limits::default()]);
    let other = Limits { pids: Some(7), ..Limits::default() };
    bed.runtime.faults.fail("limit", 1, DriverError::retryable("more than that is in use"));
    agent.assign(2, |assignment| edit_template(assignment, |template| template.containers[0].limits = other.clone())).await;
    agent.wait_until(POD_ID, "why not yet", |report| report.message.is_some()).await;
    let after = agent.wait_until(POD_ID, "other limits", |report| report.limits == [other.clone()]).await;
    assert_eq!((after.pid, after.message), (first.pid, None));
    assert_eq!(bed.runtime.pods()[&POD_ID].0.containers[0].limits, other);
    // Once the ledger records the applied limits, the next agent does not apply them again.
    let written = bed.directory.path().join("ledger/pods/1.json");
    let knows = || std::fs::read_to_string(&written).is_ok_and(|text| text.contains("\"pids\":7"));
    let pause = || std::thread::sleep(std::time::Duration::from_millis(1));
    assert!(
        (0..5_000).any(|_| knows() || {
            pause();
            false
        }),
        "the ledger never says which limits hold"
    );
    drop(agent);
    let agent = bed.agent().await;
    assert_eq!(agent.wait_for_phase(POD_ID, Phase::Running).await.limits, [other]);
    assert_eq!(bed.runtime.faults.count("limit"), 2);
}

#[tokio::test(start_paused = true)]
async fn limits_that_failed_halfway_and_were_taken_back_are_set_again() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    bed.runtime.faults.fail("limit", 1, DriverError::retryable("more than that is in use"));
    agent.assign(2, |assignment| edit_template(assignment, |template| template.containers[0].limits.pids = Some(7))).await;
    agent.wait_until(POD_ID, "why not yet", |report| report.message.is_some()).await;
    agent.assign(3, |_| ()).await;
    agent.wait_until(POD_ID, "the old limits", |report| report.limits == [Limits::default()] && report.message.is_none()).await;
    assert!(bed.runtime.faults.count("limit") >= 2);
}

#[tokio::test(start_paused = true)]
async fn after_a_reboot_pods_start_in_autostart_order() {
    let bed = TestBed::new();
    let rules = [(1, Some(9), 0), (2, Some(1), 5000), (3, Some(5), 1000), (4, None, 0)];
    let agent = bed.agent().await;
    let tell = |assignment: &mut Assignment| {
        for (id, order, delay) in rules {
            let mut template = testing::template();
            template.containers[0].system.autostart_order = order;
            template.containers[0].system.autostart_delay = Span(delay);
            assignment.templates.insert(format!("of {id}"), Arc::new(template));
            let pod = testing::pod(&format!("c{id}"), u8::try_from(id).unwrap());
            assignment.pods.insert(InstanceId(id), PodAssignment { template: format!("of {id}"), ..pod });
        }
    };
    agent.assign(1, tell).await;
    for (id, ..) in rules {
        agent.wait_for_phase(InstanceId(id), Phase::Running).await;
    }
    drop(agent);
    for (id, ..) in rules {
        bed.runtime.simulate_exit(InstanceId(id), None);
    }
    let begin = base::env::timer();
    let agent = bed.agent().await;
    let up = |id| {
        let agent = &agent;
        async move {
            agent.wait_for_phase(InstanceId(id), Phase::Running).await;
            begin.elapsed().as_millis()
        }
    };
    let (last, first, second, free) = tokio::join!(up(1), up(2), up(3), up(4));
    assert!(first < 1000 && free < 1000, "{first} {free}");
    assert!((5000..6000).contains(&second), "{second}");
    assert!((6000..7500).contains(&last), "{last}");
}

/// Blocks the next driver call of `verb`. The `first` assignment triggers that call, and `second` arrives while it is blocked.
async fn assign_during_call(bed: &TestBed, agent: &Agent, verb: &str, [first, second]: [Assignment; 2]) {
    let faults = &bed.runtime.faults;
    faults.delay(verb, Duration::from_secs(60));
    agent.engine.assign(first).await.unwrap();
    for _ in (0..30_000).take_while(|_| faults.count(verb) == 0) {
        std::thread::sleep(Duration::from_millis(1));
        tokio::task::yield_now().await;
    }
    assert_eq!(faults.count(verb), 1);
    agent.engine.assign(second).await.unwrap();
    faults.heal();
}

#[tokio::test(start_paused = true)]
async fn a_failed_notification_for_an_old_file_version_is_not_reported_for_the_new_one_as_root() {
    let version = |version| {
        assignment_with(version, |assignment| {
            let from = Source::Config(testing::name("app"));
            edit_template(assignment, |template| {
                template.containers[0].files = vec![ProjectedFile { path: "/a".to_owned(), from, mode: 0o444, uid: 0, gid: 0 }];
                template.containers[0].on_change = OnChange::Signal("HUP".to_owned());
            });
            assignment.given.insert("config/app".to_owned(), ProjectedContent { version, text: ProjectedText::Plain("".into()) });
        })
    };
    let bed = TestBed::new();
    let agent = bed.agent().await;
    agent.engine.assign(version(1)).await.unwrap();
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    bed.runtime.faults.fail("signal", 1, DriverError::retryable("not listening"));
    assign_during_call(&bed, &agent, "signal", [version(2), version(3)]).await;
    let mut wakes = agent.engine.reports();
    while agent.engine.report().applied != 3 {
        wakes.changed().await.unwrap();
    }
    assert!(!agent.instance(POD_ID).unwrap().undelivered);
    assert_eq!(bed.runtime.faults.count("signal"), 2);
}

#[tokio::test]
async fn a_restart_requested_during_a_fatally_failing_start_is_attempted() {
    let bed = TestBed::new();
    let agent = bed.agent().await;
    let again = assignment_with(2, |assignment| assignment.pods.get_mut(&POD_ID).unwrap().restarts = 1);
    bed.runtime.faults.fail("ensure", 1, DriverError::fatal("no such program"));
    assign_during_call(&bed, &agent, "ensure", [assignment_with(1, |_| ()), again]).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_when_a_power_cut_loses_the_assignment_that_created_it() {
    let bed = TestBed::new();
    let (agent, journal) = (bed.agent().await, bed.directory.path().join("ledger/assignment.journal"));
    let task = |assignment: &mut Assignment| assignment.pods.get_mut(&POD_ID).unwrap().once = true;
    agent.assign(1, |assignment| assignment.pods.clear()).await;
    let flushed = std::fs::read(&journal).unwrap();
    agent.assign(2, task).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    drop(agent);
    std::fs::write(&journal, flushed).unwrap();
    bed.runtime.simulate_exit(POD_ID, None);

    let agent = bed.agent().await;
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!((agent.engine.generation(), bed.runtime.pods().len()), (1, 1));
    agent.assign(2, task).await;
    agent.wait_for_phase(POD_ID, Phase::Exited).await;
    assert_eq!(bed.runtime.faults.count("ensure"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_removed_once_the_manager_has_confirmed_the_stored_assignment() {
    let bed = TestBed::new();
    let (agent, without) = (bed.agent().await, || assignment_with(2, |assignment| assignment.pods.clear()));
    agent.assign(1, |_| ()).await;
    agent.wait_for_phase(POD_ID, Phase::Running).await;
    agent.engine.0.ledger.write_assignment(&Arc::new(without())).unwrap();
    drop(agent);
    bed.runtime.simulate_exit(POD_ID, None);

    let agent = bed.agent().await;
    agent.engine.assign(without()).await.unwrap();
    agent.wait_until_gone(POD_ID).await;
    assert!(bed.runtime.pods().is_empty());
}
