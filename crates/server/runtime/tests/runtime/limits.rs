//! Tests that limits on memory, processes and CPU are enforced.

use crate::test_bed::TestBed;
use model::{
    Bytes, Cpu,
    spec::{Limits, Swap},
};

#[test]
fn exceeding_the_memory_limit_is_reported_as_an_oom_kill() {
    let bed = TestBed::app();
    let mut pod = bed.pod("echo ready; exec tail /dev/zero");
    pod.containers[0].limits = Limits { memory: Some(Bytes(32 << 20)), ..Limits::default() };
    let (code, message) = bed.run(&pod);
    assert_eq!(code, Some(137));
    assert_eq!(message.as_deref(), Some("container main was killed for lack of memory: it reached its limit of 32M"));
    // The earlier OOM kill must not be reported again after a restart.
    let calm = driver::runtime::PodRun { containers: vec![bed.container("main", "exit 1")], ..pod };
    assert_eq!(bed.run(&calm), (Some(1), None));
}

pub fn processes_are_limited_and_a_command_counts(bed: &mut TestBed) {
    let mut pod = bed.pod("i=0; while [ $i -lt 60 ]; do sleep 600 & i=$((i+1)); done; echo never");
    pod.containers[0].limits = Limits { pids: Some(20), ..Limits::default() };
    let held = bed.pod("echo ready; sleep 600");
    let held = driver::runtime::PodRun {
        containers: vec![driver::runtime::ContainerRun {
            volumes: Vec::new(),
            limits: Limits { pids: Some(20), ..Limits::default() },
            ..held.containers[0].clone()
        }],
        ..held
    };
    bed.rt().ensure(&pod).unwrap();
    crate::test_bed::until("forking was refused", || bed.log(pod.id, "main").iter().any(|l| l.contains("fork")));
    assert!(!bed.log(pod.id, "main").contains(&"never".to_owned()));
    bed.rt().ensure(&held).unwrap();
    bed.until_logged(held.id, "ready");
    let script = "i=0; while [ $i -lt 60 ]; do sleep 5 & i=$((i+1)); done; echo never";
    let (code, text) = bed.exec(held.id, &["sh", "-c", script]);
    assert!(code != 0 && !text.contains("never"), "{code} {text}");
}

#[test]
fn the_cpu_limit_is_enforced() {
    let bed = TestBed::app();
    let mut pod = bed.pod("echo ready; while :; do :; done");
    pod.containers[0].limits = Limits { cpu: Some(Cpu(200)), ..Limits::default() };
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let inspector = bed.inspector();
    let used = || driver::runtime::Inspect::stats(&inspector, pod.id).unwrap().cpu_micros;
    let (before, begin) = (used(), std::time::Instant::now());
    std::thread::sleep(std::time::Duration::from_millis(1500));
    let share = (used() - before) as f64 / begin.elapsed().as_micros() as f64;
    assert!(share < 0.3, "{share}");
}

#[test]
fn a_container_cannot_raise_its_own_limits() {
    let bed = TestBed::app();
    let script = "cat /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/fs/cgroup/memory.max; \
        for f in /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/fs/cgroup/memory.max /sys/fs/cgroup/pids/pids.max; do \
        echo 999999999 > $f && echo raised; done; mkdir /sys/fs/cgroup/x && echo made; echo done";
    let mut pod = bed.pod(script);
    pod.containers[0].limits = Limits { memory: Some(Bytes(64 << 20)), ..Limits::default() };
    bed.run(&pod);
    let log = bed.log(pod.id, "main");
    assert!(log.contains(&"67108864".to_owned()), "it sees its limit: {log:?}");
    assert!(!log.contains(&"raised".to_owned()) && !log.contains(&"made".to_owned()), "{log:?}");
    assert!(log.contains(&"done".to_owned()));
}

pub fn memory_is_limited_and_changed_while_it_runs(bed: &mut TestBed) {
    let mut pod = bed.pod("echo ready; sleep 600");
    pod.containers[0].limits = Limits { memory: Some(Bytes(64 << 20)), ..Limits::default() };
    let pid = bed.rt().ensure(&pod).unwrap().pid;
    bed.until_logged(pod.id, "ready");
    // Allocate in a child process, so that the OOM killer does not kill the command itself.
    let take = |size: &str| {
        let script = format!("dd if=/dev/zero of=/dev/null bs={size} count=1 2>/dev/null; echo $?");
        bed.exec(pod.id, &["sh", "-c", &script]).1.trim().to_owned()
    };
    assert_eq!((take("16M"), take("100M")), ("0".to_owned(), "137".to_owned()));
    let name = pod.containers[0].name.clone();
    let limit = |limits: Limits| bed.rt().set_limits(pod.id, &[(name.clone(), limits)]).unwrap();
    limit(Limits { memory: Some(Bytes(256 << 20)), cpu: Some(Cpu(1500)), pids: Some(100), ..Limits::default() });
    assert_eq!(take("100M"), "0", "more than before");
    limit(Limits { memory: Some(Bytes(32 << 20)), ..Limits::default() });
    assert_eq!(take("100M"), "137", "less than before");
    limit(Limits::default());
    assert_eq!(take("100M"), "0", "no limit");
    assert_eq!(bed.status(pod.id).pid, pid, "nothing was restarted");
    bed.rt().stop(pod.id, crate::test_bed::NO_GRACE).unwrap();
    assert!(bed.rt().set_limits(pod.id, &[(name, Limits::default())]).unwrap_err().message.contains("does not run"));
}

/// Reads a file of a container's cgroup on the host, by its v1 or v2 name. A system container cannot read it, because it sees
/// only a child cgroup.
fn read_cgroup_file(bed: &TestBed, id: model::InstanceId, (controller, v1, v2): (&str, &str, &str)) -> String {
    let (top, own) = (std::path::Path::new("/sys/fs/cgroup"), format!("{}/{id}/main", bed.options.cgroup_parent));
    let text = std::fs::read_to_string(top.join(controller).join(&own).join(v1));
    text.or_else(|_| std::fs::read_to_string(top.join(&own).join(v2))).unwrap().trim().to_owned()
}

/// Sets a soft memory limit of 32 MiB on a temporary v1 cgroup, and returns the value that is read back. Recent kernels accept
/// the write but discard it, because only v2 still supports reservations.
fn v1_soft_limit_readback() -> String {
    let own = std::path::PathBuf::from(format!("/sys/fs/cgroup/memory/reserved-{}", std::process::id()));
    let file = own.join("memory.soft_limit_in_bytes");
    let tried =
        std::fs::create_dir(&own).and_then(|()| std::fs::write(&file, "33554432")).and_then(|()| std::fs::read_to_string(&file));
    let _ = std::fs::remove_dir(&own);
    tried.unwrap_or_default().trim().to_owned()
}

pub fn advanced_limits_apply_and_change_while_it_runs(bed: &mut TestBed) {
    let mut pod = bed.pod("echo ready; sleep 600");
    let fine = Limits {
        memory: Some(Bytes(64 << 20)),
        memory_reservation: Some(Bytes(32 << 20)),
        swap: Some(Swap::Total(Bytes(96 << 20))),
        cpu_shares: Some(512),
        cpuset: Some("0".to_owned()),
        ..Limits::default()
    };
    pod.containers[0].limits = fine.clone();
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let values = || {
        [
            read_cgroup_file(bed, pod.id, ("memory", "memory.soft_limit_in_bytes", "memory.low")),
            read_cgroup_file(bed, pod.id, ("memory", "memory.memsw.limit_in_bytes", "memory.swap.max")),
            read_cgroup_file(bed, pod.id, ("cpu", "cpu.shares", "cpu.weight")),
            bed.exec(pod.id, &["nproc"]).1.trim().to_owned(),
        ]
    };
    let v2 = bed.rt().info().cgroups == "v2";
    let told = |v1: [&str; 3], other: [&str; 3]| if v2 { other } else { v1 }.map(str::to_owned);
    let all = std::thread::available_parallelism().unwrap().to_string();
    assert_eq!(values()[..3], told([&v1_soft_limit_readback(), "100663296", "512"], ["33554432", "33554432", "59"]));
    assert_eq!(values()[3], "1");
    let name = pod.containers[0].name.clone();
    let limit = |limits: Limits| bed.rt().set_limits(pod.id, &[(name.clone(), limits)]);
    limit(Limits { cpu_shares: Some(2048), cpuset: None, ..fine.clone() }).unwrap();
    assert_eq!(values()[2..], [told(["", "", "2048"], ["", "", "174"])[2].clone(), all], "all cores again");
    let nowhere = limit(Limits { cpuset: Some("900".to_owned()), ..fine }).unwrap_err();
    assert!(nowhere.message.contains("does not have the cores 900"), "{}", nowhere.message);
}

#[test]
fn missing_cores_are_rejected_with_a_clear_error() {
    let bed = TestBed::app();
    let mut pod = bed.pod("true");
    pod.containers[0].limits.cpuset = Some("900".to_owned());
    let error = bed.rt().ensure(&pod).unwrap_err();
    assert!(error.message.contains("does not have the cores 900") && !error.retryable, "{}", error.message);
}

#[test]
fn the_smallest_memory_is_enough_for_a_small_program() {
    let bed = TestBed::app();
    let mut pod = bed.pod("echo lives");
    pod.containers[0].limits.memory = Some(Bytes(4 << 20));
    assert_eq!(bed.run(&pod), (Some(0), None));
}

pub fn weights_count_between_pods(bed: &mut TestBed) {
    let limits = |shares| Limits { cpu_shares: Some(shares), cpuset: Some("0".to_owned()), ..Limits::default() };
    let pods = [4096, 256].map(|shares| {
        let mut pod = bed.pod("echo ready; until [ -e /go ]; do sleep 0.1; done; while :; do :; done");
        pod.containers[0].limits = limits(shares);
        bed.rt().ensure(&pod).unwrap();
        bed.until_logged(pod.id, "ready");
        pod
    });
    pods.iter().rev().for_each(|pod| assert_eq!(bed.exec(pod.id, &["touch", "/go"]).0, 0));
    let inspector = bed.inspector();
    let used = || pods.each_ref().map(|pod| driver::runtime::Inspect::stats(&inspector, pod.id).unwrap().cpu_micros);
    let assert_wins = |winner: usize| {
        // Leave each pod time to notice the file.
        std::thread::sleep(std::time::Duration::from_millis(200));
        let before = used();
        let since = || std::array::from_fn::<_, 2, _>(|index| used()[index] - before[index]);
        crate::test_bed::until("the pods have used 0.4 s", || since().iter().sum::<u64>() > 400_000);
        let times = since();
        assert!(times[winner] > 3 * times[1 - winner], "{times:?}");
    };
    assert_wins(0);
    for (pod, shares) in pods.iter().zip([256, 4096]) {
        bed.rt().set_limits(pod.id, &[(pod.containers[0].name.clone(), limits(shares))]).unwrap();
    }
    assert_wins(1);
}

/// Returns the memory limit in MiB that a command finds for its own cgroup.
pub fn visible_memory_limit(bed: &TestBed, id: model::InstanceId) -> u64 {
    let script = "cat /sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/memory.max 2>/dev/null || \
                  sed -n 's/^hierarchical_memory_limit //p' /sys/fs/cgroup/memory/memory.stat";
    // A system container mounts its cgroups itself.
    let mount = "cd /sys/fs/cgroup; if [ -n \"$(ls)\" ]; then :; elif grep -q :memory: /proc/self/cgroup; then \
                 mount -t tmpfs none $PWD; mkdir $PWD/memory; mount -t cgroup -o memory none $PWD/memory; \
                 else mount -t cgroup2 none $PWD; fi";
    let text = bed.exec(id, &["sh", "-c", &format!("{mount}; {script}")]).1;
    text.trim().parse::<u64>().unwrap_or_else(|_| panic!("{text:?}")) >> 20
}

pub fn a_command_sees_the_limit_which_cannot_fall_below_the_use(bed: &mut TestBed) {
    let limits = |megabytes: u64| Limits { memory: Some(Bytes(megabytes << 20)), ..Limits::default() };
    // `dd` holds its buffer, because nothing reads the rest of the pipe.
    let mut pod = bed.pod("dd if=/dev/zero bs=24M count=1 | (head -c 1 >/dev/null; echo ready; sleep 600)");
    pod.containers[0].limits = limits(64);
    let pid = bed.rt().ensure(&pod).unwrap().pid;
    bed.until_logged(pod.id, "ready");
    assert_eq!(visible_memory_limit(bed, pod.id), 64);
    let limit = |megabytes| bed.rt().set_limits(pod.id, &[(pod.containers[0].name.clone(), limits(megabytes))]);
    limit(128).unwrap();
    assert_eq!(visible_memory_limit(bed, pod.id), 128);
    assert!(limit(8).unwrap_err().message.contains("more than that is in use"));
    assert_eq!((visible_memory_limit(bed, pod.id), bed.status(pod.id).pid), (128, pid));
}

pub fn a_device_rule_takes_no_device_away(bed: &mut TestBed) {
    let mut pod = bed.pod("head -c 1 /dev/zero >/dev/null && echo opened");
    pod.containers[0].user_namespace = true;
    pod.containers[0].rights.device_rules = vec!["c 42:* rwm".parse().unwrap()];
    bed.run(&pod);
    assert_eq!(bed.log(pod.id, "main"), ["opened"]);
}

#[test]
fn a_device_rule_for_both_types_allows_only_its_numbers() {
    let bed = TestBed::app();
    // The device 1:11 is the kernel's log. The container only opens it.
    let mut pod = bed.pod("mknod /dev/log c 1 11; true >/dev/log");
    pod.containers[0].rights.device_rules = vec!["a 42:* rwm".parse().unwrap()];
    bed.run(&pod);
    let log = bed.log(pod.id, "main").concat();
    assert!(log.contains("can't create /dev/log: Operation not permitted"), "{log}");
}
