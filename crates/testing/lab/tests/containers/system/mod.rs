//! Tests system containers, which run a full Debian with its own init, as in LXC.

mod network;

use api::view::InstanceState;
use lab::{Lab, Process, RootFs, eventually};
use nix::sys::signal::Signal;
use std::{os::unix::fs::MetadataExt as _, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for building a base system from packages when it is not cached.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(600);
/// The first host user and group id that container ids are mapped to.
const FIRST_MAPPED_ID: u32 = 100_000;
/// The machine ID in the image `small`.
const MACHINE_ID: &str = "0123456789abcdef0123456789abcdef\n";

fn exec(lab: &Lab, name: &str, command: &[&str]) -> lab::Output {
    lab.roost(&[&["exec", name, "--"], command].concat())
}

/// Returns the init process of the only system container on a server, with its host PID.
fn init(lab: &Lab, server: &str) -> Process {
    let mut all = lab.processes(server);
    all.retain(|process| process.argv.first().is_some_and(|program| program.ends_with("/init")));
    all.pop().unwrap()
}

fn owner(process: &Process) -> u32 {
    std::fs::metadata(format!("/proc/{}", process.pid)).unwrap().uid()
}

fn wait_until_booted(lab: &Lab, name: &str) {
    eventually(TIMEOUT, "the system is up", || exec(lab, name, &["systemctl", "is-system-running"]).text() == "running");
}

#[test]
#[ignore = "long: downloads and boots a Debian system"]
fn a_whole_debian_is_made_lives_and_shuts_down() {
    let lab = Lab::up(2);
    let words = ["create", "s2:c1", "debian/bookworm", "--type", "system", "--memory", "300M", "--pids", "200"];
    let made = lab.command(&words).timeout(BOOTSTRAP_TIMEOUT).run().assert_code(0);
    assert!(made.stderr.contains("building it from packages"), "{made}");
    let events = lab.ok(&["events"]).stdout;
    assert!(events.contains("copied to s1"), "its instances on other servers would wait for it: {events}");
    lab.ok(&["start", "c1"]);
    assert_eq!(exec(&lab, "c1", &["cat", "/proc/1/comm"]).assert_code(0).text(), "systemd");
    // `start` returns only when the system has booted, so no polling is needed.
    assert_eq!(exec(&lab, "c1", &["systemctl", "is-system-running"]).assert_code(0).text(), "running");
    has_its_name_address_and_console(&lab);
    root_inside_is_not_root_outside(&lab);
    limits_hold_and_change(&lab);
    survives_its_agent(&lab);
    keeps_its_address(&lab);
    shuts_down(&lab);
    lab.ok(&["rm", "c1"]);
    assert!(lab.containers().is_empty());
}

fn has_its_name_address_and_console(lab: &Lab) {
    assert_eq!(exec(lab, "c1", &["hostname"]).assert_code(0).text(), "c1");
    let address = lab.container("c1").address.unwrap();
    for server in ["s1", "s2"] {
        eventually(TIMEOUT, "its name resolves to its address", || lab.dig(server, "c1.internal") == [address]);
    }
    let shown = exec(lab, "c1", &["ip", "-4", "-o", "addr", "show", "eth0"]).assert_code(0);
    assert!(shown.stdout.contains(&format!(" {address}/")), "{shown}");
    exec(lab, "c1", &["ping", "-c", "1", "-W", "5", &lab.resolver("s2").to_string()]).assert_code(0);
    lab.ok(&["exec", "--user", "nobody", "c1", "--", "ping", "-c", "1", "-W", "5", &lab.resolver("s2").to_string()]);
    exec(lab, "c1", &["sh", "-c", "exit 7"]).assert_code(7);
    exec(lab, "c1", &["/bin/nothing"]).assert_code(127);
    let out = lab.ok(&["exec", "-w", "/usr/lib", "-e", "A=1 2", "c1", "--", "sh", "-c", "pwd; echo $A"]);
    assert_eq!(out.stdout, "/usr/lib\n1 2\n");
    let log = lab.ok(&["logs", "c1"]);
    assert!(log.stdout.contains("Welcome to ") && log.stdout.contains("Reached target"), "the console is its log: {log}");
}

fn root_inside_is_not_root_outside(lab: &Lab) {
    assert_eq!(exec(lab, "c1", &["id", "-u"]).assert_code(0).text(), "0");
    let init = init(lab, "s2");
    assert_eq!(owner(&init), FIRST_MAPPED_ID);
    let mut inside = lab.processes("s2");
    let numbers = |pid: i32| std::fs::read_link(format!("/proc/{pid}/ns/user")).unwrap_or_default();
    inside.retain(|process| numbers(process.pid) == numbers(init.pid));
    assert!(inside.len() > 3 && inside.iter().all(|process| owner(process) >= FIRST_MAPPED_ID), "{inside:?}");
    // Root may change its own network, and the agent restores the address.
    exec(lab, "c1", &["ip", "addr", "flush", "dev", "eth0"]).assert_code(0);
    let address = lab.container("c1").address.unwrap().to_string();
    eventually(TIMEOUT, "the address is back", || exec(lab, "c1", &["hostname", "-I"]).stdout.contains(&address));
}

fn limits_hold_and_change(lab: &Lab) {
    let started = lab.container("c1").started;
    let take = |size: &str| exec(lab, "c1", &["dd", "if=/dev/zero", "of=/dev/null", &format!("bs={size}"), "count=1"]).code;
    assert_eq!(take("150M"), 0);
    lab.ok(&["set", "c1", "--memory", "120M"]);
    assert_eq!(take("150M"), 137, "killed for lack of memory");
    lab.ok(&["set", "c1", "--memory", "400M", "--cpu", "1"]);
    assert_eq!(take("250M"), 0);
    let shown = exec(lab, "c1", &["sh", "-c", "echo $(grep MemTotal /proc/meminfo) $(nproc) $(getconf _NPROCESSORS_ONLN)"]);
    assert_eq!(shown.text(), "MemTotal: 409600 kB 1 1");
    let many = "for i in $(seq 300); do sleep 20 & done; echo never";
    let out = exec(lab, "c1", &["sh", "-c", many]);
    assert!(out.code != 0 && !out.stdout.contains("never"), "{out}");
    assert_eq!(lab.container("c1").started, started, "nothing was restarted");
    let out = lab.fails(&["set", "c1", "--memory", "4096G"], 6);
    assert!(out.stderr.contains("cannot place c1"), "{out}");
    lab.fails(&["set", "c1"], 2);
}

fn survives_its_agent(lab: &Lab) {
    let before = init(lab, "s2");
    let agent = lab.roost_process("s2", "agent").unwrap();
    agent.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "another agent", || lab.roost_process("s2", "agent").is_some_and(|other| other.pid != agent.pid));
    eventually(TIMEOUT, "commands again", || exec(lab, "c1", &["true"]).code == 0);
    assert_eq!((init(lab, "s2").pid, before.is_alive()), (before.pid, true));
}

fn keeps_its_address(lab: &Lab) {
    let before = lab.container("c1");
    exec(lab, "c1", &["touch", "/root/kept"]).assert_code(0);
    lab.ok(&["restart", "c1", "--timeout", "60s"]);
    wait_until_booted(lab, "c1");
    let after = lab.container("c1");
    assert!(after.address == before.address && after.started > before.started);
    exec(lab, "c1", &["test", "-e", "/root/kept"]).assert_code(0);
    lab.ok(&["freeze", "c1"]);
    assert_eq!(lab.container("c1").state, InstanceState::Frozen);
    lab.ok(&["unfreeze", "c1"]);
    // A reboot from inside starts a new init in the same container, with the same network.
    let first = init(lab, "s2");
    exec(lab, "c1", &["systemctl", "reboot"]);
    eventually(TIMEOUT, "another init", || !first.is_alive() && exec(lab, "c1", &["true"]).code == 0);
    wait_until_booted(lab, "c1");
    let shown = exec(lab, "c1", &["hostname", "-I"]).assert_code(0);
    assert!(shown.stdout.contains(&before.address.unwrap().to_string()), "{shown}");
}

fn shuts_down(lab: &Lab) {
    let begin = base::env::instant();
    lab.ok(&["stop", "c1"]);
    assert!(begin.elapsed() < Duration::from_secs(30));
    let stopped = lab.container("c1");
    assert_eq!((stopped.state, stopped.exit_code), (InstanceState::Stopped, Some(0)));
    let log = lab.ok(&["logs", "c1", "--tail", "40"]);
    assert!(log.stdout.contains("Reached target") && log.stdout.contains("Halting system"), "{log}");
}

#[test]
fn privileged_containers_and_rejected_lxc_options() {
    let lab = Lab::with_tiny(2);
    let sleep = ["--", "/bin/sleep", "600"];
    let create = |words: &[&str]| lab.roost(&[&["create"], words, &sleep].concat());
    create(&["s2:trusted", "tiny", "--type", "system", "--privileged", "--lxc", "lxc.prlimit.nofile=1000"]).assert_code(0);
    lab.ok(&["start", "trusted"]);
    let main = lab.container("trusted").pid.unwrap();
    let inside = lab.processes("s2").into_iter().find(|p| p.argv.first().is_some_and(|a| a == "/bin/sleep")).unwrap();
    assert_eq!(owner(&inside), 0);
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", inside.pid)).unwrap();
    assert!(limits.lines().any(|line| line.starts_with("Max open files") && line.contains("1000")), "{main} {limits}");
    for (words, said) in [
        (["--type", "system", "--lxc", "lxc.net.0.type=phys"], "lxc.net.0.type cannot be set: its network is the cluster's"),
        (["--type", "system", "--lxc", "lxc.rootfs.path=/"], "lxc.rootfs.path cannot be set"),
        (["--type", "system", "--lxc", "lxc.cap.drop=a\nlxc.x=b"], "cannot hold a line feed"),
        (["--type", "app", "--lxc", "lxc.cap.drop=sys_time"], "are for system containers"),
    ] {
        let out = create(&[&["c2", "tiny"], &words[..]].concat()).assert_code(2);
        assert!(out.stderr.contains(said), "{out}");
    }
    let out = lab.roost(&["create", "c3", "debian/bookworm", "--dry-run"]).assert_code(2);
    assert!(out.stdout.contains("build image debian/bookworm from packages"), "{out}");
    // The limits of an application container can be changed too.
    lab.ok(&["run", "-d", "s2:app", "tiny", "--memory", "64M", "--", "/bin/sleep", "600"]);
    lab.ok(&["set", "app", "--memory", "none", "--pids", "5"]);
    let out = lab.roost(&["exec", "app", "--", "/bin/sh", "-c", "for i in 1 2 3 4 5 6 7 8; do /bin/sleep 9 & done; echo never"]);
    assert!(out.code != 0 && !out.stdout.contains("never"), "{out}");
    a_small_init_shuts_down_and_keeps_its_files(&lab);
}

/// Checks a system container whose image does not specify a stop signal.
fn a_small_init_shuts_down_and_keeps_its_files(lab: &Lab) {
    let table = "::respawn:/bin/sleep 600\n::shutdown:/bin/echo going down\n";
    let root = RootFs::tiny().dir("sbin").link("sbin/init", "/bin/busybox").file("etc/inittab", table);
    lab.import("small", root.file("etc/machine-id", MACHINE_ID));
    lab.ok(&["run", "-d", "--type", "system", "s2:small", "small"]);
    let sh = |name: &str, script: &str| exec(lab, name, &["/bin/sh", "-c", script]).assert_code(0).stdout;
    sh("small", "cd /etc && echo 192.0.2.7 added >> hosts && /bin/busybox cp hosts new && /bin/busybox mv new hosts");
    assert!(!lab.ok(&["stop", "small"]).stderr.contains("killed"));
    assert_eq!(lab.container("small").exit_code, Some(0), "it was not killed");
    assert!(lab.ok(&["logs", "small"]).stdout.contains("going down"));
    // Check the host name files in both the original container and its clone.
    lab.ok(&["clone", "small", "twin"]);
    for name in ["small", "twin"] {
        lab.ok(&["start", name]);
        let address = lab.container(name).address.unwrap();
        let said = sh(name, "cat /etc/hostname /etc/hosts; hostname");
        assert!(said.starts_with(&format!("{name}\n")) && said.ends_with(&format!("\n{name}\n")), "{said}");
        assert!(said.contains("192.0.2.7 added") && said.contains(&format!("{address}\t{name}\n")), "{said}");
        assert_eq!(said.matches("small").count(), if name == "small" { 3 } else { 0 }, "{said}");
    }
    let [original, own] = ["small", "twin"].map(|name| sh(name, "cat /etc/machine-id"));
    assert!(original == MACHINE_ID && own != original && own.len() == original.len(), "{original} {own}");
    // Without any time to shut down, the system is killed.
    let out = lab.ok(&["restart", "-t", "0", "twin"]);
    assert!(out.stderr.contains("twin was killed"), "{out}");
    assert_eq!(sh("twin", "cat /etc/machine-id"), own);
    proc_stays_readable_after_lxcfs_has_crashed(lab);
    a_stop_shortens_a_shutdown_that_hangs(lab);
}

fn proc_stays_readable_after_lxcfs_has_crashed(lab: &Lab) {
    let is_covered = || exec(lab, "small", &["/bin/cat", "/proc/mounts"]).assert_code(0).stdout.contains("/proc/meminfo");
    assert!(is_covered());
    for server in lab.processes("s2").iter().filter(|one| one.argv.first().is_some_and(|program| program.ends_with("/lxcfs"))) {
        assert!(std::process::Command::new("kill").args(["-KILL", &server.pid.to_string()]).status().unwrap().success());
    }
    lab::eventually(TIMEOUT, "the files of lxcfs are unmounted", || !is_covered());
    assert!(exec(lab, "small", &["/bin/cat", "/proc/meminfo"]).assert_code(0).stdout.contains("MemTotal"));
}

fn a_stop_shortens_a_shutdown_that_hangs(lab: &Lab) {
    exec(lab, "twin", &["/bin/sh", "-c", "echo ::shutdown:/bin/sleep 900 >>/etc/inittab"]).assert_code(0);
    lab.ok(&["restart", "-t", "0", "twin"]);
    for first in ["restart", "stop"] {
        let _waiting = lab.command(&[first, "twin"]).start();
        lab::eventually(TIMEOUT, "the shutdown has begun", || lab.container("twin").state == api::view::InstanceState::Stopping);
        let out = lab.command(&["stop", "-t", "1", "twin"]).timeout(TIMEOUT).run().assert_code(0);
        assert!(out.stderr.contains("twin was killed"), "{out}");
        lab.ok(&["start", "twin"]);
    }
}

#[test]
fn system_containers_start_in_order_after_a_reboot() {
    let lab = Lab::with_tiny(2);
    for (name, order, delay) in [("s2:last", "9", "0"), ("s2:first", "1", "3s"), ("s2:second", "5", "0")] {
        let words = ["create", name, "tiny", "--type", "system", "--autostart-order", order, "--autostart-delay", delay];
        lab.ok(&[&words[..], &["--", "/bin/sleep", "600"]].concat());
        lab.ok(&["start", name]);
    }
    let before = lab.container("first").started;
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    let all = || lab.containers().iter().all(|one| one.state == InstanceState::Running && one.started > before);
    eventually(TIMEOUT, "all run again", all);
    let at = |name: &str| lab.container(name).started.unwrap();
    assert!(at("second").since(at("first")) >= api::Span::seconds(3), "{:?} {:?}", at("first"), at("second"));
    assert!(at("second") <= at("last"));
}

#[test]
#[ignore = "long: starts GlusterFS and MooseFS"]
fn system_containers_share_the_files_of_pools_with_application_containers() {
    use lab::command_line::{ok, script, words};
    let lab = &Lab::with_tiny(3);
    for driver in ["gluster", "moosefs"] {
        let parts = ["s1", "s2", "s3"].map(|server| format!("{server}:{}/{driver}-{server}", lab.files().display())).join(" ");
        lab.command(&words(&format!("pool add {driver} {driver} {parts}"))).timeout(TIMEOUT * 3).run().assert_code(0);
        ok(lab, &format!("volume add on-{driver} --source {driver}"));
        let write = "cd /v; echo one >root; echo two >user; busybox chown 1000:1000 user";
        ok(lab, &format!("run -d --name box-{driver} --type system --server s1 -v on-{driver}:/v tiny -- /bin/sleep 600"));
        script(lab, &format!("exec box-{driver}"), write);
        let read = "cd /v; cat root user; busybox stat -c %u:%g root user";
        assert_eq!(script(lab, &format!("run --rm --server s2 -v on-{driver}:/v tiny"), read), "one\ntwo\n0:0\n1000:1000\n");
    }
}
