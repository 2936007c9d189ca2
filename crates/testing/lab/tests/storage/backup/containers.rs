//! Tests backups of containers and databases: consistency, hooks, and checks in throw-away copies.

use super::{assert_no_leftovers, backup_view, file, repository, restore_points, sh, wait_for_volumes};
use crate::{TIMEOUT, fails, ok, script, volume_dir, words};
use lab::{Lab, eventually};
use nix::{sys::signal, unistd::Pid};
use std::fs;

/// The Dockerfile of a program that appends lines to its writable layer and to its volume in turn. In a consistent copy the two
/// counts differ by at most one.
const IMAGE: &str = r#"FROM tiny
LABEL roost.backup.before="touch /data/locked" roost.backup.after="rm -f /data/locked"
CMD test -e /count || while :; do echo >> /count; echo >> /data/count; sleep 0.002; done & exec httpd -f -p 0.0.0.0:80 -h /www
"#;
const CONSISTENT: &str =
    "test -s /count && test -e /data/locked && test $(( ($(wc -l < /count) - $(wc -l < /data/count)) >> 1 )) = 0";

#[test]
fn a_container_is_saved_at_one_moment_and_checked_in_a_copy() {
    let lab = &Lab::with_tiny(1);
    fs::create_dir(file(lab, "image")).unwrap();
    fs::write(file(lab, "image/Dockerfile"), IMAGE).unwrap();
    ok(lab, &format!("build -t counter {}", file(lab, "image")));
    ok(lab, "run -d --name app --stop-timeout 0 -v data:/data -p 8080:80 --health-tcp 80 counter");
    script(lab, "exec app", "rm /etc/group; until test -s /data/count; do sleep 0.1; done");
    wait_for_volumes(lab, 1);
    assert!(ok(lab, &format!("backup add app --to {}", repository(lab))).stderr.contains("checked app"));
    crate::fails(lab, "rename app other", 4, "backup app saves app");
    check_hooks(lab);
    check_failed_after_hook(lab);
    check_proofs(lab);
    check_restores(lab);
    assert_no_leftovers(lab, "s1");
}

fn check_hooks(lab: &Lab) {
    let is_locked = || volume_dir(lab, "s1", "data").join("locked").exists();
    lab.ok(&["backup", "set", "app", "--before", "touch /data/locked; exit 9"]);
    fails(lab, "backup run app", 1, "before hook of app failed");
    assert!(!is_locked());
    lab.ok(&["backup", "set", "app", "--before", "touch /data/locked; sleep 600"]);
    let kill = |part| signal::kill(Pid::from_raw(lab.roost_process("s1", part).unwrap().pid), signal::SIGKILL).unwrap();
    let interruptions: [&dyn Fn(); 3] = [&|| drop(ok(lab, "backup cancel app")), &|| kill("agent"), &|| kill("manager")];
    for interrupt in interruptions {
        ok(lab, "backup run app --detach");
        eventually(TIMEOUT, "the before hook runs", is_locked);
        fails(lab, "backup run app", 4, "is busy");
        interrupt();
        eventually(TIMEOUT, "the after hook runs", || !is_locked() && lab.roost(&words("backup points app")).code == 0);
        eventually(TIMEOUT, "the run ends", || {
            backup_view(lab, "app").activity.is_none() && ok(lab, "ls").stdout.contains("running")
        });
    }
    assert_eq!(restore_points(lab, "app").len(), 1);
}

fn check_failed_after_hook(lab: &Lab) {
    lab.ok(&["backup", "set", "app", "--before", "touch /data/locked", "--after", "rm -f /data/locked; exit 9"]);
    fails(lab, "backup run app", 1, "is complete, but on s1, the after hook of app failed");
    assert_eq!(restore_points(lab, "app").iter().map(|point| point.complete).collect::<Vec<_>>(), [true, true]);
    lab.ok(&["backup", "set", "app", "--after", "rm -f /data/locked"]);
}

fn check_proofs(lab: &Lab) {
    let alone = format!("{CONSISTENT} && test \"$(ls /sys/class/net | grep eth)\" = '' && touch /data/checked");
    lab.ok(&["backup", "set", "app", "--before", r#"["touch", "/data/locked"]"#, "--check", &alone]);
    ok(lab, "backup run app");
    assert!(!volume_dir(lab, "s1", "data").join("checked").exists());
    // The hooks of a stopped container are skipped.
    ok(lab, "stop app");
    ok(lab, "backup set app --before false --check false --hook-timeout 2s");
    fails(lab, "backup run app", 1, "the restored copy of app fails its check");
}

fn check_restores(lab: &Lab) {
    let point = restore_points(lab, "app").remove(0).id;
    let restore = |flags: &str, name: &str| {
        ok(lab, format!("backup restore app --point {point} {flags}").trim());
        ok(lab, &format!("start {name}"));
        script(lab, &format!("exec {name}"), &format!("{CONSISTENT} && ! test -e /etc/group"));
    };
    restore("--replace", "app");
    restore("--as old", "old");
    for line in ["rm -f app old", "volume delete data", "image delete counter", "image prune"] {
        eventually(TIMEOUT, line, || lab.roost(&words(line)).code == 0);
    }
    restore("", "app");
    eventually(TIMEOUT, "its port answers", || lab.curl("http://10.200.0.1:8080/").text() == "tiny");
}

#[test]
#[ignore = "long: restores both database engines"]
fn a_database_is_proven_by_its_own_engine() {
    let lab = &Lab::up(1);
    let to = repository(lab);
    for (app, engine) in [("postgresql", "postgresql"), ("mariadb", "mysql")] {
        lab.import_app_image(app);
        let slow = |line: &str| lab.command(&words(line)).timeout(TIMEOUT * 3);
        let sql = |text: &str| slow(&format!("db shell {app} shop")).stdin(text).run().assert_code(0).stdout;
        slow(&format!("db add {engine} s1 ann shop -n {app}")).run().assert_code(0);
        sql("CREATE TABLE t (n INT); INSERT INTO t VALUES (4711);");
        assert!(slow(&format!("backup add {app} --to {to}")).run().assert_code(0).stderr.contains(&format!("checked {app}")));
        sql("DROP TABLE t;");
        for line in ["db stop", "backup restore --replace", "db start"] {
            slow(&format!("{line} {app}")).run().assert_code(0);
        }
        assert!(sql("SELECT n FROM t;").contains("4711"));
    }
    ok(lab, "db stop postgresql");
    sh(lab, "s1", "echo damaged > /var/lib/roost/agent/volumes/postgresql.db/postgresql/global/pg_control");
    fails(lab, "backup run postgresql", 1, "fails its check");
}

#[test]
#[ignore = "long: makes an image of Debian 12, and restores a database"]
fn a_restored_database_runs_on_the_release_that_saved_it() {
    let lab = &Lab::up(1);
    let to = repository(lab);
    ["postgresql", "postgresql@bookworm"].iter().for_each(|app| lab.import_app_image(app));
    let slow = |line: &str| lab.command(&words(line)).timeout(TIMEOUT * 3);
    let run = |line: &str| drop(slow(line).run().assert_code(0));
    let sql = |name: &str, text: &str| slow(&format!("db shell {name} shop")).stdin(text).run().assert_code(0).stdout;
    for (name, flags, version) in [("old", " --engine-version 15", "PostgreSQL 15."), ("new", "", "PostgreSQL 17.")] {
        run(&format!("db add postgresql s1 ann shop -n {name}{flags}"));
        sql(name, "CREATE TABLE t AS SELECT 4711 AS n;");
        run(&format!("backup add {name} --to {to}"));
        run(&format!("backup restore {name} --as {name}-copy"));
        run(&format!("db add postgresql s1 ann shop -n {name}-copy"));
        let found = sql(&format!("{name}-copy"), "SELECT n, version() FROM t;");
        assert!(found.contains("4711") && found.contains(version), "{found}");
    }
    run("db stop new-copy");
    fails(lab, "backup restore old --as new-copy --replace", 4, "needs Debian bookworm");
}
