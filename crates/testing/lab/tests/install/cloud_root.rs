//! Tests the Debian package on a Debian 13 root file system that is configured like Debian's cloud images.
//!
//! The root runs on the host's kernel, in its own mount and PID namespaces. The installed binary starts a sandbox there, so every
//! process of the cluster sees only Debian 13's files. `ROOST_BIN` names the binary to package. Use a static one, as releases do,
//! because only a static binary can crash on the host's NSS modules.

use crate::{LONG_TIMEOUT, TIMEOUT, debian_vm::build_package, host_command};
use lab::{RootFs, TestCommand, eventually};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/install/cloud_root");
/// A registry address whose host name is not in `/etc/hosts`. On the cloud images, libnss-myhostname resolves it.
const REGISTRY: &str = "registry.localhost:5000";

/// A running Debian 13 root. Dropping it removes the sandbox, and ends all of its processes and mounts.
struct Machine {
    /// The `unshare` process, whose child is the machine's first process.
    unshare: Child,
    first_process: String,
    sandbox: String,
    dir: tempfile::TempDir,
}

impl Machine {
    fn start() -> Self {
        let cache = lab::cached("cloud-root", &[]);
        let (dir, sandbox) = (tempfile::tempdir().unwrap(), format!("rented{}", std::process::id()));
        let mut command = Command::new("unshare");
        command.args(["--mount", "--pid", "--fork", &format!("{SCRIPTS}/machine.sh")]);
        command.arg(cache.join("root")).arg(dir.path()).arg(&sandbox).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut unshare = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(unshare.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        let children = host_command(&["pgrep", "--parent", &unshare.id().to_string()]).run().assert_code(0);
        Self { first_process: children.text().to_owned(), unshare, sandbox, dir }
    }

    /// Returns the host path of the machine's `/srv`.
    fn disk(&self) -> PathBuf {
        self.dir.path().join("srv")
    }

    /// Builds a command that runs on the machine itself, outside the sandbox, where the package mirror is reachable.
    fn command(&self, argv: &[&str]) -> TestCommand {
        let enter = ["nsenter", "--target", &self.first_process, "--mount", "--pid", "env", "-i", "HOME=/root"];
        host_command(&[&enter[..], &["PATH=/usr/sbin:/usr/bin", "DEBIAN_FRONTEND=noninteractive"], argv].concat())
    }

    /// Builds a command that runs a shell script on the sandbox's server s1.
    fn script(&self, script: &str) -> TestCommand {
        self.command(&["roost", "sandbox", "enter", "--name", &self.sandbox, "s1", "--", "sh", "-ec", script])
    }

    /// Runs a script on s1 that must succeed, and returns its output.
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let out = self.script(script).run();
        eprintln!("{:.0?} {script}", out.elapsed);
        assert!(out.code == 0, "{out}\n{}", self.script("tail -n 20 /var/lib/roost/log/*").run().stdout);
        out.text().to_owned()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `wait` closes the standard input of the machine's first process, which then cleans up and exits.
        let _ = self.unshare.wait();
    }
}

#[test]
#[ignore = "long: a Debian 13 root and five images are made from packages"]
fn the_package_works_on_a_debian_13_cloud_root() {
    let machine = &Machine::start();
    install(machine);
    machine.command(&["roost", "sandbox", "up", "--name", &machine.sandbox, "--servers", "2"]).run().assert_code(0);
    RootFs::tiny().write(&machine.disk().join("tiny.tar"));
    machine.sh("roost image import /srv/tiny.tar --name tiny");
    // Run each check on its own thread, so that one failure does not hide the others.
    let checks = [pull_by_host_name, moosefs_volume, backup, balancer_and_site, databases, system_container];
    let failed = checks.into_iter().filter(|check| std::thread::scope(|scope| scope.spawn(|| check(machine)).join().is_err()));
    assert_eq!(failed.count(), 0);
}

fn install(machine: &Machine) {
    build_package(&machine.disk(), "1", "none");
    let script = "apt-get -q update --error-on=any
        apt-get -qy install /srv/roost_*.deb
        apt-get -q --simulate install $(dpkg-query --show --showformat '${Suggests}' roost | tr -d ,)
        roost doctor";
    let out = machine.command(&["sh", "-ec", script]).run().assert_code(0);
    for found in ["nft", "lxc", "mmdebstrap", "restic", "curl"] {
        assert!(out.stdout.contains(&format!("{found} is installed")), "{out}");
    }
}

fn pull_by_host_name(machine: &Machine) {
    let config = "version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: /srv/registry}}\nhttp: {addr: '127.0.0.1:5000'}\n";
    fs::write(machine.disk().join("registry.yml"), config).unwrap();
    machine.sh("setsid --fork docker-registry serve /srv/registry.yml >/dev/null 2>&1");
    eventually(TIMEOUT, "the registry answers", || machine.script("curl -sf 127.0.0.1:5000/v2/").run().code == 0);
    machine.sh("roost tag tiny 127.0.0.1:5000/web:1; roost image push 127.0.0.1:5000/web:1");
    let processes = || machine.sh("pgrep --full '^[^ ]+ (agent|manager)( |$)'");
    let before = processes();
    machine.sh(&format!("roost image pull --insecure {REGISTRY}/web:1"));
    assert_eq!(machine.sh(&format!("roost run --rm {REGISTRY}/web:1 -- /bin/cat /www/index.html")), "tiny");
    assert_eq!(processes(), before, "a name lookup crashed the agent or the manager");
}

fn moosefs_volume(machine: &Machine) {
    assert!(machine.sh("mfsmaster -v").contains("version: 4."));
    machine.sh("roost pool add tank moosefs s1:/srv/tank1 s2:/srv/tank2; roost volume add shared --source tank --size 64M");
    machine.sh("roost run --rm --server s1 -v shared:/v tiny -- /bin/sh -c 'echo marked >/v/file; sync'");
    assert_eq!(machine.sh("roost run --rm --server s2 -v shared:/v tiny -- /bin/cat /v/file"), "marked");
    let file = "/run/roost/mounts/tank/.volumes/shared/file";
    eventually(TIMEOUT, "the file has two copies", || machine.sh(&format!("mfsfileinfo {file}")).matches("VALID").count() == 2);
    let out = machine.script(&format!("truncate --size 100M {file}")).run();
    assert!(out.stderr.contains("quota exceeded"), "{out}");
}

fn backup(machine: &Machine) {
    machine.sh("roost run --rm --server s1 -v notes:/v tiny -- /bin/sh -c 'echo saved >/v/file'
        echo 'a passphrase for this test' >/srv/passphrase
        roost backup add volume/notes --to /srv/backups --passphrase-file /srv/passphrase
        roost run --rm -v notes:/v tiny -- /bin/rm /v/file
        roost backup restore notes --as restored");
    assert_eq!(machine.sh("roost run --rm -v restored:/v tiny -- /bin/cat /v/file"), "saved");
}

fn balancer_and_site(machine: &Machine) {
    machine.sh("roost run -d --name web tiny -- /bin/httpd -f -h /www");
    machine.sh("roost lb add haproxy s1 -n balancer -b web.app:80; roost publish balancer 8000:80");
    machine.sh("roost webserver add s2 -n sites; roost site add sites shop.example.org web.app:80");
    for request in ["10.200.0.1:8000", "-H Host:shop.example.org 10.200.0.2"] {
        eventually(TIMEOUT, request, || machine.script(&format!("curl -sm 5 {request}")).run().stdout == "tiny\n");
    }
}

fn databases(machine: &Machine) {
    for engine in ["mysql", "postgresql"] {
        machine.sh(&format!("roost db add {engine} s1 shop shop -n {engine}"));
        let sql = "CREATE TABLE t (n int); INSERT INTO t VALUES (40000), (321); SELECT sum(n) FROM t;";
        let answer = machine.sh(&format!("echo '{sql}' | roost db shell {engine} shop"));
        assert!(answer.contains("40321"), "{engine}: {answer}");
    }
}

fn system_container(machine: &Machine) {
    machine.sh("roost create s2:box debian/bookworm --type system; roost start box");
    let is_running = || machine.script("roost exec box -- systemctl is-system-running").run().stdout == "running\n";
    eventually(LONG_TIMEOUT, "systemd has booted", is_running);
    for user in ["root", "nobody"] {
        machine.sh(&format!("roost exec --user {user} box -- ping -c 1 -W 5 10.200.0.1"));
    }
    machine.sh("roost exec box -- ip link add inner type bridge; roost stop box");
    let shown: serde_json::Value = serde_json::from_str(&machine.sh("roost show box -o json")).unwrap();
    assert_eq!(shown["exit_code"], 0, "{shown}");
}
