//! What a container cannot do, whoever it is inside: each try is refused by the kernel, and the server is as it was.
//!
//! All of it once on this machine's control groups, and once on v2 in a virtual machine with Debian's stock kernel.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use lab::{
    Lab, Output, RootFs, Vm, eventually, eventually_some,
    network::frames::{Link, Station, arp, frame, icmpv6, ipv4},
};
use std::{net::Ipv4Addr, sync::OnceLock, time::Duration};

/// Longer than anything takes on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// One server with the image `tiny`: a test's own, or in the virtual machine, where making one takes long, one for all.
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

/// A container that sleeps.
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

/// A container of this name, with these flags.
fn start_container(name: &'static str, flags: &[&str]) -> TestContainer {
    let bed = fixture();
    bed.ok(&[&["run", "-d", name, "tiny"], flags, &["--", "/bin/sleep", "600"]].concat());
    TestContainer { fixture: bed, name }
}

/// A line of shell in the container, whatever comes of it.
fn exec_script(container: &TestContainer, script: &str) -> Output {
    container.roost(&["exec", container.name, "--", "/bin/sh", "-c", script])
}

/// A line of shell in the container that must fail for this reason.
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
    // The process itself, as the server numbers it, is none in there.
    let pid = lab.processes("s1").into_iter().find(|process| process.argv.starts_with(&["/bin/sleep".into()])).unwrap().pid;
    assert_denied(&lab, &format!("kill -0 {pid}"), "No such process");
    // Namespaces of its own, none shared with the server.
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
    // Nor by way of a user namespace, where it would be root.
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
    // Who has just entered is still a program of the server's, which is not to be run in there.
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
    // Not every kernel has them all, and cgroups are v1 or v2.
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
    // What tells about the server is empty.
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
    // Numbers of <linux/capability.h>: net_admin, sys_module, sys_rawio, sys_ptrace, sys_admin, sys_boot, sys_time, mac_admin, syslog, bpf.
    let bounding = u64::from_str_radix(&field("CapBnd"), 16).unwrap();
    for capability in [12, 16, 17, 19, 21, 22, 25, 33, 34, 39] {
        assert_eq!(bounding & (1 << capability), 0, "capability {capability} in {bounding:x}");
    }
    assert_eq!(field("CapEff"), field("CapBnd"));
    assert_eq!((field("NoNewPrivs").as_str(), field("Seccomp").as_str()), ("1", "2"));
    // The same for the first process as for commands beside it.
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
    // All at once, since what is dropped answers only by its absence.
    let reached = |from: &str, addresses: &[&str], ports: &str| -> Vec<String> {
        let script = format!(
            "for a in {}; do for p in {ports}; do (nc -w 2 $a $p < /dev/null > /dev/null 2>&1 && echo $a:$p) & done; done; wait",
            addresses.join(" ")
        );
        lab.ok(&["exec", from, "--", "/bin/sh", "-c", &script]).stdout.lines().map(str::to_owned).collect()
    };
    let underlay = ["10.200.0.1", "10.200.0.2"];
    let gateways = ["10.0.1.1", "10.0.2.1", "10.0.1.0", "10.0.2.0"];
    for from in ["on-s1", "on-s2"] {
        // It is not the network that is broken: what is published is reached the same way.
        eventually(TIMEOUT, "published ports are reached", || reached(from, &underlay, "8080").len() == underlay.len());
        let none: [String; 0] = [];
        assert_eq!(reached(from, &[&underlay[..], &gateways[..]].concat(), "7443 7444"), none, "from {from}");
    }
    // The servers themselves do reach each other there.
    let server =
        lab.exec_on("s2", &["curl", "-sk", "--max-time", "5", "https://10.200.0.1:7443/v1/version"]).run().assert_code(0);
    assert!(server.stdout.contains("not_allowed"), "{server}");
    // And nothing inside to speak with it: no socket, no key, no file of Roost.
    let find = "/bin/busybox find / -xdev -type s -o -xdev -name '*.pem' -o -xdev -name '*roost*' -o -xdev -name 'identity*'";
    for name in ["on-s1", "on-s2"] {
        let out = lab.ok(&["exec", name, "--", "/bin/sh", "-c", find]);
        assert_eq!(out.stdout, "", "{out}");
        let env = lab.ok(&["exec", name, "--", "/bin/env"]);
        assert!(!env.stdout.to_lowercase().contains("roost"), "{env}");
    }
}

/// A container on the bridge: what its link is like, and its address.
struct Neighbour {
    link: Link,
    address: Ipv4Addr,
}

/// Everything that says on behalf of `other` that it comes from there, sent to `victim`.
fn forge_frames(attacker: &Neighbour, other: &Neighbour, victim: &Neighbour) -> Vec<Vec<u8>> {
    let (own, theirs) = (attacker.link.mac, other.link.mac);
    let to = Station { mac: victim.link.mac, address: victim.address };
    let (arp_kind, ip_kind, ipv6_kind) = (0x0806, 0x0800, 0x86dd);
    let everybody = [0xff; 6];
    let packet = ipv4(other.address, victim.address, b"forged");
    // What is behind it tells it from what the other says itself.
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
    // A system's files are shown to it as its own, which the file system of the virtual machine cannot do.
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
    // Each kind against each, and both against the server.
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
        // Having posed as the other, it hears nothing that is meant for that one, nor for one that is not there.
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
    // The root file system of the container is all there is above it.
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
    let sentence = "killed for want of memory: it reached its limit of 16M";
    assert!(out.stderr.contains(sentence), "{out}");
    assert!(lab.ok(&["why", "greedy"]).stdout.contains(sentence));
    let view = lab.container("greedy");
    assert_eq!((view.exit_code, view.message.is_some_and(|message| message.contains(sentence))), (Some(137), true));
    // The same with room for it, so that it is the limit that killed.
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

/// Time on the processor a container has had, microseconds.
fn cpu_sample(lab: &Lab, name: &str) -> Option<(u64, u64)> {
    let stats = lab.json(&["stats", name]);
    Some((stats[0]["cpu_micros"].as_u64()?, stats[0]["at"].as_u64()?))
}

#[test]
fn the_cpu_limit_is_enforced() {
    let lab = fixture();
    let busy = ["--", "/bin/sh", "-c", "while :; do :; done"];
    lab.ok(&[&["run", "-d", "busy", "tiny", "--cpu", "0.2"], &busy[..]].concat());
    let (before, began) = eventually_some(TIMEOUT, "its use is known", || cpu_sample(&lab, "busy"));
    let window = 2_000;
    let (after, ended) =
        eventually_some(TIMEOUT, "two seconds have gone", || cpu_sample(&lab, "busy").filter(|(_, at)| at - began >= window));
    #[allow(clippy::cast_precision_loss)]
    let share = (after - before) as f64 / ((ended - began) as f64 * 1000.0);
    // A period of the quota may begin or end in the window; less than the quota only says how loaded the machine is.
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
        // With a scheduler that knows weights it runs, and does not see that file.
        let said = ["gives nobody a weight on its disks", "No such file"];
        assert!(said.iter().any(|why| weighed.stderr.contains(why)), "{weighed}");
    }
}

#[test]
fn all_of_it_holds_on_cgroups_v2_as_well() {
    if std::env::var_os(lab::IN_VM_ENV).is_some() {
        // In there this very test says where it is, for the one outside.
        assert_eq!(fixture().server_views()[0].spec.facts.cgroups, "v2");
        println!("in there the control groups are v2");
        return;
    }
    let own = std::env::current_exe().unwrap();
    let out = Vm::new()
        .run(&[own.as_os_str(), "--test-threads=2".as_ref(), "--show-output".as_ref(), "--color=never".as_ref()])
        .assert_code(0);
    assert!(out.stdout.contains("in there the control groups are v2"), "{out}");
    let here = std::process::Command::new(own).arg("--list").output().unwrap();
    let listed = String::from_utf8(here.stdout).unwrap().lines().filter(|line| line.ends_with(": test")).count();
    assert!(out.stdout.contains(&format!("test result: ok. {listed} passed; 0 failed; 0 ignored")), "{out}");
    eprintln!("{listed} tests on cgroups v2 in {:?}", out.elapsed);
}
