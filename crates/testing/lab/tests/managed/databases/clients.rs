//! Tests allowing jobs, networks and the whole cluster as clients of a database.

use crate::{TIMEOUT, assert_rejected, cluster, ok, words};
use lab::{Lab, eventually};

#[test]
#[ignore = "long: five containers run the image of the engine"]
fn postgresql_admits_named_clients() {
    admits_named_clients("postgresql", "postgresql", "PGPASSWORD=secret PGCONNECT_TIMEOUT=3 psql -XqAtw -h db -U ann shop -c");
}

#[test]
#[ignore = "long: the same as for PostgreSQL"]
fn mariadb_admits_named_clients() {
    admits_named_clients("mysql", "mariadb", "MYSQL_PWD=secret mariadb --connect-timeout=3 -N -h db -u ann shop -e");
}

/// Checks a database's client allow list. `client` is the command line of the engine's client, without the final SQL statement.
fn admits_named_clients(engine: &str, app: &str, client: &str) {
    let lab = &cluster(2, &[app]);
    let added = ok(lab, &format!("db add {engine} s1 ann shop -n db -p secret"));
    assert!(added.stderr.contains("10.0.1.0/24: containers on s1 may connect"), "{added}");
    let (image, pid) = (lab.container("db").image, lab.container("db").pid);
    // Each instance connects once, immediately after it starts.
    let script = format!("{client} 'SELECT 41 + 1' || echo blocked; exec sleep 600");
    let start =
        |line: &str| lab.ok(&[&words(line)[..], &["--stop-timeout", "0", "--entrypoint", "sh", &image, "-c", &script]].concat());
    let connects = |name: &str| lab.roost(&["exec", name, "--", "sh", "-c", &format!("{client} 'SELECT 1'")]).code == 0;
    ok(lab, "network add blue");
    ok(lab, "server set s2 zone=far");
    start("run -d --name s2:other");
    start("run -d --name s2:apart --network blue");
    lab.ok(&[
        "job",
        "add",
        &image,
        "1",
        "--name",
        "web",
        "--require",
        "zone=far",
        "--detach",
        "--stop-timeout",
        "0",
        "--entrypoint",
        "sh",
        "--",
        "-c",
        &script,
    ]);
    eventually(TIMEOUT, "the job runs", || lab.roost(&["exec", "web/1", "true"]).code == 0);
    check_denial_is_explained(lab);

    ok(lab, "db allow db web");
    assert!(connects("web/1") && !connects("other"));
    ok(lab, "network check web/1 db");
    ok(lab, "server set s1 zone=far");
    ok(lab, "job scale web 3");
    assert_eq!([first_try(lab, "web/2"), first_try(lab, "web/3")], ["42", "42"]);
    ok(lab, "drain s2");
    assert_eq!(first_try(lab, "web/1"), "42");

    ok(lab, "db allow db --add network:blue");
    eventually(TIMEOUT, "the network is admitted", || connects("apart"));
    assert!(connects("web/2"));
    assert_rejected(
        lab,
        &[("db allow db job:wbe", 3, "no job wbe"), ("db allow db --remove cluster", 3, "which has network:blue, job:web")],
    );
    ok(lab, "db allow db cluster");
    assert!(connects("other"));
    assert_eq!(lab.container("db").pid, pid);
}

fn check_denial_is_explained(lab: &Lab) {
    let range = "it allows only 10.0.1.0/24 (containers on s1)";
    let check = lab.roost(&words("network check web/1 db -o json")).assert_code(1);
    assert!(check.stdout.contains(range) && check.stdout.contains("roost db allow db --add job:web"), "{check}");
    assert!(ok(lab, "why web/1").stdout.contains(range));
    assert!(ok(lab, "why db").stdout.contains("others  get no answer, such as web/1"));
}

/// Waits for an instance's first connection attempt and returns its output.
fn first_try(lab: &Lab, instance: &str) -> String {
    lab::eventually_some(TIMEOUT, "the first connection attempt", || {
        Some(lab.roost(&["logs", instance]).text().to_owned()).filter(|text| !text.is_empty())
    })
}
