//! Tests for `exec` in running containers.

use crate::test_bed::{TestBed, request, until};
use model::stream::ExecRequest;
use std::io::{Read as _, Write as _};

fn start_idle_pod(bed: &TestBed) -> model::InstanceId {
    let pod = bed.pod("echo ready; sleep 600");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    pod.id
}

pub fn codes_input_environment_and_user(bed: &mut TestBed) {
    let id = start_idle_pod(bed);
    assert_eq!(bed.exec(id, &["sh", "-c", "echo $COLOUR; exit 5"]), (5, "blue\n".to_owned()));
    let asked = ExecRequest { stdin: true, ..request(&["wc", "-l"]) };
    assert_eq!(bed.exec_request(id, &asked, "a\nb\n").1.trim(), "2");
    let asked = ExecRequest { env: vec!["COLOUR=red".to_owned()], ..request(&["sh", "-c", "echo $COLOUR"]) };
    assert_eq!(bed.exec_request(id, &asked, "").1, "red\n");
    let asked = ExecRequest { user: Some("web".to_owned()), ..request(&["id", "-u"]) };
    assert_eq!(bed.exec_request(id, &asked, "").1, "33\n");
    assert_eq!(bed.exec(id, &["sh", "-c", "kill -9 $$"]).0, 137);
}

pub fn missing_and_non_executable_commands_exit_with_127_and_126(bed: &mut TestBed) {
    let id = start_idle_pod(bed);
    let (code, text) = bed.exec(id, &["nonesuch"]);
    assert_eq!(code, 127, "{text}");
    assert!(text.contains("nonesuch"), "{text}");
    let (code, text) = bed.exec(id, &["/bin/data"]);
    assert_eq!(code, 126, "{text}");
}

pub fn a_command_can_have_a_terminal(bed: &mut TestBed) {
    let id = start_idle_pod(bed);
    let asked = ExecRequest {
        terminal: Some((91, 27)),
        stdin: true,
        ..request(&["sh", "-c", "tty; stty size; read x; echo got $x; exit 4"])
    };
    let mut handle = bed.rt().exec(id, &asked).unwrap();
    assert!(handle.stdout.is_none() && handle.stderr.is_none());
    let mut terminal = handle.stdin.take().unwrap();
    let (mut text, mut buffer, mut typed) = (String::new(), [0; 1024], false);
    // Reading the master returns an error once the terminal is closed.
    while let Ok(length @ 1..) = terminal.read(&mut buffer) {
        text.push_str(&String::from_utf8_lossy(&buffer[..length]));
        if !typed && text.contains("27 91") {
            terminal.write_all(b"word\n").unwrap();
            typed = true;
        }
    }
    assert!(text.contains("/dev/pts/") && text.contains("27 91") && text.contains("got word"), "{text:?}");
    assert_eq!(handle.wait().unwrap(), 4);
}

#[test]
fn a_command_is_confined_like_its_container() {
    let bed = TestBed::app();
    let id = start_idle_pod(&bed);
    let (code, text) = bed.exec(
        id,
        &[
            "sh",
            "-c",
            "grep -E 'CapEff|CapBnd|NoNewPrivs|Seccomp:' /proc/self/status; ls -d /proc/[0-9]* | wc -l; cat /proc/self/cgroup",
        ],
    );
    assert_eq!(code, 0);
    for line in ["CapEff:\t00000000a80425fb", "CapBnd:\t00000000a80425fb", "NoNewPrivs:\t1", "Seccomp:\t2"] {
        assert!(text.contains(line), "{line}: {text}");
    }
    assert!(text.lines().filter(|l| l.contains("pids") || l.contains("memory")).all(|l| l.ends_with(":/")), "{text}");
    for namespace in ["pid", "mnt", "net", "ipc", "uts", "cgroup"] {
        let link = format!("/proc/1/ns/{namespace}");
        let script = format!("readlink {link}; readlink /proc/self/ns/{namespace}");
        let (_, text) = bed.exec(id, &["sh", "-c", &script]);
        let links: Vec<&str> = text.lines().collect();
        assert_eq!(links[0], links[1], "{namespace}");
    }
    let (code, text) = bed.exec(id, &["unshare", "-U", "true"]);
    assert!(code != 0 && text.contains("Operation not permitted"), "{text}");
    let (code, text) = bed.exec(id, &["mount", "-t", "tmpfs", "t", "/tmp"]);
    assert!(code != 0 && text.contains("permission denied"), "{text}");
}

/// Returns the pids of the host's processes that run `sleep <mark>`. This finds a test's processes even after they were
/// reparented.
fn sleepers(mark: u32) -> Vec<i32> {
    let wanted = format!("sleep\0{mark}\0").into_bytes();
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let ours = all.filter(|entry| std::fs::read(entry.path().join("cmdline")).is_ok_and(|line| line.ends_with(&wanted)));
    ours.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

pub fn an_abandoned_command_is_killed_with_its_descendants(bed: &mut TestBed) {
    let id = start_idle_pod(bed);
    let mark = 1_000_000 + std::process::id();
    // Starts an orphan in its own session, a background child and a foreground child, from a shell that ignores `SIGHUP` and
    // `SIGTERM`.
    let script = format!("trap '' HUP TERM; (setsid sleep {mark} &) ; sleep {mark} & sleep {mark}; true");
    let handle = bed.rt().exec(id, &request(&["sh", "-c", &script])).unwrap();
    until("all three run", || sleepers(mark).len() == 3);
    drop(handle);
    until("all are gone", || sleepers(mark).is_empty());
    // A command that exits normally may leave a daemon running, unless the client sent `KILL_LEFTOVERS`.
    let script = format!("(setsid sleep {mark} >/dev/null 2>&1 &) ; read x; exit 4");
    for alone in [false, true] {
        let asked = ExecRequest { stdin: true, ..request(&["sh", "-c", &script]) };
        let mut handle = bed.rt().exec(id, &asked).unwrap();
        until("it runs", || sleepers(mark).len() == 1);
        if alone {
            handle.control.write_all(&[driver::runtime::KILL_LEFTOVERS]).unwrap();
        }
        drop(handle.stdin.take());
        assert_eq!((handle.wait().unwrap(), sleepers(mark).len()), (4, usize::from(!alone)));
        for pid in sleepers(mark) {
            // SAFETY: the arguments are integers, and the pid belongs to a process that this test started.
            unsafe { libc::kill(pid, libc::SIGKILL) };
        }
        until("the service is gone", || sleepers(mark).is_empty());
    }
    bed.rt().stop(id, crate::test_bed::NO_GRACE).unwrap();
    bed.rt().remove(id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

/// Counts the zombie processes in a container.
fn zombie_count(bed: &TestBed, id: model::InstanceId) -> usize {
    let (_, text) = bed.exec(id, &["sh", "-c", "cat /proc/[0-9]*/stat 2>/dev/null"]);
    text.lines().filter(|line| line.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z'))).count()
}

/// Only application containers are tested, because their first process does not reap orphans. A system container's init does.
#[test]
fn orphans_of_commands_are_reaped() {
    let bed = TestBed::app();
    let pod = bed.pod("echo ready; exec sleep 600");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let mark = 2_000_000 + std::process::id();
    // Test orphans that exit before or after the command, and orphans that are killed during or after the command.
    for script in ["(true &) ; sleep 0.05", "(sleep 0.1 >/dev/null 2>&1 &) ; true"] {
        for _ in 0..5 {
            assert_eq!(bed.exec(pod.id, &["sh", "-c", script]).0, 0);
        }
    }
    for wait in [true, false] {
        let script = format!("(sleep {mark} >/dev/null 2>&1 &) ; (sleep {mark} >/dev/null 2>&1 &) ; read x");
        let mut handle = bed.rt().exec(pod.id, &ExecRequest { stdin: true, ..request(&["sh", "-c", &script]) }).unwrap();
        until("both run", || sleepers(mark).len() == 2);
        handle.control.write_all(&[driver::runtime::KILL_LEFTOVERS]).unwrap();
        if wait {
            drop(handle.stdin.take());
            handle.wait().unwrap();
        }
        drop(handle);
        until("both are gone", || sleepers(mark).is_empty());
    }
    until("no zombies are left", || zombie_count(&bed, pod.id) == 0);
    // An orphan that keeps running belongs to the container, and must not delay its stop.
    bed.exec(pod.id, &["sh", "-c", &format!("(sleep {mark} >/dev/null 2>&1 &)")]);
    let begin = std::time::Instant::now();
    bed.rt().stop(pod.id, crate::test_bed::NO_GRACE).unwrap();
    assert!(begin.elapsed().as_secs() < 10 && sleepers(mark).is_empty());
}

pub fn exec_in_a_stopped_pod_is_an_error(bed: &mut TestBed) {
    let pod = bed.pod("exit 0");
    bed.run(&pod);
    let error = bed.rt().exec(pod.id, &request(&["true"])).err().unwrap();
    assert!(error.message.contains("does not run on this server"), "{}", error.message);
}
