//! Tests that pools keep their files through replacements, faults and a restore of the manager, and report what is wrong.

mod fixture;
mod random;

use crate::{TIMEOUT, fails, ok, words};
use api::volume::shared_health::StorageState;
use fixture::Fixture;
use lab::eventually;
use std::time::Duration;

/// Repeats a change until Roost allows it.
#[track_caller]
fn insist(pool: &Fixture, line: &str) {
    // Each attempt makes every server examine its parts.
    let pause = || std::thread::sleep(Duration::from_secs(1));
    eventually(TIMEOUT * 4, line, || pool.change(line).inspect_err(|_| pause()).is_ok());
}

#[track_caller]
fn wait_for_alert(pool: &Fixture, summary: &str) {
    eventually(TIMEOUT * 2, summary, || pool.lab.roost(&words("alert list -o json")).stdout.contains(summary));
}

#[track_caller]
fn wait_for_no_alert(pool: &Fixture) {
    pool.settle();
    eventually(TIMEOUT * 2, "the alerts resolve", || !pool.lab.roost(&words("alert list")).stdout.contains("tank"));
}

/// Replaces parts as fast as Roost allows, takes one back, and grows the pool.
fn replace_and_grow(pool: &mut Fixture, grown: &[&str]) {
    let first = pool.spec().parts;
    for old in &first[1..] {
        let new = pool.add_disk(old.server.as_str());
        insist(pool, &format!("pool replace tank {old} {new}"));
    }
    insist(pool, &format!("pool replace tank s4 {}", first[1]));
    let more = Vec::from_iter(grown.iter().map(|server| pool.add_disk(server).to_string()));
    insist(pool, &format!("pool grow tank {}", more.join(" ")));
    pool.settle();
    pool.wait_for_writes(10);
}

#[test]
fn gluster_keeps_its_files_through_replacements_and_a_restore() {
    let pool = &mut Fixture::new("gluster");
    pool.assert_appended_lines_are_read();
    pool.back_up();
    replace_and_grow(pool, &fixture::HOSTS);
    pool.restore_manager();
    pool.settle();
    pool.assert_healthy_means_writable();
    pool.assert_nothing_lost("s1", 0);
}

#[test]
fn moosefs_keeps_its_files_through_replacements() {
    let pool = &mut Fixture::new("moosefs");
    pool.assert_appended_lines_are_read();
    replace_and_grow(pool, &["s5"]);
    pool.assert_healthy_means_writable();
    pool.assert_nothing_lost("s1", 0);
}

/// Checks that a closed port, a full disk and a failed disk are named and raise alerts, and that the failed disk can be replaced.
fn report_faults(kind: &str) {
    let pool = &mut Fixture::new(kind);
    ok(&pool.lab, "alert settings --fire-after 10s --resolve-after 10s --disk-percent 100");
    let parts = pool.spec().parts;
    let (other, last) = (&parts[1], &parts[2]);

    pool.block_ports("s5");
    pool.wait_for_problem(&[&format!("cannot connect to s5: let TCP port {} through", last.port)]);
    wait_for_alert(pool, &format!("let TCP port {} through", last.port));
    pool.open_ports("s5");
    wait_for_no_alert(pool);

    pool.fill_disk(last);
    pool.wait_for_problem(&[&last.path, "no space left"]);
    wait_for_alert(pool, "pool tank is full");
    pool.empty_disk(last);
    wait_for_no_alert(pool);

    pool.fail_disk(last);
    pool.wait_for_problem(&[&last.path, "its disk has failed"]);
    wait_for_alert(pool, "pool tank has a failing disk");
    assert!(pool.lab.roost(&words("why tank")).stdout.contains("roost pool replace tank s5"));
    fails(&pool.lab, "server delete s4 --force --no-uninstall", 4, "may have the only current copy");
    pool.wait_for_writes(3);
    let new = pool.add_disk("s5");
    insist(pool, &format!("pool replace tank s5 {new}"));
    pool.settle();

    // The files must now be readable without the second part.
    pool.fail_disk(other);
    pool.wait_for_problem(&[&other.path, "its disk has failed"]);
    pool.assert_nothing_lost("s1", 0);
}

#[test]
#[ignore = "long: waits for an alert after each fault"]
fn gluster_reports_closed_ports_and_full_and_failed_disks() {
    report_faults("gluster");
}

#[test]
#[ignore = "long: waits for an alert after each fault"]
fn moosefs_reports_closed_ports_and_full_and_failed_disks() {
    report_faults("moosefs");
}

#[test]
#[ignore = "long: waits for a pool to heal"]
fn a_moosefs_master_with_a_failed_disk_stops_and_forgets_no_file() {
    let pool = &Fixture::new("moosefs");
    let master = pool.spec().parts.remove(0);
    pool.fail_disk(&master);
    // Until Roost notices, the master accepts changes that only the metaloggers store.
    pool.wait_for("the master stops", |health| health.state == StorageState::Down);
    pool.power_off("s3");
    pool.power_on("s3");
    pool.settle();
    pool.wait_for_writes(3);
    pool.assert_nothing_lost("s1", 0);
    assert_eq!(pool.spec().parts.len(), 3, "the former master's part stays");
}

#[test]
#[ignore = "long: waits for a pool to heal"]
fn a_moosefs_master_recovers_from_a_change_log_with_an_incomplete_line() {
    let pool = &Fixture::new("moosefs");
    let master = pool.spec().parts.remove(0);
    pool.power_off("s3");
    pool.edit_disk(&master, r#"printf '9999: 1|CREA\0\0' >>"$0/part/meta/changelog.0.mfs""#);
    pool.power_on("s3");
    pool.settle();
    pool.wait_for_writes(3);
    pool.assert_nothing_lost("s1", 0);
    assert_eq!(pool.spec().master_part(), Some(&master), "no promotion was needed");
}

#[test]
#[ignore = "long: waits for a pool to heal"]
fn a_moosefs_metalogger_that_has_continued_an_incomplete_line_can_be_promoted() {
    let pool = &Fixture::new("moosefs");
    let parts = pool.spec().parts;
    pool.fail_disk(&parts[0]);
    pool.wait_for("the master stops", |health| health.state == StorageState::Down);
    // A metalogger flushes its log once a second, and would write to the file that sed replaces.
    std::thread::sleep(std::time::Duration::from_secs(3));
    // Each metalogger has written only a part of its twentieth change, and has downloaded that change when it started again.
    let script = r#"cd "$0/meta"; head -n 20 changelog_ml.0.mfs >changelog_ml_back.1.mfs
        sed -i '20{s/.....$//;N;s/\n//}' changelog_ml.0.mfs"#;
    for logger in &parts[1..] {
        pool.lab.exec_on(logger.server.as_str(), &["sh", "-ec", script, &logger.path]).run().assert_code(0);
    }
    eventually(TIMEOUT * 2, "a metalogger is promoted", || pool.change("pool promote tank").is_ok());
    pool.wait_for_writes(3);
    pool.assert_nothing_lost("s1", 0);
}

#[test]
#[ignore = "long: copies from a busy pool"]
fn a_backup_keeps_a_file_that_other_servers_replace_all_the_time() {
    let pool = &Fixture::new("gluster");
    let (lab, volume) = (&pool.lab, "/run/roost/mounts/tank/.volumes/spool");
    ok(lab, "volume add spool --source tank");
    let script = r#"cd "$0"; while sleep 0.05; do n=$((n + 1)); mkdir $1-$n; echo $n >$1-$n/a; rm -rf $1-$((n - 6))
        echo $n >$1.new; mv $1.new $1; done"#;
    let _writers = ["s3", "s4"].map(|server| lab.exec_on(server, &["sh", "-c", script, volume, server]).start());
    eventually(TIMEOUT, "both have written", || {
        lab.exec_on("s1", &["sh", "-c", r#"cat "$0/s3" "$0/s4""#, volume]).run().code == 0
    });
    let top = lab.files().display();
    std::fs::write(lab.files().join("passphrase"), "correct horse battery").unwrap();
    ok(lab, &format!("backup add volume/spool --paused --to {top}/repository --passphrase-file {top}/passphrase"));
    for copy in ["first", "second", "third"] {
        ok(lab, "backup run spool");
        ok(lab, &format!("backup restore spool --as {copy}"));
        let restored = lab.servers().into_iter().map(|server| crate::volume_dir(lab, &server, copy)).find(|path| path.exists());
        assert!(["s3", "s4"].iter().all(|file| restored.as_ref().unwrap().join(file).exists()), "{copy}");
    }
}

#[test]
#[ignore = "long: waits for GlusterFS's test of its disks"]
fn a_gluster_pool_without_free_inodes_stays_readable() {
    let pool = &Fixture::new("gluster");
    pool.spec().parts.iter().for_each(|part| pool.use_all_inodes(part));
    pool.wait_for("the lack is named", |health| health.fix.as_ref().is_some_and(|fix| fix.contains("inodes")));
    // A brick first tests its disk 30 s after its start.
    std::thread::sleep(Duration::from_secs(35));
    pool.assert_nothing_lost("s1", 0);
}
