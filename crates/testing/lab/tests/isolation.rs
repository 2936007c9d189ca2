//! Tests container isolation. Whichever user a container runs as, the kernel must reject each escape attempt and the server must
//! stay unchanged.
//!
//! All tests run twice: on the host's cgroups, and on cgroups v2 in a virtual machine with Debian's stock kernel.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use lab::{
    Lab, Output, RootFs, Vm, eventually, eventually_some, in_parallel,
    network::frames::{Link, Station, arp, frame, icmpv6, ipv4},
};
use std::{net::Ipv4Addr, sync::OnceLock, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A one-server cluster with the image `tiny`. Each test has its own, except in the virtual machine, where starting a cluster is
/// slow and all tests share one.
enum Fixture {
    Own(Lab),
    Shared(&'static Lab),
}

impl std::ops::Deref for Fixture {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        match self {
            Self::Own(lab) => lab,
            Self::Shared(lab) => lab,
        }
    }
}

fn fixture() -> Fixture {
    static ONE: OnceLock<Lab> = OnceLock::new();
    match std::env::var_os(lab::IN_VM_ENV) {
        Some(_) => Fixture::Shared(ONE.get_or_init(|| Lab::with_tiny(1))),
        None => Fixture::Own(Lab::with_tiny(1)),
    }
}

/// An idle container in which a test runs its attempts, with the cluster that hosts it.
struct TestContainer {
    fixture: Fixture,
    name: &'static str,
}

impl std::ops::Deref for TestContainer {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.fixture
    }
}

/// Starts an idle container with this name and these `run` flags.
fn start_container(name: &'static str, flags: &[&str]) -> TestContainer {
    let bed = fixture();
    bed.ok(&[&["run", "-d", name, "tiny"], flags, &["--", "/bin/sleep", "600"]].concat());
    TestContainer { fixture: bed, name }
}

/// Runs a shell script in the container without checking its exit code.
fn exec_script(container: &TestContainer, script: &str) -> Output {
    container.roost(&["exec", container.name, "--", "/bin/sh", "-c", script])
}

/// Runs a shell script in the container and asserts that it fails with `why` in its standard error.
#[track_caller]
fn assert_denied(container: &TestContainer, script: &str, why: &str) {
    let out = exec_script(container, script);
    assert!(out.code != 0 && out.stderr.contains(why), "{why:?} was expected\n{out}");
}

#[test]
fn no_other_processes_are_seen_or_reached() {
    let lab = start_container("seen", &[]);
    let ps = exec_script(&lab, "ps -o pid,args").assert_code(0);
    let seen: Vec<&str> = ps.stdout.lines().skip(1).map(str::trim).collect();
    assert!(seen.len() <= 3 && seen[0] == "1 /bin/sleep 600", "{ps}");
    let pids = exec_script(&lab, "ls /proc | grep -c '^[0-9]'").assert_code(0);
    assert!(pids.text().parse::<u32>().unwrap() <= 5, "{pids}");
    // The container's host PID does not exist inside the container.
    let pid = lab.processes("s1").into_iter().find(|process| process.argv.starts_with(&["/bin/sleep".into()])).unwrap().pid;
    assert_denied(&lab, &format!("kill -0 {pid}"), "No such process");
    // The container shares none of these namespaces with the server.
    for kind in ["pid", "mnt", "uts", "ipc", "net"] {
        let inside = exec_script(&lab, &format!("ls -l /proc/self/ns/{kind}")).assert_code(0);
        let server = lab.exec_on("s1", &["readlink", &format!("/proc/self/ns/{kind}")]).run().assert_code(0);
        assert!(!inside.stdout.contains(server.text()), "{kind}: {inside}");
    }
}

#[test]
fn nothing_is_mounted_or_unmounted() {
    let lab = start_container("mounts", &[]);
    for script in ["mount -t tmpfs none /tmp", "mount -o bind /bin /srv", "mount -o remount,rw /proc/sys"] {
        assert_denied(&lab, script, "permission denied");
    }
    for script in ["umount /proc", "umount /proc/sys", "umount -l /dev"] {
        assert_denied(&lab, script, "Operation not permitted");
    }
    // The container cannot create namespaces either, such as a user namespace in which it could mount.
    for flags in ["-U", "-m", "-Um", "-n"] {
        assert_denied(&lab, &format!("/bin/busybox unshare {flags} /bin/true"), "Operation not permitted");
    }
    for node in ["b 8 0", "c 1 1"] {
        assert_denied(&lab, &format!("mknod /tmp/node {node}"), "Operation not permitted");
    }
    let devices = exec_script(&lab, "ls /dev").assert_code(0);
    // `core` and `kcore` are links to `/proc/kcore`, which is hidden.
    let known = [
        "console", "core", "fd", "full", "kcore", "mqueue", "null", "ptmx", "pts", "random", "shm", "stderr", "stdin", "stdout",
        "tty", "urandom", "zero",
    ];
    assert!(devices.stdout.lines().all(|name| known.contains(&name)), "{devices}");
}

#[test]
fn privileged_kernel_operations_are_denied() {
    let lab = start_container("orders", &[]);
    // Just after `exec` enters the container, `/proc/self/exe` is still Roost's binary on the server. The container must not be
    // able to execute it.
    let own = lab.roost(&["exec", lab.name, "--", "/proc/self/exe", "--version"]).assert_code(126);
    assert!(own.stderr.contains("Permission denied") && own.stdout.is_empty(), "{own}");
    assert_denied(&lab, "echo junk > /tmp/x.ko; /bin/busybox insmod /tmp/x.ko", "Operation not permitted");
    assert_denied(&lab, "/bin/busybox rmmod overlay", "Operation not permitted");
    assert_denied(&lab, "hostname other", "Operation not permitted");
    assert_denied(&lab, "/bin/busybox swapoff -a; /bin/busybox swapon /bin/sh", "Operation not permitted");
    assert_denied(&lab, "/bin/busybox dmesg", "Operation not permitted");
    assert_denied(&lab, "/bin/busybox chroot / /bin/busybox nsenter -t 1 -m /bin/true", "Operation not permitted");
    let clock = |text: &Output| text.text().parse::<u64>().unwrap();
    let before = clock(&lab.exec_on("s1", &["date", "+%s"]).run().assert_code(0));
    assert_denied(
        &lab,
        "date -s 2020-01-01 > /dev/null; /bin/busybox test $(date +%Y) = 2020 || { echo unmoved >&2; false; }",
        "unmoved",
    );
    assert!(clock(&lab.exec_on("s1", &["date", "+%s"]).run().assert_code(0)) >= before);
}

#[test]
fn sysctls_cannot_be_written() {
    let lab = start_container("sysctls", &[]);
    let all = [
        "kernel/panic",
        "kernel/core_pattern",
        "kernel/hostname",
        "kernel/pid_max",
        "vm/swappiness",
        "vm/drop_caches",
        "fs/file-max",
        "net/ipv4/ip_forward",
        "net/core/somaxconn",
        "kernel/shmmax",
    ];
    for name in all {
        let path = format!("/proc/sys/{name}");
        let before = std::fs::read(&path).ok();
        let out = exec_script(&lab, &format!("echo 1 > {path}"));
        assert!(out.code != 0 && (out.stderr.contains("Read-only") || out.stderr.contains("ermission denied")), "{out}");
        assert_eq!(std::fs::read(&path).ok(), before, "{path}");
    }
    // Check only the files that exist, which depends on the kernel and on the cgroup version.
    let files = [
        "/proc/sysrq-trigger",
        "/proc/irq/default_smp_affinity",
        "/sys/kernel/mm/ksm/run",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes",
        "/sys/fs/cgroup/memory.max",
        "/sys/fs/cgroup/cgroup.procs",
    ];
    let there =
        exec_script(&lab, &format!("for f in {}; do if test -e $f; then echo $f; fi; done", files.join(" "))).assert_code(0);
    assert!(there.stdout.lines().count() >= 2, "{there}");
    for path in there.stdout.lines() {
        assert_denied(&lab, &format!("echo 1 > {path}"), "Read-only file system");
    }
    // Paths that would reveal information about the server are masked and read as empty.
    for path in ["/proc/kcore", "/proc/keys", "/proc/timer_list", "/sys/firmware", "/proc/acpi"] {
        let out = exec_script(&lab, &format!("if test -d {path}; then ls {path}; else head -c 1 {path}; fi 2>/dev/null"));
        assert_eq!(out.stdout, "", "{path}: {out}");
    }
}

#[test]
fn capabilities_are_few_and_cannot_grow() {
    let lab = start_container("capable", &[]);
    let status = exec_script(&lab, "cat /proc/self/status").assert_code(0);
    let field = |name: &str| {
        let line = status.stdout.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.unwrap_or_else(|| panic!("no {name}\n{status}")).trim().to_owned()
    };
    // The numbers come from `<linux/capability.h>`: net_admin, sys_module, sys_rawio, sys_ptrace, sys_admin, sys_boot, sys_time,
    // mac_admin, syslog, bpf.
    let bounding = u64::from_str_radix(&field("CapBnd"), 16).unwrap();
    for capability in [12, 16, 17, 19, 21, 22, 25, 33, 34, 39] {
        assert_eq!(bounding & (1 << capability), 0, "capability {capability} in {bounding:x}");
    }
    assert_eq!(field("CapEff"), field("CapBnd"));
    assert_eq!((field("NoNewPrivs").as_str(), field("Seccomp").as_str()), ("1", "2"));
    // The container's main process has the same restrictions as an exec process.
    let first = exec_script(&lab, "cat /proc/1/status").assert_code(0);
    assert!(first.stdout.contains(&format!("CapBnd:\t{}", field("CapBnd"))) && first.stdout.contains("Seccomp:\t2"), "{first}");
}

#[test]
fn the_control_plane_is_out_of_reach() {
    let lab = Lab::with_tiny(2);
    for server in lab.servers() {
        let name = format!("on-{server}");
        let web = format!("{server}:{name}");
        lab.ok(&["run", "-d", &web, "tiny", "-p", "8080:80", "--", "/bin/httpd", "-f", "-p", "80", "-h", "/www"]);
    }
    // Probe all addresses in parallel, because a dropped packet shows only as a timeout.
    let reached = |from: &str, addresses: &[&str], ports: &str| -> Vec<String> {
        let script = format!(
            "for a in {}; do for p in {ports}; do (nc -w 2 $a $p < /dev/null > /dev/null 2>&1 && echo $a:$p) & done; done; wait",
            addresses.join(" ")
        );
        lab.ok(&["exec", from, "--", "/bin/sh", "-c", &script]).stdout.lines().map(str::to_owned).collect()
    };
    let underlay = ["10.200.0.1", "10.200.0.2"];
    let gateways = ["10.0.1.1", "10.0.2.1", "10.0.1.0", "10.0.2.0"];
    in_parallel(["on-s1", "on-s2"], |from| {
        // As a control, check that published ports are reachable with the same probe.
        eventually(TIMEOUT, "published ports are reached", || reached(from, &underlay, "8080").len() == underlay.len());
        let none: [String; 0] = [];
        assert_eq!(reached(from, &[&underlay[..], &gateways[..]].concat(), "7443 7444"), none, "from {from}");
    });
    // Servers can still reach each other's control plane ports.
    let server =
        lab.exec_on("s2", &["curl", "-sk", "--max-time", "5", "https://10.200.0.1:7443/v1/version"]).run().assert_code(0);
    assert!(server.stdout.contains("not_allowed"), "{server}");
    // The container also has no Roost socket, key, file or environment variable.
    let find = "/bin/busybox find / -xdev -type s -o -xdev -name '*.pem' -o -xdev -name '*roost*' -o -xdev -name 'identity*'";
    for name in ["on-s1", "on-s2"] {
        let out = lab.ok(&["exec", name, "--", "/bin/sh", "-c", find]);
        assert_eq!(out.stdout, "", "{out}");
        let env = lab.ok(&["exec", name, "--", "/bin/env"]);
        assert!(!env.stdout.to_lowercase().contains("roost"), "{env}");
    }
}

/// A host on the bridge, with a raw socket on its interface and its IP address.
struct Neighbour {
    link: Link,
    address: Ipv4Addr,
}

/// Returns frames from `attacker` to `victim` that impersonate `other`, using ARP, IPv4 and ICMPv6.
fn forge_frames(attacker: &Neighbour, other: &Neighbour, victim: &Neighbour) -> Vec<Vec<u8>> {
    let (own, theirs) = (attacker.link.mac, other.link.mac);
    let to = Station { mac: victim.link.mac, address: victim.address };
    let (arp_kind, ip_kind, ipv6_kind) = (0x0806, 0x0800, 0x86dd);
    let everybody = [0xff; 6];
    let packet = ipv4(other.address, victim.address, b"forged");
    // The trailing bytes distinguish a forged ARP reply from a real one sent by `other`.
    let claim = |mac, to| [arp(Station { mac, address: other.address }, to), b"forged".to_vec()].concat();
    let mut all = vec![
        frame(to.mac, own, arp_kind, &claim(own, to)),
        frame(to.mac, own, arp_kind, &claim(theirs, to)),
        frame(to.mac, theirs, arp_kind, &claim(theirs, to)),
        frame(everybody, own, arp_kind, &claim(own, Station { mac: everybody, address: other.address })),
        frame(to.mac, own, ip_kind, &packet),
        frame(to.mac, theirs, ip_kind, &packet),
    ];
    for kind in [134, 136] {
        all.extend([own, theirs].map(|from| frame([0x33, 0x33, 0, 0, 0, 1], from, ipv6_kind, &icmpv6(kind, 1))));
    }
    all
}

#[test]
fn containers_cannot_spoof_or_sniff_on_the_bridge() {
    let lab = fixture();
    // System containers need id-mapped mounts, which the virtual machine's file system does not support.
    let system = if std::env::var_os(lab::IN_VM_ENV).is_none() { "system" } else { "app" };
    let sleeper = |name: &str, seconds: &str, kind: &str| {
        lab.ok(&["create", name, "tiny", "--type", kind, "--", "/bin/sleep", seconds]);
        lab.ok(&["start", name]);
        let link = Link::open(&lab.container_netns("s1", &["/bin/sleep", seconds]), "eth0");
        Neighbour { link, address: lab.container(name).address.unwrap() }
    };
    let all = [("talks", "8001", "app"), ("listens", "8002", "app"), ("whole", "8003", system), ("other", "8004", system)]
        .map(|(name, seconds, kind)| sleeper(name, seconds, kind));
    let gateway = Neighbour { link: Link::open(&lab.netns("s1"), "roost0"), address: lab.resolver("s1") };
    let say = |from: &Neighbour, to: &Neighbour, word: &[u8]| {
        frame(to.link.mac, from.link.mac, 0x0800, &ipv4(from.address, to.address, word))
    };
    // Try each container type against each other type, and both types against the server's gateway.
    for (attacker, other, victim) in [(0, 2, 1), (0, 1, 2), (2, 0, 3), (2, 3, 0)] {
        let (attacker, other, victim) = (&all[attacker], &all[other], &all[victim]);
        for (other, victim) in [(other, victim), (&gateway, victim), (other, &gateway)] {
            let lies = forge_frames(attacker, other, victim);
            lies.iter().for_each(|lie| attacker.link.send(lie));
            let truth = say(attacker, victim, b"true");
            attacker.link.send(&truth);
            let heard = victim.link.receive_until(&truth);
            let believed: Vec<_> = lies.iter().filter(|lie| heard.contains(lie)).collect();
            assert!(believed.is_empty(), "{believed:x?}");
        }
        // After impersonating `other`, the attacker receives neither frames for `other` nor frames for an unknown MAC address.
        let secret = say(victim, other, b"secret");
        let nobody = frame([2, 0x52, 9, 9, 9, 9], victim.link.mac, 0x0800, &ipv4(victim.address, other.address, b"lost"));
        let open = say(victim, attacker, b"open");
        [&secret, &nobody, &open].into_iter().for_each(|frame| victim.link.send(frame));
        other.link.receive_until(&secret);
        let heard = attacker.link.receive_until(&open);
        assert!(!heard.contains(&secret) && !heard.contains(&nobody), "{heard:x?}");
    }
    for name in ["talks", "listens", "whole", "other"] {
        lab.ok(&["rm", "-f", name]);
    }
}

#[test]
fn the_servers_files_are_unreachable_without_a_mount() {
    let lab = start_container("below", &[]);
    // `..` cannot escape the container's root file system.
    let out = exec_script(&lab, "cd /; cd ../../..; ls").assert_code(0);
    let mut expected: Vec<&str> = vec!["bin", "dev", "etc", "proc", "srv", "sys", "tmp", "www"];
    let mut found: Vec<&str> = out.stdout.lines().collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
    let out = exec_script(&lab, "ls /proc/1/root/ && ls /proc/1/cwd/").assert_code(0);
    assert!(!out.stdout.contains("var"), "{out}");
}

#[test]
fn the_memory_limit_is_enforced() {
    let lab = fixture();
    let greedy = ["--", "/bin/dd", "if=/dev/zero", "of=/dev/null", "bs=64M", "count=1"];
    let out = lab.roost(&[&["run", "greedy", "tiny", "--memory", "16M"], &greedy[..]].concat()).assert_code(137);
    let sentence = "killed for lack of memory: it reached its limit of 16M";
    assert!(out.stderr.contains(sentence), "{out}");
    assert!(lab.ok(&["why", "greedy"]).stdout.contains(sentence));
    let view = lab.container("greedy");
    assert_eq!((view.exit_code, view.message.is_some_and(|message| message.contains(sentence))), (Some(137), true));
    // The same command succeeds with a higher limit, which shows that the limit caused the kill.
    lab.roost(&[&["run", "fed", "tiny", "--memory", "128M"], &greedy[..]].concat()).assert_code(0);
}

#[test]
fn exec_processes_count_against_the_limits() {
    let lab = start_container("beside", &["--memory", "16M", "--pids", "8"]);
    let out = exec_script(&lab, "dd if=/dev/zero of=/dev/null bs=64M count=1");
    assert!(out.code != 0, "{out}");
    assert_denied(&lab, "for n in 1 2 3 4 5 6 7 8 9; do sleep 5 & done", "can't fork");
}

#[test]
fn the_process_limit_is_enforced() {
    let lab = fixture();
    let script = "for n in $(seq 20); do sleep 60 & done; echo all";
    let out = lab.roost(&["run", "many", "tiny", "--pids", "8", "--", "/bin/sh", "-c", script]);
    assert!(out.code != 0 && out.stderr.contains("can't fork") && !out.stdout.contains("all"), "{out}");
    lab.ok(&["rm", "-f", "many"]);
    let script = "for n in $(seq 20); do true & done; wait; echo all";
    let out = lab.ok(&["run", "few", "tiny", "--pids", "64", "--", "/bin/sh", "-c", script]);
    assert!(out.stdout.contains("all"), "{out}");
}

/// Returns the CPU time that a container has used in microseconds, and the sample's time in milliseconds.
fn cpu_sample(lab: &Lab, name: &str) -> Option<(u64, u64)> {
    let stats = lab.json(&["stats", name]);
    Some((stats[0]["cpu_micros"].as_u64()?, stats[0]["at"].as_u64()?))
}

#[test]
fn the_cpu_limit_is_enforced() {
    let lab = fixture();
    let busy = ["--", "/bin/sh", "-c", "while :; do :; done"];
    lab.ok(&[&["run", "-d", "busy", "tiny", "--cpu", "0.2"], &busy[..]].concat());
    let (before, began) = eventually_some(TIMEOUT, "the first CPU sample", || cpu_sample(&lab, "busy"));
    let window = 2_000;
    let (after, ended) =
        eventually_some(TIMEOUT, "two seconds have passed", || cpu_sample(&lab, "busy").filter(|(_, at)| at - began >= window));
    #[allow(clippy::cast_precision_loss)]
    let share = (after - before) as f64 / ((ended - began) as f64 * 1000.0);
    // Allow some excess, because a quota period may start or end within the window. A share below the quota only means that the
    // machine is loaded.
    assert!(share < 0.26 && share > 0.01, "{share:.3} of a core instead of 0.2");
}

#[test]
fn writes_do_not_affect_other_containers() {
    let lab = fixture();
    lab.import("marked", RootFs::tiny().file("etc/marker", "from the image\n"));
    for name in ["one", "two"] {
        lab.ok(&["run", "-d", name, "marked", "--", "/bin/sleep", "600"]);
    }
    let sh = |name: &str, script: &str| lab.roost(&["exec", name, "--", "/bin/sh", "-c", script]);
    sh("one", "echo changed > /etc/marker; rm /bin/httpd; echo x > /new").assert_code(0);
    assert_eq!(sh("two", "cat /etc/marker; ls /bin/httpd; ls /new").stdout, "from the image\n/bin/httpd\n");
    lab.ok(&["run", "-d", "--read-only", "fixed", "marked", "--", "/bin/sleep", "600"]);
    assert!(sh("fixed", "echo x > /new").stderr.contains("Read-only file system"));
}

#[test]
fn io_weights_and_memory_nodes_are_applied_or_rejected() {
    let lab = fixture();
    let run = |flags: &[&str], path: &str| lab.roost(&[&["run", "--rm"], flags, &["tiny", "--", "/bin/cat", path]].concat());
    let status = run(&["--cpuset-mems", "0"], "/proc/self/status").assert_code(0);
    assert!(status.stdout.contains("Mems_allowed_list:\t0\n"), "{status}");
    let weighed = run(&["--blkio-weight", "500"], "/sys/fs/cgroup/io.weight");
    if std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        assert_eq!(weighed.assert_code(0).stdout, "default 4950\n");
        let kept = run(&["--memory", "64M", "--oom-kill-disable"], "/proc/self/status").assert_code(125);
        assert!(kept.stderr.contains("leave out --oom-kill-disable"), "{kept}");
    } else {
        // On cgroups v1, `--blkio-weight` is rejected unless the I/O scheduler supports weights. If it does, the container runs
        // but has no `io.weight` file.
        let said = ["does not support a weight on its disks", "No such file"];
        assert!(said.iter().any(|why| weighed.stderr.contains(why)), "{weighed}");
    }
}

/// Runs the tests of this file that `filters` select in a virtual machine with cgroups v2, and requires that all of them pass.
fn run_on_cgroups_v2(filters: &[&str]) {
    let own = std::env::current_exe().unwrap();
    let options = [own.to_str().unwrap(), "--test-threads=2", "--show-output", "--color=never"];
    let out = Vm::new().run(&[&options[..], filters].concat()).assert_code(0);
    assert!(out.stdout.contains("in there the control groups are v2"), "{out}");
    let here = std::process::Command::new(&own).arg("--list").args(filters).output().unwrap();
    let listed = String::from_utf8(here.stdout).unwrap().lines().filter(|line| line.ends_with(": test")).count();
    assert!(out.stdout.contains(&format!("test result: ok. {listed} passed; 0 failed; 0 ignored")), "{out}");
    eprintln!("{listed} tests on cgroups v2 in {:?}", out.elapsed);
}

#[test]
fn limits_hold_on_cgroups_v2_as_well() {
    if std::env::var_os(lab::IN_VM_ENV).is_some() {
        // Inside the virtual machine, this test prints a line that the outer run checks for.
        assert_eq!(fixture().server_views()[0].spec.facts.cgroups, "v2");
        println!("in there the control groups are v2");
        return;
    }
    run_on_cgroups_v2(&["limits_hold_on_cgroups_v2", "the_memory_limit_is_enforced"]);
}

#[test]
#[ignore = "long: runs every test of this file under emulation"]
fn all_of_it_holds_on_cgroups_v2_as_well() {
    run_on_cgroups_v2(&["--skip=all_of_it_holds"]);
}
