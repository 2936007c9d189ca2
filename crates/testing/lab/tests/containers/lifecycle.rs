//! Tests every lifecycle command, run on one server against a container on another.

use api::view::InstanceState;
use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::{
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::Path,
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for three usage samples, which an agent takes 15 s apart, on a loaded machine.
const SAMPLES_TIMEOUT: Duration = Duration::from_secs(90);

/// Pairs of the server that runs the commands and the server that hosts the container.
const PAIRS: [(&str, &str); 3] = [("s1", "s3"), ("s2", "s1"), ("s3", "s2")];

#[test]
fn the_whole_lifecycle_works_from_any_other_server() {
    let lab = Lab::with_tiny(3);
    // The test of the same name in `sim` covers all pairs.
    for (here, there) in PAIRS.into_iter().take(if lab::is_long() { PAIRS.len() } else { 1 }) {
        let target = format!("{there}:c-{there}");
        let typed = |args: &[&str]| lab.command_on(here, args).run().assert_code(0);
        let state = || lab.container(&format!("c-{there}")).state;
        typed(&["create", "--stop-timeout", "300ms", &target, "tiny", "--", "/bin/sleep", "600"]);
        assert_eq!(lab.container(&format!("c-{there}")).server.unwrap().as_str(), there);
        assert_eq!(state(), InstanceState::Stopped);
        typed(&["start", &target]);
        let first = lab.container(&format!("c-{there}"));
        assert_eq!(first.state, InstanceState::Running);
        typed(&["restart", &target]);
        let second = lab.container(&format!("c-{there}"));
        assert!(second.started > first.started && second.state == InstanceState::Running, "{first:?} {second:?}");
        typed(&["freeze", &target]);
        assert_eq!(state(), InstanceState::Frozen);
        let refused = lab.command_on(here, &["exec", &target, "--", "/bin/true"]).run().assert_code(4);
        let sentence = format!("error: container {target} is frozen\n  unfreeze it: roost unfreeze {target}\n");
        assert_eq!(refused.stderr, sentence);
        typed(&["unfreeze", &target]);
        assert_eq!(state(), InstanceState::Running);
        typed(&["kill", "-s", "sigkill", &target]);
        eventually(TIMEOUT, "killed", || lab.container(&format!("c-{there}")).exit_code == Some(137));
        typed(&["start", &target]);
        assert_eq!(state(), InstanceState::Running);
        typed(&["stop", &target]);
        assert_eq!(state(), InstanceState::Stopped);
        typed(&["rename", &target, "other"]);
        assert!(typed(&["ls"]).stdout.contains("other"));
        assert_eq!(lab.command_on(here, &["show", &target]).run().code, 3);
        assert!(typed(&["show", "other"]).stdout.contains("tiny"));
        typed(&["rm", "other"]);
        assert!(lab.containers().is_empty());
    }
}

#[test]
fn commands_reach_containers_on_any_server() {
    lab::share!(
        Lab::with_tiny(2),
        [
            the_exit_code_is_recorded_when_run_returns,
            run_in_the_foreground_shows_output_and_passes_the_code,
            logs_come_from_any_server,
            stats_and_top_see_the_whole_cluster,
            a_bare_name_is_found_and_a_wrong_server_prefix_is_rejected,
        ]
    );
}

fn the_exit_code_is_recorded_when_run_returns(lab: &Lab) {
    for server in ["s1", "s2", "s1", "s2"] {
        lab.ok(&["run", "--server", server, "once", "tiny", "--", "/bin/true"]);
        assert_eq!(lab.container("once").exit_code, Some(0));
        lab.ok(&["rm", "once"]);
    }
}

#[test]
fn exec_passes_everything_through() {
    let lab = Lab::with_tiny(3);
    let much = (0..1_000_000_u32).map(|n| format!("{n}\n")).collect::<String>().into_bytes();
    for (here, there) in PAIRS {
        let name = format!("c-{there}");
        lab.ok(&["run", "-d", &format!("{there}:{name}"), "tiny", "--", "/bin/sleep", "600"]);
        let exec = |args: &[&str]| lab.command_on(here, &[&["exec"], args].concat());
        assert_eq!(exec(&[&format!("{there}:{name}"), "--", "/bin/hostname"]).run().assert_code(0).text(), name);
        for code in [0, 1, 7, 255] {
            exec(&[&name, "--", "/bin/sh", "-c", &format!("exit {code}")]).run().assert_code(code);
        }
        exec(&[&name, "--", "/bin/sh", "-c", "kill -9 $$"]).run().assert_code(137);
        exec(&[&name, "--", "/bin/nothing"]).run().assert_code(127);
        let out = exec(&[&name, "--", "/bin/sh", "-c", "echo out; echo err >&2"]).run().assert_code(0);
        assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("out\n", "err\n"));
        let out = exec(&["-e", "A=1 2", "-w", "/www", "-u", "user", &name, "--", "/bin/sh", "-c", "echo $A; pwd; id -u"])
            .run()
            .assert_code(0);
        assert_eq!(out.stdout, "1 2\n/www\n1000\n");
        let out = exec(&["-i", &name, "--", "/bin/wc", "-c"]).stdin(much.clone()).run().assert_code(0);
        assert_eq!(out.text(), much.len().to_string());
        let out = exec(&["-i", &name, "--", "/bin/cat"]).stdin(much.clone()).run().assert_code(0);
        assert!(out.stdout.as_bytes() == much, "{} of {} bytes came back", out.stdout.len(), much.len());
    }
    lab.fails(&["exec", "s9:c-s1", "--", "/bin/true"], 3);
    lab.fails(&["exec", "nobody", "--", "/bin/true"], 3);
}

fn run_in_the_foreground_shows_output_and_passes_the_code(lab: &Lab) {
    let script = "echo out; echo err >&2; exit 9";
    for server in ["s1", "s2"] {
        let words = ["run", "--rm", "--server", server, "short", "tiny", "--", "/bin/sh", "-c", script];
        let out = lab.command_on("s2", &words).run().assert_code(9);
        assert!(out.stdout.contains("out") && out.stderr.contains("err"), "{out}");
        eventually(TIMEOUT, "removed when it ended", || lab.containers().is_empty());
    }
}

fn logs_come_from_any_server(lab: &Lab) {
    let script = "for n in 1 2 3; do echo line $n; done; sleep 0.3; echo bad >&2; while ! test -e /go; do sleep 0.1; done; echo late; sleep 600";
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "s2:talk", "tiny", "--", "/bin/sh", "-c", script]);
    eventually(TIMEOUT, "all early lines", || lab.roost(&["logs", "talk"]).stderr.contains("bad"));
    let out = lab.command_on("s1", &["logs", "s2:talk"]).run().assert_code(0);
    assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("line 1\nline 2\nline 3\n", "bad\n"));
    let out = lab.ok(&["logs", "--tail", "2", "talk"]);
    assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("line 3\n", "bad\n"));
    let stamped = lab.ok(&["logs", "-t", "--tail", "4", "talk"]);
    assert!(stamped.stdout.lines().all(|line| line.starts_with("20") && line.contains(" line ")), "{stamped}");
    let mut following = lab.command_on("s1", &["logs", "-f", "--tail", "1", "s2:talk"]).start();
    eventually(TIMEOUT, "the last line so far", || following.stderr().contains("bad"));
    // Pause so that `--since` can separate the following lines from the earlier ones.
    let paused = base::env::instant();
    std::thread::sleep(Duration::from_secs(2));
    lab.ok(&["exec", "talk", "--", "/bin/touch", "/go"]);
    eventually(TIMEOUT, "the late line", || following.stdout() == "late\n");
    assert!(following.is_running());
    let out = lab.ok(&["logs", "--since", &format!("{}ms", paused.elapsed().as_millis()), "talk"]);
    assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("late\n", ""), "{out}");
    lab.ok(&["rm", "-f", "talk"]);
    assert_eq!(following.wait(TIMEOUT).code, 0);
}

/// Checks `cp` in both directions with `dir/.`, symbolic links to directories, hard links, sparse files, sockets and non-UTF-8
/// names.
fn check_special_copies(lab: &Lab, dir: &Path) {
    let inside = |script: &str| lab.ok(&["exec", "box", "--", "/bin/sh", "-c", script]).stdout;
    let cp = |from: &Path, to: &str| lab.command(&["cp", &from.display().to_string(), to]).run().assert_code(0);
    let dist = dir.join("dist");
    std::fs::create_dir_all(dist.join("css")).unwrap();
    for name in ["index.html", "css/a.css", ".hidden"] {
        std::fs::write(dist.join(name), "new").unwrap();
    }
    std::fs::write(dist.join(std::ffi::OsStr::from_bytes(b"caf\xe9")), "latin").unwrap();
    std::fs::hard_link(dist.join(".hidden"), dist.join("twice")).unwrap();
    std::fs::File::create(dist.join("disk")).unwrap().set_len(1 << 30).unwrap();
    let _listening = std::os::unix::net::UnixListener::bind(dist.join("socket")).unwrap();
    inside("mkdir -p /site/css /real; echo old >/site/index.html; echo kept >/site/css/b.css; ln -s /real /linked");
    cp(&dist.join("."), "box:/site");
    cp(&dist.join("."), "box:/fresh");
    cp(&dist, "box:/linked");
    let files = "./.hidden ./css/a.css ./disk ./index.html ./twice ";
    let names = "busybox find . -type f -name '[!c]*' | busybox sort | tr '\\n' ' '";
    assert_eq!(inside(&format!("cd /fresh; {names}")), files);
    assert_eq!(inside(&format!("cd /real/dist; {names}")), files, "a symbolic link to a directory is kept and followed");
    assert_eq!(
        inside("cat /site/index.html /site/css/b.css /site/caf*; test -e /site/socket || echo none"),
        "newkept\nlatinnone\n"
    );
    let used: u64 = inside("busybox du -k /site/disk").split('\t').next().unwrap().parse().unwrap();
    assert!(used < 1024, "a hole has become {used} KiB");
    let back = dir.join("back-again");
    std::fs::create_dir(&back).unwrap();
    lab.ok(&["cp", "box:/fresh/.", &back.display().to_string()]);
    assert_eq!(std::fs::read(back.join(std::ffi::OsStr::from_bytes(b"caf\xe9"))).unwrap(), b"latin");
    let meta = |name: &str| std::fs::metadata(back.join(name)).unwrap();
    assert_eq!((meta("disk").len(), meta("disk").blocks() < 2048), (1 << 30, true));
    assert_eq!(meta("twice").ino(), meta(".hidden").ino());
}

#[test]
fn cp_works_in_both_directions() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "s2:box", "tiny", "--", "/bin/sleep", "600"]);
    let dir = lab.files().join("cp");
    std::fs::create_dir_all(dir.join("tree/deep")).unwrap();
    let big: Vec<u8> = (0..3_000_000_u32).map(|n| (n * 7 % 251) as u8).collect();
    std::fs::write(dir.join("tree/deep/big"), &big).unwrap();
    std::fs::write(dir.join("tree/run.sh"), "#!/bin/sh\n").unwrap();
    std::os::unix::fs::symlink("run.sh", dir.join("tree/link")).unwrap();
    let path = |name: &str| dir.join(name).display().to_string();
    let cp = |from: &str, to: &str| lab.command_on("s1", &["cp", from, to]).run();
    cp(&path("tree/deep/big"), "s2:box:/srv/one").assert_code(0);
    cp(&path("tree/deep/big"), "box:/srv").assert_code(0);
    cp(&path("tree"), "s2:box:/srv").assert_code(0);
    let out =
        lab.ok(&["exec", "box", "--", "/bin/sh", "-c", "cd /srv; wc -c < one; wc -c < big; ls tree tree/deep; ls -l tree/link"]);
    assert!(out.stdout.starts_with("3000000\n3000000\n") && out.stdout.contains("link -> run.sh"), "{out}");
    cp("s2:box:/srv/one", &path("back")).assert_code(0);
    assert!(std::fs::read(dir.join("back")).unwrap() == big);
    cp("box:/srv/tree", &path("came")).assert_code(0);
    assert!(std::fs::read(dir.join("came/deep/big")).unwrap() == big);
    assert_eq!(std::fs::read_link(dir.join("came/link")).unwrap().to_str(), Some("run.sh"));
    // Copy a tar stream out of the container and back in.
    assert!(cp("/bin/busybox", "box:/etc/passwd/").assert_code(2).stderr.contains("is a file in the container"));
    let tar = cp("box:/etc/passwd", "-").assert_code(0).stdout;
    lab.command_on("s2", &["cp", "-", "box:/srv/tree"]).stdin(tar.clone()).run().assert_code(0);
    assert_eq!(lab.ok(&["exec", "box", "--", "/bin/busybox", "cmp", "/etc/passwd", "/srv/tree/passwd"]).stdout, "");
    lab.command_on("s1", &["cp", "-", "box:/srv/none"]).stdin(tar).run().assert_code(3);
    cp("box:/etc/hostname-that-is-not", &path("none")).assert_code(3);
    cp(&path("not-here"), "box:/srv").assert_code(3);
    check_special_copies(&lab, &dir);
    // `cp` also works on a stopped container, including paths that are mounted when it runs.
    std::fs::create_dir(dir.join("mounted")).unwrap();
    let mount = format!("{}:/data", dir.join("mounted").display());
    lab.ok(&["create", "s2:idle", "tiny", "-v", &mount, "--", "/bin/sleep", "600"]);
    cp(&path("tree/run.sh"), "idle:/data").assert_code(0);
    assert_eq!(std::fs::read(dir.join("mounted/run.sh")).unwrap(), b"#!/bin/sh\n");
    cp("idle:/data", &path("mounted-too")).assert_code(0);
    assert!(dir.join("mounted-too/run.sh").exists());
    lab.ok(&["stop", "box"]);
    cp("box:/srv/one", &path("stopped")).assert_code(0);
    assert!(std::fs::read(dir.join("stopped")).unwrap() == big);
}

#[test]
fn files_go_into_and_out_of_a_container_that_was_never_started() {
    let lab = Lab::with_tiny(2);
    let own = lab.files().join("own");
    std::fs::write(&own, "mine\n").unwrap();
    let own = own.display().to_string();
    for flags in [&[][..], &["--userns"]] {
        let start = ["c1", "tiny", "--server", "s2", "--", "/bin/sleep", "600"];
        lab.ok(&[&["create"], flags, &start].concat());
        assert_eq!(lab.ok(&["cp", "c1:/www/index.html", "-"]).stdout.matches("tiny\n").count(), 1);
        lab.ok(&["cp", &own, "c1:/srv/own"]);
        let made = lab.container("c1");
        assert_eq!((made.state, made.exit_code, made.restarts), (InstanceState::Stopped, None, 0));
        // The copied file is still accessible after the agent restarts.
        lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
        eventually(TIMEOUT, "files again", || lab.roost(&["cp", "c1:/srv/own", "-"]).code == 0);
        lab.ok(&["start", "c1"]);
        assert_eq!(lab.ok(&["exec", "c1", "--", "/bin/busybox", "cat", "/srv/own"]).stdout, "mine\n");
        lab.ok(&["rm", "-f", "c1"]);
    }
}

fn stats_and_top_see_the_whole_cluster(lab: &Lab) {
    lab.ok(&["run", "-d", "s1:busy", "tiny", "--", "/bin/sh", "-c", "while :; do :; done"]);
    lab.ok(&["run", "-d", "--memory", "64M", "s2:idle", "tiny", "--", "/bin/sleep", "600"]);
    let used = |name: &str| {
        let all: Vec<api::view::StatsView> = lab.get(&["stats"]);
        all.into_iter().find(|one| one.name == name).map(|one| one.stats.cpu_micros)
    };
    eventually(TIMEOUT, "both in stats", || used("busy").is_some() && used("idle").is_some());
    let before = used("busy").unwrap();
    eventually(TIMEOUT, "time used", || used("busy").unwrap() > before + 100_000);
    assert!(used("idle").unwrap() < 1_000_000);
    let out = lab.command_on("s2", &["stats"]).run().assert_code(0);
    assert!(out.stdout.contains("busy") && out.stdout.contains("idle") && out.stdout.contains("64M"), "{out}");
    let out = lab.command_on("s2", &["top"]).run().assert_code(0);
    assert!(out.stdout.lines().nth(1).is_some_and(|line| line.starts_with("busy")), "{out}");
    lab.ok(&["rm", "-f", "busy"]);
    // The old instance stops slowly, so it overlaps with the new one.
    lab.ok(&["addjob", "tiny", "1", "--name", "web", "--stop-timeout", "5s", "--", "/bin/sleep", "600"]);
    lab.ok(&["upgradejob", "web", "-e", "A=1", "--monitor", "0"]);
    let out = lab.ok(&["stats", "--quiet"]);
    assert_eq!((lab.job("web").instances.len(), out.stdout.matches("web/1").count()), (2, 1), "{out}");
}

#[test]
#[ignore = "long: waits for samples that are taken 15 s apart"]
fn stats_show_past_samples() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "s1:busy", "tiny", "--", "/bin/sh", "-c", "while :; do :; done"]);
    lab.ok(&["run", "-d", "s2:idle", "tiny", "--", "/bin/sleep", "600"]);
    let since = |names: &[&str]| -> Vec<api::view::StatsView> { lab.get(&[&["stats", "--since", "1h"], names].concat()) };
    let count = |name: &str| since(&[name]).first().map_or(0, |one| one.samples.len());
    eventually(SAMPLES_TIMEOUT, "samples of both", || count("busy") >= 2 && count("idle") >= 2);
    let all = since(&[]);
    assert_eq!(all.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["busy", "idle"]);
    let last = |index: usize| all[index].samples.last().unwrap();
    assert!(last(0).cpu_milli > 50 && last(1).cpu_milli < 50 && last(1).memory.0 > 0, "{all:?}");
    let out = lab.ok(&["stats", "--since", "1h"]);
    assert!(out.stdout.starts_with("NAME") && out.stdout.lines().count() == 3, "{out}");
    // Samples of a stopped container are kept until the container is removed.
    lab.ok(&["stop", "--time", "0", "busy"]);
    let out = lab.ok(&["stats", "busy", "--since", "1h"]);
    assert!(out.stdout.starts_with("FROM") && out.stdout.lines().count() >= 2, "{out}");
    lab.fails(&["stats", "nobody", "--since", "1h"], 3);
}

fn a_bare_name_is_found_and_a_wrong_server_prefix_is_rejected(lab: &Lab) {
    lab.ok(&["run", "-d", "--stop-timeout", "600s", "s2:only", "tiny", "--", "/bin/sleep", "601"]);
    assert_eq!(lab.command_on("s1", &["exec", "only", "--", "/bin/hostname"]).run().assert_code(0).text(), "only");
    let out = lab.fails(&["exec", "s1:only", "--", "/bin/true"], 3);
    assert!(out.stderr.contains("only"), "{out}");
    lab.fails(&["rm", "only"], 4);
    lab.ok(&["addjob", "tiny", "1", "--name", "job", "--on", "s2", "--stop-timeout", "0", "--", "/bin/sleep", "600"]);
    let out = lab.fails(&["exec", "s1:job/1", "--", "/bin/true"], 3);
    assert_eq!(out.stderr, "error: job/1 is on s2, not on s1\n");
    // `rm -f` does not wait for a program that ignores SIGTERM, as `sleep` does when it is PID 1. The grace period would outlast
    // the test.
    lab.ok(&["rm", "-f", "only"]);
    eventually(TIMEOUT, "the program has ended", || {
        lab.processes("s2").iter().all(|process| process.argv != ["/bin/sleep", "601"])
    });
}
