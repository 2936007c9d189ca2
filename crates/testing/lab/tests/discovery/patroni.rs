//! Tests that Debian's Patroni elects the primary of two PostgreSQL servers through a discovery endpoint.

use lab::{Background, Lab, TestCommand, command_line::words, eventually, unpack_debs};
use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, chown},
    path::PathBuf,
    process::Command,
    time::Duration,
};

/// Longest wait for a database to start or to take over, on a loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(240);
/// How long the former leader is watched after the partition has healed: four iterations of Patroni's main loop.
const AFTER_HEALING: Duration = Duration::from_secs(40);
/// The user and group `nobody`. PostgreSQL refuses to run as root.
const UNPRIVILEGED_ID: u32 = 65_534;
/// The addresses of the discovery endpoints on s1, which runs the manager, and on s2.
const ENDPOINTS: [&str; 2] = ["10.0.4.10", "10.0.5.10"];

/// Patroni with its PostgreSQL on one server. Its log is printed if the test fails.
struct Member {
    patroni: Background,
    /// The directory with the data and the Unix socket. The test can reach the socket even while the server is partitioned.
    dir: PathBuf,
}

impl Member {
    fn start(lab: &Lab, server: &str, endpoint: &str) -> Self {
        let (root, programs) = packages();
        let dir = lab.files().join(server);
        fs::set_permissions(lab.files(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(&dir).unwrap();
        chown(&dir, Some(UNPRIVILEGED_ID), Some(UNPRIVILEGED_ID)).unwrap();
        let (path, address) = (dir.display().to_string(), lab.address(server).to_string());
        let values =
            [("SERVER", server), ("ENDPOINT", endpoint), ("ADDRESS", &address), ("PROGRAMS", &programs), ("FOLDER", &path)];
        let config = values.iter().fold(include_str!("patroni.yml").to_owned(), |text, (name, value)| text.replace(name, value));
        fs::write(dir.join("patroni.yml"), config).unwrap();
        // Overlay the unpacked packages on `/usr` in a private mount namespace, so that their files appear at the usual paths.
        let script = format!(
            "mount -t overlay -o lowerdir=$0/usr:/usr overlay /usr && cd $1 && exec setpriv --reuid={UNPRIVILEGED_ID} --regid={UNPRIVILEGED_ID} \
             --clear-groups env -i PATH=/usr/bin LC_ALL=C.UTF-8 patroni patroni.yml"
        );
        let patroni =
            lab.exec_on(server, &["unshare", "--mount", "sh", "-c", &script, &root.display().to_string(), &path]).start();
        Self { patroni, dir }
    }

    /// Runs an SQL statement and returns its output, or `None` if it failed.
    fn query(&self, sql: &str) -> Option<String> {
        let mut psql = Command::new("psql");
        psql.args(["-XqAtw", "-U", "postgres", "-c", sql, "-h"]).arg(&self.dir);
        let out = TestCommand::new(psql).env("PGCONNECT_TIMEOUT", "5").run();
        (out.code == 0).then(|| out.text().to_owned())
    }

    fn accepts_write(&self) -> bool {
        self.query("insert into marks default values").is_some()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}:\n{}{}", self.dir.display(), self.patroni.stdout(), self.patroni.stderr());
        }
    }
}

/// Unpacks Patroni and PostgreSQL. Returns the root of the unpacked tree and the directory of PostgreSQL's programs.
fn packages() -> (PathBuf, String) {
    let mut apt = Command::new("apt-cache");
    apt.args(["depends", "--important", "postgresql"]);
    let depends = TestCommand::new(apt).run().assert_code(0);
    let version = depends.stdout.lines().find_map(|line| line.trim().strip_prefix("Depends: postgresql-")).unwrap();
    let root = unpack_debs("host", &["patroni", "python3-consul", &format!("postgresql-{version}")]);
    (root, format!("/usr/lib/postgresql/{version}/bin"))
}

/// Partitions the leader's server, and heals the partition after the other member has taken over.
fn fail_over(leader_endpoint: &str) {
    let lab = &Lab::up(2);
    for line in ["setsubnet s1 10.0.4.0/24", "setsubnet s2 10.0.5.0/24"] {
        lab.ok(&words(line));
    }
    for (server, address) in ["s1", "s2"].into_iter().zip(ENDPOINTS) {
        lab.command(&["addep", server, address]).timeout(START_TIMEOUT).run().assert_code(0);
    }
    let old = Member::start(lab, "s2", leader_endpoint);
    eventually(START_TIMEOUT, "s2 is the primary", || old.query("create table marks (at timestamptz default now())").is_some());
    let new = Member::start(lab, "s1", ENDPOINTS[0]);
    eventually(START_TIMEOUT, "s1 follows s2", || {
        new.query("select count(*) from marks").is_some() && new.patroni.stderr().contains("following a leader (s2)")
    });
    assert!(old.accepts_write() && !new.accepts_write());

    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    eventually(START_TIMEOUT, "s1 takes over", || new.accepts_write());
    assert!(!old.accepts_write(), "both members accept writes during the partition");

    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
    let healed = base::env::instant();
    eventually(START_TIMEOUT, "s2 is a standby that knows the new leader", || {
        assert!(!old.accepts_write(), "both members accept writes after the partition");
        healed.elapsed() > AFTER_HEALING
            && old.patroni.stderr().contains("Lock owner: s1")
            && old.query("select pg_is_in_recovery()").as_deref() == Some("t")
    });
    assert!(new.accepts_write());
    assert!(!old.patroni.stderr().contains("promoted self"), "s2 promoted itself again");
}

#[test]
#[ignore = "long: Patroni fails over with its default times"]
fn patroni_has_one_primary_when_its_leader_loses_the_endpoint() {
    fail_over(ENDPOINTS[0]);
}

/// Checks the case in which the leader is partitioned together with its discovery endpoint. That endpoint still answers, and its
/// stale copy of the state still shows the leader as the holder of the lock.
#[test]
#[ignore = "long: Patroni fails over with its default times"]
fn patroni_has_one_primary_when_its_leader_is_cut_off_with_its_endpoint() {
    fail_over(ENDPOINTS[1]);
}
