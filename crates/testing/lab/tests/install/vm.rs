//! Tests installation on minimal Debian systems in a virtual machine, with their own kernel and systemd.

use crate::{
    LONG_TIMEOUT, TIMEOUT,
    debian_vm::{ADDRESS, DebianVm, build_package},
    host_command, words,
};
use lab::{Client, OUTSIDE, Requests, eventually};

/// A script that lists all files, interfaces, cgroups, mounts and processes with `roost` in their name.
const FIND_LEFTOVERS: &str = "find /etc /usr /var/lib /run /sys/class/net /sys/fs/cgroup -name '*roost*'; \
                      grep -h roost /proc/mounts /proc/[0-9]*/comm || true";

#[test]
#[ignore = "long: the package is compressed and lintian unpacks it"]
fn lintian_finds_no_error() {
    let folder = tempfile::tempdir().unwrap();
    eprintln!(
        "{}",
        host_command(&["lintian", "--fail-on", "error", &build_package(folder.path(), "1", "gzip")]).run().assert_code(0)
    );
}

#[test]
#[ignore = "long: Debian 12 is made and booted under emulation"]
fn one_command_joins_a_bare_debian() {
    let debian = DebianVm::boot("bookworm", &[]);
    let installed = || debian.sh("dpkg-query --show --showformat '${Package} '; find /etc/systemd/system -type l | sort");
    let before = installed();
    debian.server(&format!("add vm {ADDRESS} --binary {}", debian.stripped_binary()));
    assert_eq!(debian.sh("systemctl is-active roost bird lxc-net nftables | xargs"), "active inactive inactive inactive");
    assert!(debian.sh("roost doctor").contains("new containers get the profile roost-default"));
    debian.lab.ok(&words("run -d vm:web tiny -- /bin/httpd -f -h /www"));
    assert_eq!(debian.lab.ok(&words("run --rm s1:client tiny -- /bin/wget -qO- http://web.internal")).text(), "tiny");
    debian.server("delete vm --force");
    assert_eq!(debian.sh(FIND_LEFTOVERS), "");
    assert_eq!(installed(), before);
}

#[test]
#[ignore = "long: Debian is made and booted under emulation"]
fn a_bare_debian_becomes_a_manager_and_is_upgraded_under_systemd() {
    // All members need the same version of etcd, so the machine has the host's release.
    let release = host_command(&["sh", "-c", ". /etc/os-release; echo $VERSION_CODENAME"]).run().assert_code(0);
    let debian = DebianVm::boot(release.text(), &[]);
    let run = |line: &str| debian.lab.command(&words(line)).timeout(LONG_TIMEOUT).run().assert_code(0);
    let installed = || debian.sh("dpkg-query --show --showformat '${Package} '; find /etc/systemd/system -type l | sort");
    let (packages, file) = (installed(), debian.stripped_binary());
    debian.server(&format!("add vm {ADDRESS} --manager --binary {file}"));
    assert_eq!(debian.sh("test -x /usr/bin/etcd; systemctl show -P LoadState etcd"), "masked");
    run("run -d --stop-timeout 0 vm:web tiny -- /bin/httpd -f -h /www");
    let service = || debian.sh("systemctl show -p MainPID -p NRestarts -p ActiveState roost");
    let upgraded = |process: &str| format!("cat /proc/[0-9]*/cmdline | grep -qa '/binaries/[0-9a-f]*/roost.{process}'");
    let (before, container) = (service(), debian.lab.container("web").pid.unwrap());

    host_command(&["truncate", "--size", "+1", &file]).run().assert_code(0);
    run(&format!("cluster upgrade {file}"));
    debian.sh(&format!("{}; {}", upgraded("agent"), upgraded("manager")));
    assert_eq!(service(), before);
    run("cluster upgrade --confirm");
    debian.sh(&format!("systemctl restart roost; {}", upgraded("daemon")));
    eventually(TIMEOUT, "the container is found again", || debian.ssh("roost exec web -- /bin/true").run().code == 0);
    assert_eq!(debian.lab.container("web").pid, Some(container));

    run("server demote vm");
    debian.server("delete vm --force");
    assert_eq!(debian.sh(FIND_LEFTOVERS), "");
    assert_eq!(installed(), packages);
}

#[test]
#[ignore = "long: Debian 12 is made and booted under emulation"]
fn the_package_on_debian_12() {
    install_upgrade_and_purge("bookworm");
}

#[test]
#[ignore = "long: Debian 13 is made and booted under emulation"]
fn the_package_on_debian_13() {
    install_upgrade_and_purge("trixie");
}

#[test]
#[ignore = "long: Roost is cross-compiled, and Debian 12 for arm64 is made and booted under emulation"]
fn the_package_on_arm64() {
    let debian = DebianVm::boot_arm64("bookworm");
    debian.install_and_start();
    assert_eq!(debian.sh("dpkg-query --show --showformat '${Architecture}' roost"), "arm64");
    // The program in `tiny` is the host's, so the machine makes an image with its own.
    debian.sh("apt-get download busybox-static; dpkg-deb --extract busybox-static_*.deb busybox");
    debian.sh("mkdir page; tar -C page -xf /mnt/tiny.tar; cp busybox/bin/busybox page/bin; tar -C page -cf page.tar .");
    debian.sh("roost image import page.tar --name page");
    debian.sh("roost run -d web page -p 8080:80 -- /bin/httpd -f -h /www");
    eventually(TIMEOUT, "the page is served", || debian.lab.curl(&format!("http://{ADDRESS}:8080")).text() == "tiny");
    assert_eq!(debian.sh("roost exec web -- /bin/busybox uname -m"), "aarch64");
    assert_eq!(debian.sh("roost exec web -- /bin/busybox grep Seccomp: /proc/1/status"), "Seccomp:\t2");

    // The command line and the builder must both select the longer stage.
    let stages = r"FROM page AS on-amd64\nFROM page AS on-arm64\nRUN busybox uname -m >/built\nFROM on-$TARGETARCH\n";
    debian.sh(&format!("mkdir source; printf '{stages}' >source/Dockerfile"));
    assert!(debian.sh("roost build source -t built --dry-run && exit 1; test $? = 2").contains("in 3 steps"));
    debian.sh("roost build source -t built");
    assert_eq!(debian.sh("roost run --rm built -- /bin/busybox cat /built"), "aarch64");
}

fn install_upgrade_and_purge(release: &str) {
    let debian = DebianVm::boot(release, &["1", "2"]);
    debian.install_and_start();
    debian.sh("roost run -d web tiny -p 8080:80 -v data:/srv -- /bin/httpd -f -h /www");
    let processes = || ["roost inspect -f '{{.State.Pid}}' web", "systemctl show -P MainPID roost"].map(|line| debian.sh(line));
    let [container, daemon] = processes();

    let load = Requests::start_with(&debian.lab.netns(OUTSIDE), |_| {
        // Pause between requests, to leave the emulated CPU time for the upgrade.
        std::thread::sleep(std::time::Duration::from_millis(100));
        Client::get(format!("{ADDRESS}:8080").parse().unwrap()).map(Some).map_err(|error| error.to_string())
    });
    debian.sh("dpkg -i /mnt/*-2_*.deb; systemctl is-active roost");
    eventually(TIMEOUT, "the container is found again", || debian.ssh("roost exec web -- /bin/true").run().code == 0);
    let after = processes();
    let load = load.stop();
    eprintln!("container {container}, daemon {daemon}, then {after:?}; {load:?}\n{}", debian.sh("roost events"));
    load.assert_none_lost(50);
    assert!(after[0] == container && after[1] != daemon);
    assert_eq!(debian.sh("roost run --rm tiny -- /bin/true; systemctl show -P NRestarts roost"), "0");
    check_healing(&debian);

    debian.sh(&format!("dpkg --remove roost; test -d /proc/{container} -a -d /var/lib/roost/agent/volumes/data"));
    debian.sh(&format!("dpkg --purge roost; test ! -d /proc/{container}"));
    assert_eq!(debian.sh(&format!("nft list ruleset; {FIND_LEFTOVERS}")), "");
}

/// Kills the program of a job's only instance, and waits until another one runs.
fn check_healing(debian: &DebianVm) {
    let program = || debian.sh("grep -slx sleep /proc/[0-9]*/comm | cut -d/ -f3");
    debian.sh("roost job add tiny 1 --name worker --stop-timeout 0 -- /bin/sleep 3600");
    let killed = program();
    debian.sh(&format!("kill -KILL {killed}"));
    eventually(TIMEOUT, "the job runs again", || !["", &killed].contains(&program().as_str()));
}
