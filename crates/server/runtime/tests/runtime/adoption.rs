//! Tests that containers and exit codes are not lost when the agent or a shim dies.

use crate::test_bed::{TestBed, until};
use driver::runtime::PodState;
use std::time::Duration;

pub fn a_restarted_agent_adopts_existing_pods(bed: &mut TestBed) {
    let runs = bed.pod("echo ready; while :; do sleep 0.05; done");
    let ends = bed.pod("echo ready; while [ ! -e /go ]; do sleep 0.05; done; exit 9");
    let pid = bed.rt().ensure(&runs).unwrap().pid;
    let other = bed.rt().ensure(&ends).unwrap().pid.unwrap();
    bed.until_logged(ends.id, "ready");
    // One of the pods exits while the agent is down.
    bed.runtime = None;
    std::fs::write(format!("/proc/{other}/root/go"), "").unwrap();
    until("it has ended", || !std::path::Path::new(&format!("/proc/{other}")).exists());
    bed.restart_agent();
    let status = bed.status(runs.id);
    assert_eq!((status.state, status.pid), (PodState::Running, pid));
    bed.until_stopped(ends.id);
    assert_eq!(bed.status(ends.id).exit_code, Some(bed.reported_code(9)));
    // The new agent is also notified when a pod that it did not start exits.
    bed.rt().signal(runs.id, None, libc::SIGKILL).unwrap();
    let told = bed.ended.recv_timeout(Duration::from_secs(10)).unwrap();
    assert!(told == runs.id || told == ends.id);
    bed.until_stopped(runs.id);
}

pub fn killing_a_shim_kills_its_pod_and_is_reported(bed: &mut TestBed) {
    let pod = bed.pod("echo ready; sleep 600 & sleep 600");
    let status = bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    // SAFETY: the pid belongs to a process that this test started.
    unsafe { libc::kill(bed.shims()[0], libc::SIGKILL) };
    assert_eq!(bed.ended.recv_timeout(Duration::from_secs(10)).unwrap(), pod.id);
    let after = bed.status(pod.id);
    assert_eq!((after.state, after.exit_code), (PodState::Stopped, Some(137)));
    assert!(after.message.unwrap().contains("killed from outside"));
    let main = format!("/proc/{}/cmdline", status.pid.unwrap());
    until("the container is gone", || std::fs::read(&main).map_or(true, |text| text.is_empty()));
    bed.rt().ensure(&pod).unwrap();
    assert_eq!(bed.status(pod.id).state, PodState::Running, "it can be started again");
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

pub fn a_shim_that_gets_sigterm_stops_its_pod_and_leaves_no_exit_code(bed: &mut TestBed) {
    // The first program exits with 0 on its stop signal. The second has to be killed.
    for (trap, grace) in [("echo stopping; exit 0", 60_000), ("echo stopping", 300)] {
        let mut pod = bed.pod(&format!("trap '{trap}' USR1; echo ready; while :; do sleep 0.05; done"));
        (pod.containers[0].stop_signal, pod.containers[0].lifecycle.stop_grace) = (libc::SIGUSR1, Some(model::Span(grace)));
        bed.rt().ensure(&pod).unwrap();
        bed.until_logged(pod.id, "ready");
        // SAFETY: the pid belongs to a process that this test started.
        unsafe { libc::kill(bed.shims()[0], libc::SIGTERM) };
        assert_eq!(bed.ended.recv_timeout(Duration::from_secs(8)).unwrap(), pod.id);
        let after = bed.status(pod.id);
        assert_eq!((after.state, after.exit_code), (PodState::Stopped, None));
        assert_eq!(bed.log(pod.id, "main"), ["ready", "stopping"]);
        bed.rt().remove(pod.id).unwrap();
        until("the shim is gone", || bed.shims().is_empty());
    }
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

pub fn a_request_resumes_a_suspended_shim(bed: &mut TestBed) {
    let stop = |pid: i32| {
        // SAFETY: the pid belongs to a process that this test started.
        unsafe { libc::kill(pid, libc::SIGSTOP) };
    };
    let pod = bed.pod("trap 'exit 5' TERM; echo ready; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    stop(bed.shims()[0]);
    bed.rt().signal(pod.id, None, libc::SIGCONT).unwrap();
    stop(bed.shims()[0]);
    let ended = bed.rt().stop(pod.id, model::primitives::quantity::Span::seconds(20)).unwrap();
    assert_eq!(
        (ended.state, ended.exit_code),
        (PodState::Stopped, Some(bed.reported_code(5))),
        "its program was asked, not killed"
    );
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
}

#[test]
fn observing_does_not_disturb_pods_that_start_and_exit() {
    let bed = TestBed::app();
    let stop = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let runtime = bed.rt();
        let stop = &stop;
        scope.spawn(move || {
            let begin = std::time::Instant::now();
            while !stop.load(std::sync::atomic::Ordering::Relaxed) && begin.elapsed() < crate::test_bed::WAIT_TIMEOUT {
                runtime.observe().unwrap();
            }
        });
        for _ in 0..10 {
            let pod = bed.pod("exit 3");
            let (code, message) = bed.run(&pod);
            bed.rt().remove(pod.id).unwrap();
            assert_eq!((code, message), (Some(3), None));
        }
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}

/// Returns the pid of a shim that has forked the child that creates a container, or `None` if there is no such child yet.
fn shim_creating_container(bed: &TestBed) -> Option<i32> {
    let stat = |pid: i32| std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // In `stat`, the state, parent, group and session follow the name, which ends at the last parenthesis (proc(5)).
    let field = |pid: i32, number: usize| stat(pid).rsplit_once(") ")?.1.split(' ').nth(number)?.parse::<i32>().ok();
    let shims = bed.shims();
    let leads = |pid: &i32| field(*pid, 3) == Some(*pid);
    shims.iter().filter_map(|pid| field(*pid, 1)).find(|parent| shims.contains(parent) && leads(parent))
}

#[test]
fn killing_a_shim_during_container_creation_fails_the_start() {
    let bed = TestBed::app();
    // Opening this FIFO as a network namespace blocks, because it has no writer.
    let nowhere = bed.dir.path().join("nowhere");
    crate::test_bed::run("mkfifo", &[&nowhere.display().to_string()]);
    let pod = driver::runtime::PodRun { netns: nowhere, ..bed.pod("true") };
    std::thread::scope(|scope| {
        let (runtime, pod) = (bed.rt(), &pod);
        let starting = scope.spawn(move || runtime.ensure(pod).map(drop));
        until("the container is being made", || shim_creating_container(&bed).is_some());
        // SAFETY: the pid belongs to a process that this test started.
        unsafe { libc::kill(shim_creating_container(&bed).unwrap(), libc::SIGKILL) };
        assert!(starting.join().unwrap().is_err());
    });
    until("the shim and its child have exited", || bed.shims().is_empty());
    assert_eq!(bed.status(pod.id).state, PodState::Stopped);
    bed.rt().remove(pod.id).unwrap();
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}
