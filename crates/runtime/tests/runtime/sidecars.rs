//! Tests sidecars, pods that wait for all their containers, and the refusal to run as root.

use crate::test_bed::{TestBed, until};
use driver::runtime::{ContainerRun, PodRun, StartState};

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

#[test]
fn root_is_refused_on_request() {
    let bed = &TestBed::app();
    let mut pod = bed.pod("true");
    pod.containers[0].lifecycle.non_root = true;
    assert!(bed.rt().ensure(&pod).unwrap_err().message.contains("must not run as root"));
}
