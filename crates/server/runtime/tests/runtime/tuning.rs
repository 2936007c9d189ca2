//! Tests for Docker's advanced options (ulimits, sysctls, tmpfs, `--init`), each checked from inside the container.

use crate::test_bed::{TestBed, until};
use model::{
    Bytes,
    primitives::quantity::Span,
    spec::{ContainerKind, Tuning, Ulimit},
};

fn owned(text: &str) -> String {
    text.to_owned()
}

pub fn ulimits_sysctls_and_tmpfs_are_applied(bed: &mut TestBed) {
    let mut pod = bed.pod("echo ready; sleep 600");
    pod.containers[0].tuning = Tuning {
        shm: Some(Bytes(1 << 20)),
        oom_score: Some(300),
        ulimits: [
            (owned("nofile"), Ulimit { soft: Some(100), hard: Some(200) }),
            (owned("memlock"), Ulimit { soft: Some(0), hard: Some(4096) }),
            (owned("core"), Ulimit { soft: Some(0), hard: Some(0) }),
        ]
        .into(),
        sysctls: [(owned("net.core.somaxconn"), owned("77"))].into(),
        tmpfs: [(owned("/run"), owned("size=64k,mode=0700")), (owned("/made/here"), String::new())].into(),
        ..Tuning::default()
    };
    // Only application containers can set sysctls for message queues and shared memory.
    let app = bed.kind == ContainerKind::App;
    if app {
        pod.containers[0].tuning.sysctls.insert(owned("kernel.shmmni"), owned("88"));
    }
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let sh = |script: &str| bed.exec(pod.id, &["sh", "-c", script]).1;
    // Both the first process and an exec command must have the limits.
    for of in ["1", "self"] {
        let limits = sh(&format!("grep -E 'open files|locked memory|core file' /proc/{of}/limits"));
        let words: Vec<Vec<&str>> = limits.lines().map(|line| line.split_whitespace().collect()).collect();
        let ends = words.iter().map(|words| words[words.len() - 3..words.len() - 1].join(" ")).collect::<Vec<_>>();
        assert_eq!(ends, ["0 0", "100 200", "0 4096"], "{of}: {limits}");
    }
    assert_eq!(sh("cat /proc/1/oom_score_adj /proc/sys/net/core/somaxconn"), "300\n77\n");
    assert_eq!(sh("cat /proc/sys/kernel/shmmni") == "88\n", app);
    let mounts = sh("grep -E ' (/dev/shm|/run|/made/here) ' /proc/mounts");
    let with = |point: &str, options: &[&str]| {
        let line = mounts.lines().find(|line| line.contains(point)).unwrap_or_default();
        assert!(options.iter().all(|option| line.contains(option)), "{point}: {mounts}");
    };
    with(" /dev/shm ", &["tmpfs", "size=1024k"]);
    with(" /run ", &["tmpfs", "size=64k", "mode=700", "noexec"]);
    with(" /made/here ", &["tmpfs", "nosuid"]);
    // The host's own sysctl is unchanged.
    assert_ne!(std::fs::read_to_string("/proc/sys/kernel/shmmni").unwrap(), "88\n");
}

#[test]
fn options_that_the_kernel_rejects_are_reported() {
    let bed = TestBed::app();
    let mut pod = bed.pod("true");
    pod.containers[0].tuning.sysctls = [(owned("net.core.nonesuch"), owned("1"))].into();
    let error = bed.rt().ensure(&pod).unwrap_err();
    assert!(error.message.contains("its parameter net.core.nonesuch") && !error.retryable, "{}", error.message);
    pod.containers[0].tuning = Tuning { tmpfs: [(owned("/x"), owned("nonesuch=1"))].into(), ..Tuning::default() };
    let error = bed.rt().ensure(&pod).unwrap_err();
    eprintln!("{}", error.message);
}

fn with_init(bed: &TestBed, script: &str) -> driver::runtime::PodRun {
    let mut pod = bed.pod(script);
    pod.containers[0].tuning.init = true;
    pod
}

#[test]
fn an_init_reaps_orphans_forwards_signals_and_exits_with_the_program() {
    let bed = TestBed::app();
    // The inner shell exits before its child, so the child is reparented to the init process.
    let pod = with_init(&bed, "sh -c 'sleep 0.1 &'; trap 'echo told; exit 7' TERM; echo $$; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    until("the program has logged its pid", || !bed.log(pod.id, "main").is_empty());
    assert_ne!(bed.log(pod.id, "main"), ["1"]);
    let shown = bed.exec(pod.id, &["sh", "-c", "cat /proc/1/comm; tr '\\0' ' ' < /proc/1/cmdline"]).1;
    assert_eq!(shown.trim(), "init\ninit");
    until("no dead child is left", || bed.exec(pod.id, &["sh", "-c", "grep -l '^State:.Z' /proc/[0-9]*/status"]).1.is_empty());
    assert_eq!(bed.exec(pod.id, &["cat", "/proc/1/environ"]).0, 1, "the environment of init is unreadable");
    let stopped = bed.rt().stop(pod.id, Span::seconds(15)).unwrap();
    assert_eq!(stopped.exit_code, Some(7));
    assert!(bed.log(pod.id, "main").contains(&owned("told")));
}

#[test]
fn an_init_passes_on_exit_codes_and_start_errors() {
    let bed = TestBed::app();
    assert_eq!(bed.run(&with_init(&bed, "exit 42")), (Some(42), None));
    assert_eq!(bed.run(&with_init(&bed, "kill -TERM $$")), (Some(143), None));
    let mut pod = with_init(&bed, "");
    pod.containers[0].argv = vec![owned("/bin/nonesuch")];
    let error = bed.rt().ensure(&pod).unwrap_err();
    assert!(error.message.contains("does not exist in the container"), "{}", error.message);
    // With a terminal, the program must be in the foreground process group, so that it can read input.
    let mut pod = with_init(&bed, "read line; echo got $line; exit 3");
    pod.containers[0].terminal = true;
    pod.containers[0].stdin = true;
    bed.rt().ensure(&pod).unwrap();
    crate::console::ConsoleClient::attach(&bed, pod.id, false).send_input("word\n");
    bed.until_stopped(pod.id);
    assert_eq!(bed.status(pod.id).exit_code, Some(3));
    assert!(bed.log(pod.id, "main").iter().any(|line| line.contains("got word")), "{:?}", bed.log(pod.id, "main"));
}
