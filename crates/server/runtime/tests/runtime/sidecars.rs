//! Tests sidecars, pods that wait for all their containers, and the refusal to run as root.

use crate::test_bed::{TestBed, until};
use driver::runtime::{ContainerRun, PodRun, StartState};
use model::{Span, spec::Restart};

fn task(bed: &TestBed, second: &str) -> PodRun {
    let mut pod = bed.pod("true");
    pod.containers.push(bed.container("second", second));
    pod.containers.iter_mut().for_each(|container| container.lifecycle.wait_for_all = true);
    pod
}

#[test]
fn a_sidecar_starts_first_and_is_stopped_after_all_others_have_completed() {
    let bed = &TestBed::app();
    let mut pod = task(bed, "sleep 0.3; echo done");
    let mut proxy = bed.container("proxy", "trap 'exit 7' TERM; echo up; while :; do sleep 0.1; done");
    proxy.lifecycle.sidecar = true;
    pod.containers.extend([proxy, ContainerRun { init_container: true, ..bed.container("init", "true") }]);
    assert!(!bed.rt().ensure(&pod).unwrap().has_started(&pod.containers[3].name));
    until("the sidecar runs", || bed.log(pod.id, "proxy") == ["up"]);
    bed.rt().mark_healthy(pod.id, &pod.containers[2].name).unwrap();
    bed.until_stopped(pod.id);
    let status = bed.status(pod.id);
    assert_eq!((status.exit_code, bed.log(pod.id, "second")), (Some(0), vec!["done".to_owned()]));
    assert!(matches!(status.turns[&pod.containers[2].name], StartState::Ended { exit_code: 7, .. }));
}

#[test]
fn any_failure_fails_a_pod_that_waits_for_all() {
    let bed = &TestBed::app();
    assert_eq!(bed.run(&task(bed, "sleep 0.3; exit 3")).0, Some(3));
}

#[test]
fn a_container_starts_although_the_previous_one_exits_meanwhile() {
    let bed = &TestBed::app();
    for millis in (0..40).step_by(2) {
        let mut pod = bed.pod(&format!("sleep 0.{millis:03}"));
        pod.containers.push(bed.container("second", "exit 3"));
        pod.containers.iter_mut().for_each(|container| container.lifecycle.wait_for_all = true);
        assert_eq!(bed.run(&pod).0, Some(3), "after {millis} ms");
    }
}

fn independent(bed: &TestBed, policy: Restart, [first, second]: [&str; 2]) -> PodRun {
    let mut pod = bed.pod(first);
    pod.containers.push(bed.container("second", second));
    pod.containers.iter_mut().for_each(|container| container.lifecycle.restart = Some(policy));
    pod
}

#[test]
fn a_pod_outlasts_all_its_containers_and_a_new_agent_restarts_one() {
    let mut bed = TestBed::app();
    let mut pod = independent(&bed, Restart::Always, ["true", "echo $COLOUR; exit 3"]);
    let (id, names) = (pod.id, [0, 1].map(|at| pod.containers[at].name.clone()));
    bed.rt().ensure(&pod).unwrap();
    until("both await their restart", || names.iter().all(|name| bed.status(id).awaits_restart(name)));
    bed.restart_agent();
    pod.containers[1].argv = vec!["/missing".to_owned()];
    assert!(bed.rt().restart_container(&pod, &names[1]).unwrap_err().message.contains("does not exist"));
    pod.containers[1] = ContainerRun { env: vec!["COLOUR=red".to_owned()], ..bed.container("second", "echo $COLOUR; sleep 600") };
    bed.rt().restart_container(&pod, &names[1]).unwrap();
    until("it has the new variable", || bed.log(id, "second") == ["blue", "red"]);
    assert!(bed.status(id).awaits_restart(&names[0]));
    bed.rt().stop(id, Span(0)).unwrap();
    bed.rt().remove(id).unwrap();
    assert_eq!(bed.leftovers(), [""; 0]);
}

#[test]
fn a_container_that_ignores_its_stop_is_killed_alone_and_completes_later() {
    let bed = &TestBed::app();
    let pod = independent(bed, Restart::OnFailure, ["true", "mkdir /ran || exit 0; trap '' TERM; echo up; sleep 600"]);
    let second = &pod.containers[1].name;
    bed.rt().ensure(&pod).unwrap();
    until("it ignores the signal", || bed.log(pod.id, "second") == ["up"]);
    bed.rt().stop_container(pod.id, second, Span(100)).unwrap();
    until("it has been killed", || bed.status(pod.id).awaits_restart(second));
    bed.rt().restart_container(&pod, second).unwrap();
    bed.until_stopped(pod.id);
    assert_eq!(bed.status(pod.id).exit_code, Some(0));
}

#[test]
fn without_restarts_a_failed_init_container_ends_the_pod() {
    let bed = &TestBed::app();
    let mut pod = independent(bed, Restart::No, ["true", "exit 4"]);
    pod.containers[1].init_container = true;
    assert_eq!(bed.run(&pod).0, Some(4));
}

#[test]
fn root_is_refused_on_request() {
    let bed = &TestBed::app();
    let mut pod = bed.pod("true");
    pod.containers[0].lifecycle.non_root = true;
    assert!(bed.rt().ensure(&pod).unwrap_err().message.contains("must not run as root"));
}
