//! Tests that each cgroup setting has its effect on Debian 13, which has systemd and only cgroup v2.

use crate::{TIMEOUT, debian_vm::DebianVm};
use lab::eventually;
use std::panic::{AssertUnwindSafe, catch_unwind};

const BUSY: &str = "while :; do :; done";
const IDLE: &str = "exec sleep 9999";
/// Prints the memory limit and the CPU quota of the caller's own cgroup, which is where language runtimes look for them.
const OWN_LIMITS: &str = r#"cd /sys/fs/cgroup$(sed -n "s/^0:://p" /proc/self/cgroup); echo $(cat memory.max cpu.max)"#;
/// Enables controllers below the container's cgroup, as systemd and Docker do in a container.
const DELEGATE: &str = "cd /sys/fs/cgroup; mkdir init; echo 1 >init/cgroup.procs; \
                        until echo +cpu +memory >cgroup.subtree_control; do sleep 1; done; touch /ready; exec sleep 9999";
const SYSTEM: &str = "--type system";

/// A check, which starts on a machine without containers.
type Check = fn(&Machine);

#[test]
#[ignore = "long: Debian 13 is made and booted under emulation"]
fn every_cgroup_setting_has_its_effect_on_debian_13() {
    let machine = Machine(DebianVm::boot("trixie", &["1"]));
    machine.0.install_and_start();
    machine.sh("apt-get install -y --no-install-recommends lxc apparmor; systemctl restart roost");
    let checks: [(&str, Check); 10] = [
        ("devices", devices),
        ("AppArmor", apparmor),
        ("limits that commands see", limits_that_commands_see),
        ("CPU weights", cpu_weights),
        ("Roost's reserve", roosts_reserve),
        ("memory reservations", memory_reservations),
        ("I/O weights", io_weights),
        ("memory, swap and processes", memory_swap_and_processes),
        ("rates and counters", rates_and_counters),
        ("removal", removal),
    ];
    // A boot takes minutes, so one failure does not hide the others.
    let fails = |check: Check| {
        let has_failed = catch_unwind(AssertUnwindSafe(|| check(&machine))).is_err();
        machine.0.ssh("roost rm -f $(roost ps -aq)").run();
        has_failed
    };
    let failed: Vec<_> = checks.into_iter().filter(|(_, check)| fails(*check)).map(|(name, _)| name).collect();
    assert!(failed.is_empty(), "failed: {failed:?}");
}

struct Machine(DebianVm);

impl Machine {
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        self.0.sh(script)
    }

    /// Starts a container that runs a script, and returns the directory of its cgroup.
    #[track_caller]
    fn start(&self, name: &str, flags: &str, script: &str) -> String {
        // A system container mounts its cgroups itself.
        let mount = if flags.contains(SYSTEM) { "mount -t cgroup2 none /sys/fs/cgroup;" } else { "" };
        let run = format!("roost run -d --stop-timeout 0 {flags} {name} tiny -- /bin/sh -c '{mount} {script}' >&2");
        let path = self.sh(&format!("{run}; cut -d/ -f2-4 /proc/$(roost inspect -f '{{{{.State.Pid}}}}' {name})/cgroup"));
        format!("/sys/fs/cgroup/{path}")
    }

    /// Runs a script in a container, and returns its output and its errors whether it succeeds or not.
    #[track_caller]
    fn exec(&self, name: &str, script: &str) -> String {
        self.sh(&format!("roost exec {name} -- /bin/sh -c '{script}' 2>&1 || true"))
    }

    #[track_caller]
    fn number(&self, script: &str) -> u64 {
        self.sh(script).parse().unwrap()
    }

    /// Returns how much the number that `read` prints grows in five seconds, in each of two cgroups.
    #[track_caller]
    fn growth(&self, cgroups: [&str; 2], read: &str) -> [u64; 2] {
        let both = format!("for cgroup in {}; do cd $cgroup; {read}; done", cgroups.join(" "));
        let text = self.sh(&format!("sleep 1; {both}; sleep 5; {both}"));
        let numbers: Vec<u64> = text.lines().map(|line| line.parse().unwrap()).collect();
        let growth = [numbers[2] - numbers[0], numbers[3] - numbers[1]];
        eprintln!("growth: {growth:?}");
        growth
    }

    #[track_caller]
    fn cpu_times(&self, cgroups: [&str; 2]) -> [u64; 2] {
        self.growth(cgroups, "sed -n 's/^usage_usec //p' cpu.stat")
    }
}

#[track_caller]
fn assert_first_gets_thrice([first, second]: [u64; 2]) {
    assert!(second > 0 && first > 3 * second, "{first} against {second}");
}

fn devices(machine: &Machine) {
    let disk =
        |name: &str| machine.sh(&format!("cd /root; echo {name} >{name}; truncate -s 1M {name}; losetup -f --show {name}"));
    let (given, other) = (disk("given"), disk("other"));
    let numbers = machine.sh(&format!("stat -c '%Hr %Lr' {other}"));
    machine.start("reader", &format!("--device {given}:/dev/given:r --device-cgroup-rule 'c 42:* rmw'"), IDLE);
    assert_eq!(machine.exec("reader", "test -r /dev/given && head -c 5 /dev/given"), "given");
    let refused = ["echo lost >/dev/given".to_owned(), format!("mknod /dev/other b {numbers} && head -c 5 /dev/other")];
    for script in refused {
        let said = machine.exec("reader", &script);
        assert!(said.contains("Operation not permitted") && !said.contains("mknod"), "{said}");
    }
    assert_eq!(machine.sh("head -c 5 /root/given"), "given");
    let write =
        format!("mknod /dev/other b {numbers}; head -c 5 /dev/other; echo wrote | dd of=/dev/other conv=fsync 2>/dev/null");
    let rule = format!("--device-cgroup-rule 'b {} rw'", numbers.replace(' ', ":"));
    assert_eq!(machine.sh(&format!("roost run --rm {rule} tiny -- /bin/sh -c '{write}'; head -c 5 /root/other")), "otherwrote");
    assert_eq!(machine.sh(&format!("roost run --rm --privileged tiny -- /bin/head -c 5 {given}")), "given");
    machine.start("box", &format!("{SYSTEM} --privileged {rule}"), IDLE);
    let both = format!(
        "mknod /dev/a b {numbers}; mknod /dev/b b {}; head -qc 5 /dev/a /dev/b",
        machine.sh(&format!("stat -c '%Hr %Lr' {given}"))
    );
    let said = machine.exec("box", &both);
    assert!(said.contains("wrote") && said.contains("/dev/b: Operation not permitted"), "{said}");
}

/// A profile of the host confines the host's `/srv/cat`, but not the program at that path in a container.
fn apparmor(machine: &Machine) {
    let profile = "profile guarded /srv/cat { /srv/cat mr, /usr/lib/** mr, /etc/ld.so.cache r, }";
    let on_host =
        machine.sh(&format!("cp /bin/cat /srv; echo '{profile}' | apparmor_parser -rq; /srv/cat /etc/passwd 2>&1 || true"));
    assert!(on_host.contains("Permission denied"), "{on_host}");
    let script = "cat /bin/busybox >/srv/cat; chmod +x /srv/cat; /srv/cat /www/index.html >/first; touch /ready; exec sleep 9999";
    for (name, flags) in [("app", ""), ("box", SYSTEM)] {
        machine.start(name, flags, script);
        assert_eq!(machine.exec(name, "until [ -e /ready ]; do sleep 1; done; /srv/cat /first"), "tiny");
    }
}

fn limits_that_commands_see(machine: &Machine) {
    let all =
        [("app", "", IDLE), ("box", SYSTEM, IDLE), ("nested-app", "--privileged", DELEGATE), ("nested-box", SYSTEM, DELEGATE)];
    for (name, flags, script) in all {
        let cgroup = machine.start(name, &format!("{flags} --memory 64M --cpus 0.5"), script);
        if script == DELEGATE {
            eventually(TIMEOUT, "the controllers are enabled", || machine.exec(name, "ls /ready") == "/ready");
        }
        assert_eq!(machine.exec(name, OWN_LIMITS), "67108864 50000 100000", "{name}");
        // A command that is already running gets the new limit too.
        let later = format!("until [ -e /go ]; do sleep 1; done; {OWN_LIMITS} >/seen");
        machine.sh(&format!("roost exec -d {name} -- /bin/sh -c '{later}'; roost set {name} --memory 128M"));
        assert_eq!(machine.sh(&format!("cat {cgroup}/memory.max")), "134217728");
        let seen = machine.exec(name, "touch /go; until [ -s /seen ]; do sleep 1; done; cat /seen");
        assert_eq!(seen, "134217728 50000 100000", "{name}");
        machine.sh(&format!("roost rm -f {name}"));
    }
}

fn cpu_weights(machine: &Machine) {
    let heavy = machine.start("heavy", &format!("{SYSTEM} --cpuset-cpus 0 --cpu-shares 4096"), BUSY);
    let light = machine.start("light", "--cpuset-cpus 0 --cpu-shares 256", BUSY);
    assert_first_gets_thrice(machine.cpu_times([&heavy, &light]));
    // systemd must leave the cgroups alone.
    machine.sh("systemctl daemon-reload; systemctl restart roost");
    assert_first_gets_thrice(machine.cpu_times([&heavy, &light]));
    assert_eq!(machine.sh(&format!("cat {light}/cpuset.cpus")), "0");
    machine.sh("roost pause heavy");
    let [paused, running] = machine.cpu_times([&heavy, &light]);
    assert!(paused == 0 && running > 0);
}

/// A busy process in the service's cgroup stands for a busy manager.
fn roosts_reserve(machine: &Machine) {
    machine.start("busy", "--cpuset-cpus 0 --cpu-shares 262144", &format!("for n in 1 2 3 4; do ({BUSY}) & done; wait"));
    let service = "/sys/fs/cgroup/roost.service";
    let spin = format!("echo 0 >{service}/cgroup.procs; exec taskset 1 timeout 60 sh -c \"{BUSY}\"");
    let pid = machine.sh(&format!("sh -c '{spin}' >/dev/null 2>&1 & echo $!"));
    let times = machine.cpu_times([service, "/sys/fs/cgroup/roost"]);
    machine.sh(&format!("kill {pid}"));
    assert_first_gets_thrice(times);
    assert_eq!(machine.sh(&format!("cd {service}; echo $(cat memory.min memory.low)")), "134217728 268435456");
    let scores = |cgroup: &str| {
        let procs = format!("$(find /sys/fs/cgroup/{cgroup} -name cgroup.procs | xargs cat)");
        machine.sh(&format!("for pid in {procs}; do cat /proc/$pid/oom_score_adj || true; done | sort -u"))
    };
    assert_eq!([scores("roost-helpers"), scores("roost")], ["0", "0"]);
    assert_eq!(machine.sh("cat /proc/$(systemctl show -P MainPID roost)/oom_score_adj"), "-500");
}

fn memory_reservations(machine: &Machine) {
    let reserve = "--memory-reservation 48M";
    let all = [("app", reserve.to_owned()), ("box", format!("{SYSTEM} {reserve}")), ("plain", String::new())];
    let cgroups = all.each_ref().map(|(name, flags)| machine.start(name, flags, IDLE));
    for (name, _) in &all {
        machine.exec(name, "dd if=/dev/zero of=/file bs=1M count=24 conv=fsync");
    }
    // The pods' parent reclaims their page cache in small steps. Linux 6.12 ignores reservations when the root cgroup is asked to.
    let is_emptied = format!("[ $(cat {}/memory.current) -lt {} ] && break", cgroups[2], 8 << 20);
    machine.sh(&format!("for step in $(seq 999); do {is_emptied}; echo 2M >/sys/fs/cgroup/roost/memory.reclaim || true; done"));
    let kept = cgroups.each_ref().map(|cgroup| machine.number(&format!("cat {cgroup}/memory.current")) >> 20);
    assert!(kept[0] >= 24 && kept[1] >= 24 && kept[2] < 8, "MiB kept: {kept:?}");
    // Against the rest of the machine, the parent's own protection limits that of the pods.
    assert_eq!(machine.number("systemctl daemon-reload; cat /sys/fs/cgroup/roost/memory.low") >> 20, 96);
    assert_eq!(machine.number("roost rm -f app >&2; cat /sys/fs/cgroup/roost/memory.low") >> 20, 48);
}

/// Weights need a scheduler that knows them. The cost controller is told that the disk manages 100 reads a second.
fn io_weights(machine: &Machine) {
    let disk = machine.sh("cat /sys/block/vdb/dev");
    let model = format!("echo {disk} ctrl=user model=linear rbps=100000000 rseqiops=100 rrandiops=100 >io.cost.model");
    machine.sh(&format!("cd /sys/fs/cgroup; {model}; echo {disk} enable=1 ctrl=user min=100 max=100 >io.cost.qos"));
    let read = "for n in 1 2 3 4; do dd if=/dev/vdb of=/dev/null bs=4k iflag=direct & done; wait";
    let heavy = machine.start("heavy", "--device /dev/vdb:/dev/vdb:r --blkio-weight 1000", read);
    let light = machine.start("light", "--device /dev/vdb:/dev/vdb:r --blkio-weight-device /dev/vdb:100", read);
    let reads = machine.growth([&heavy, &light], &format!(r"sed -n 's/^{disk} .* rios=\([0-9]*\).*/\1/p' io.stat"));
    machine.sh(&format!("echo {disk} enable=0 >/sys/fs/cgroup/io.cost.qos"));
    assert_first_gets_thrice(reads);
}

fn memory_swap_and_processes(machine: &Machine) {
    machine.sh("fallocate -l 128M /swap; chmod 600 /swap; mkswap -q /swap; swapon /swap");
    let take = "dd if=/dev/zero of=/dev/null bs=40M count=1 2>/dev/null; echo code $?";
    machine.start("swaps", "--memory 24M --memory-swap 96M", IDLE);
    assert_eq!(machine.exec("swaps", take), "code 0");
    for (name, flags) in [("app", ""), ("box", SYSTEM)] {
        machine.start(name, &format!("{flags} --memory 24M --pids-limit 12"), IDLE);
        assert!(machine.exec(name, take).contains("code 137"), "{name}");
        assert_eq!(metric(&machine.sh("roost metrics trixie"), "container_oom_events_total", name), Some(1.0));
        let said = machine.exec(name, "for n in $(seq 20); do sleep 9 >/dev/null 2>&1 & done");
        assert!(said.contains("can't fork"), "{name}: {said}");
    }
}

fn rates_and_counters(machine: &Machine) {
    let disk = machine.sh("cat /sys/block/vda/dev");
    let script = format!("({BUSY}) & dd if=/dev/zero of=/file bs=64k count=9999 oflag=direct");
    let limits = "--cpus 0.1 --device-write-bps /dev/vda:128k";
    let (app, system) = (machine.start("app", limits, &script), machine.start("box", &format!("{SYSTEM} {limits}"), &script));
    // The measurement lasts somewhat more than five seconds.
    for time in machine.cpu_times([&app, &system]) {
        assert!((200_000..900_000).contains(&time), "{time} µs");
    }
    for bytes in machine.growth([&app, &system], &format!(r"sed -n 's/^{disk} .* wbytes=\([0-9]*\).*/\1/p' io.stat")) {
        assert!((1..=10 * (128 << 10)).contains(&bytes), "{bytes} bytes");
    }
    let metrics = machine.sh("roost metrics trixie");
    let counters = "cpu_usage_seconds_total cpu_user_seconds_total cpu_system_seconds_total cpu_cfs_periods_total \
                    cpu_cfs_throttled_periods_total cpu_cfs_throttled_seconds_total fs_writes_bytes_total memory_rss \
                    memory_usage_bytes memory_working_set_bytes threads";
    for (counter, name) in counters.split_whitespace().flat_map(|counter| [(counter, "app"), (counter, "box")]) {
        assert!(metric(&metrics, &format!("container_{counter}"), name).is_some_and(|value| value > 0.0), "{counter} of {name}");
    }
}

fn removal(machine: &Machine) {
    machine.sh("roost down -y");
    assert_eq!(machine.sh("find /sys/fs/cgroup /sys/kernel/security/apparmor/policy/ -maxdepth 2 -name 'roost*'"), "");
}

/// Returns the value of a container's metric.
fn metric(text: &str, metric: &str, container: &str) -> Option<f64> {
    let is_wanted = |line: &&str| line.starts_with(&format!("{metric}{{")) && line.contains(&format!("=\"{container}\""));
    text.lines().find(is_wanted)?.rsplit_once("} ")?.1.split(' ').next()?.parse().ok()
}
