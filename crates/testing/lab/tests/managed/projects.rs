//! Tests a database, a load balancer and a backup in a project whose quota is used up.

use crate::{BACKEND_SCRIPT, TIMEOUT, cluster, file, ok, pages, words};
use api::image::ImageRecord;
use lab::{Lab, OUTSIDE, TestCommand, eventually};
use std::fs;

/// Builds a command that runs outside the cluster, with the contexts of the deployer.
fn laptop(lab: &Lab, args: &[&str]) -> TestCommand {
    lab.command_on(OUTSIDE, args).env("ROOST_CONTEXT", "").env("XDG_CONFIG_HOME", &file(lab, "config")).timeout(TIMEOUT * 3)
}

/// Builds a command of the deployer in `shop`. The arguments in `more` may contain spaces.
fn alice(lab: &Lab, line: &str, more: &[&str]) -> TestCommand {
    laptop(lab, &[&words("--context alice --project shop")[..], &words(line), more].concat())
}

#[test]
#[ignore = "long: runs PostgreSQL and HAProxy from packages, and restic"]
fn a_deployer_runs_managed_services_that_an_administrator_backs_up() {
    let lab = &cluster(2, &["postgresql", "haproxy"]);
    for image in lab.get::<Vec<ImageRecord>>(&words("image list")) {
        ok(lab, &format!("image share {}", image.name));
    }
    for line in ["project add shop --instances 4 --port-range 8000", "user add alice", "user grant alice deployer --project shop"]
    {
        ok(lab, line);
    }
    laptop(lab, &words("context add --name alice"))
        .stdin(ok(lab, "token create --user alice --link").stdout)
        .run()
        .assert_code(0);
    let run = |line: &str| alice(lab, line, &[]).run().assert_code(0);
    let sql = |text: &str| alice(lab, "db shell db orders", &[]).stdin(text).run().assert_code(0).stdout;

    alice(lab, "job add --stop-timeout 0 --health-tcp 80 --name web tiny 2 -- /bin/sh -c", &[BACKEND_SCRIPT])
        .run()
        .assert_code(0);
    run("lb add haproxy s1 -n lb -b job:web:80 -p 8000:80");
    let url = format!("http://{}:8000/", lab.address("s1"));
    eventually(TIMEOUT, "both instances answer", || {
        pages(lab, &url, 20).iter().filter(|page| page.starts_with("web")).count() == 2
    });
    run("db add postgresql s2 ann orders -n db -p secret");
    run("db allow db job:web");
    eventually(TIMEOUT, "the job reaches its database", || {
        alice(lab, "exec web/1 -- nc -w 1 db 5432 -e /bin/true", &[]).run().code == 0
    });
    sql("CREATE TABLE t (n INT); INSERT INTO t VALUES (4711);");
    alice(lab, "job scale web 3", &[]).run().assert_code(4);
    assert!(lab.containers().is_empty());

    fs::write(file(lab, "passphrase"), "a long passphrase").unwrap();
    let add = format!("backup add db --to {} --passphrase-file {}", file(lab, "repository"), file(lab, "passphrase"));
    alice(lab, &add, &[]).run().assert_code(5);
    assert!(!lab.files().join("repository").exists());
    let added = ok(lab, &format!("--project shop {add}"));
    assert!(added.stderr.contains("checked db"), "{added}");
    sql("DROP TABLE t;");
    run("db stop db");
    alice(lab, "backup restore --replace db", &[]).run().assert_code(5);
    lab.fails(&words("backup restore --replace db"), 3);
    ok(lab, "--project shop backup restore --replace db");
    run("db start db");
    assert!(sql("SELECT n FROM t;").contains("4711"));

    ok(lab, "project delete shop --force");
    for list in ["ls", "volume list", "backup list"] {
        eventually(TIMEOUT, list, || ok(lab, &format!("--all-projects {list} -q")).stdout.is_empty());
    }
}
