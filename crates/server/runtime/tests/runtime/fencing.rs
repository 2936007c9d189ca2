//! Tests pods whose volumes have leases.

use crate::test_bed::{TestBed, until};
use driver::runtime::{PodRun, PodState};
use std::fs;

/// Gives a pod a lease that expires after `millis`.
fn with_lease(bed: &TestBed, pod: PodRun, millis: u64) -> PodRun {
    let lease = bed.dir.path().join("lease");
    fs::write(&lease, (base::env::boot_millis() + millis).to_string()).unwrap();
    PodRun { leases: vec![lease], ..pod }
}

#[test]
fn programs_with_a_lease_are_process_1_and_share_their_pod() {
    let bed = TestBed::app();
    for user_namespace in [false, true] {
        let mut pod = with_lease(&bed, bed.pod("trap 'exit 7' TERM; echo $$; while :; do sleep 0.05; done"), 60_000);
        pod.containers[0].user_namespace = user_namespace;
        pod.containers.extend((!user_namespace).then(|| bed.container("second", "trap exit TERM; sleep 600 & wait")));
        let pid = bed.rt().ensure(&pod).unwrap().pid.unwrap();
        bed.until_logged(pod.id, "1");
        assert_eq!(fs::read_to_string(format!("/proc/{pid}/comm")).unwrap(), "sh\n", "the status has the host's pid");
        let ipc = |name: &model::Name| {
            let request = crate::test_bed::request(&["readlink", "/proc/1/ns/ipc"]);
            bed.exec_request(pod.id, &model::stream::ExecRequest { container: Some(name.clone()), ..request }, "")
        };
        let own = fs::read_link(format!("/proc/{pid}/ns/ipc")).unwrap();
        pod.containers.iter().for_each(|container| assert_eq!(ipc(&container.name), (0, format!("{}\n", own.display()))));
        assert_eq!(bed.rt().stop(pod.id, model::Span::seconds(5)).unwrap().exit_code, Some(7));
        bed.rt().remove(pod.id).unwrap();
    }
    until("the shims and guards are gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

#[test]
fn the_kernel_kills_a_program_that_changed_its_user_when_the_lease_expires() {
    let mut bed = TestBed::app();
    let pod = with_lease(&bed, bed.pod("exec su web -c 'echo $$ $(id -u); exec sleep 600'"), 3_000);
    let pid = bed.rt().ensure(&pod).unwrap().pid.unwrap();
    bed.until_logged(pod.id, "1 33");
    // Neither the agent nor the shim may do the killing.
    bed.runtime = None;
    for process in bed.shims() {
        // SAFETY: the pid belongs to a process that this test started.
        unsafe { libc::kill(process, libc::SIGSTOP) };
    }
    until("the program is dead", || fs::read(format!("/proc/{pid}/cmdline")).map_or(true, |text| text.is_empty()));
    bed.restart_agent();
    let status = bed.status(pod.id);
    assert_eq!((status.state, status.exit_code), (PodState::Stopped, None));
}
