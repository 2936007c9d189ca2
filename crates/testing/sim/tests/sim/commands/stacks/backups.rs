//! Tests the messages about backups of a stack's parts.

use super::files::{run, write};
use crate::commands::harness::{fails, host_path, ok, with_tiny, words};

const SHOP: &str = "
stack: shop
jobs:
  db: {image: tiny}
  web: {image: tiny, after: [db, shared], mounts: ['data:/data']}
volumes:
  data: {}
backups:
  data: {subject: volume/data, to: /backups, passphrase: {file: passphrase}, paused: true}
  web: {subject: job/web, to: /backups, passphrase: {file: passphrase}, paused: true, hooks: {check: none}}
";

#[test]
fn a_backup_warns_only_about_dependencies_outside_its_stack() {
    with_tiny(1, |lab| {
        write(lab, "passphrase", "correct horse battery");
        ok(lab, "job add tiny 1 --name shared");
        run(lab, "apply", SHOP).assert_code(0);
        ok(lab, "backup run web");
        let warnings = ok(lab, "backup list").stderr;
        assert!(warnings.contains("job shared is not saved") && !warnings.contains("job db is not saved"), "{warnings}");
        fails(lab, "backup add shop --to /backups", 3, "shop is a stack");
        ok(lab, "backup run data");
        fails(lab, "backup restore data --replace", 4, "roost job stop web");
    });
}

#[test]
fn a_failed_first_run_is_not_reported_as_a_refusal() {
    with_tiny(1, |lab| {
        let directory = write(lab, "passphrase", "correct horse battery");
        run(lab, "apply", "stack: shop\nvolumes: {data: {}}\njobs: {web: {image: tiny, mounts: ['data:/data']}}\n")
            .assert_code(0);
        std::fs::remove_dir_all(host_path(&lab.pod("web/1").unwrap(), "/data").unwrap()).unwrap();
        let out = lab.fails(&words(&format!("backup add volume/data --to /backups --passphrase-file {directory}/passphrase")), 1);
        assert!(out.stderr.contains("backup data is stored"), "{out}");
        assert_eq!(lab.fails(&words("backup list -q"), 1).stdout, "data\n");
    });
}

#[test]
fn each_repository_of_a_new_stack_is_created_whether_or_not_its_backups_share_it() {
    with_tiny(1, |lab| {
        write(lab, "passphrase", "correct horse battery");
        ok(lab, "job add tiny 1 --name shared");
        let other = "  zone: {subject: job/db, to: /other, passphrase: {file: passphrase}, paused: true, hooks: {check: none}}\n";
        run(lab, "apply", &format!("{SHOP}{other}")).assert_code(0);
        for repository in ["/backups", "/other"] {
            assert!(sim::stand_ins::backup_worker::snapshots(repository).is_ok(), "{repository}");
        }
    });
}
