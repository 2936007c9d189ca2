//! Tests the alerts that depend on real connections, responses and disks.

use crate::{cluster, curl, ok, start_backend};
use api::alert::Alert;
use lab::{FullDisk, Lab, RootFs, eventually};
use std::time::Duration;

#[track_caller]
fn wait_for(lab: &Lab, summaries: &[&str]) {
    wait_at_most(240, lab, summaries);
}

#[track_caller]
fn wait_at_most(seconds: u64, lab: &Lab, summaries: &[&str]) {
    eventually(Duration::from_secs(seconds), &format!("the alerts are {summaries:?}"), || {
        std::thread::sleep(Duration::from_secs(3));
        Vec::from_iter(lab.get::<Vec<Alert>>(&["alert", "list"]).into_iter().map(|alert| alert.summary)) == summaries
    });
}

#[test]
#[ignore = "long: waits for the default delays"]
fn a_wrong_port_and_a_failing_page_are_reported() {
    let lab = &cluster(1, &["nginx"]);
    let page = b"#!/bin/sh\nprintf 'Status: 500 Failed\\r\\n\\r\\n'\n";
    lab.import("failing", RootFs::tiny().dir("srv/cgi-bin").program("srv/cgi-bin/index.cgi", page));
    start_backend(lab, "addjob --name web tiny 1");
    ok(lab, "job add failing 1 --name bad -- httpd -f -h /srv");
    // The machine's own disk may be nearly full.
    ok(lab, "alert settings --disk-percent 100");
    ok(lab, "webserver add s1 -n ws");
    for (site, backend, status) in [("good", "web:80", "200"), ("port", "web:81", "502"), ("page", "bad:80", "500")] {
        ok(lab, &format!("site add ws {site}.example job:{backend}"));
        let url = format!("--connect-to ::{}: {site}.example/?[1-12]", lab.address("s1"));
        assert_eq!(curl(lab, &format!("-o /dev/null -w %{{http_code}} {url}")), status.repeat(12));
    }
    wait_for(lab, &["site port.example is down", "site page.example returns many errors"]);
    assert!(ok(lab, "alert show port.example").stdout.contains("accepts no connections"));
}

#[test]
#[ignore = "long: waits for the default delays"]
fn the_only_manager_reports_that_its_own_disk_is_full() {
    let lab = &Lab::up(1);
    lab.use_small_disks(192, 8_000);
    let full = FullDisk::fill(&lab.server_dir("s1").join("lib"));
    wait_for(lab, &["the disk of s1 is full"]);
    drop(full);
    wait_for(lab, &[]);
}

#[test]
#[ignore = "long: volumes are measured every five minutes"]
fn a_full_volume_is_reported_until_it_grows() {
    let lab = &Lab::with_tiny(1);
    // The machine's own disk may be nearly full.
    lab.use_small_disks(1_024, 8_000);
    ok(lab, "volume add data --size 48M");
    ok(lab, "volume add empty --size 32M");
    ok(lab, "run --rm -v data:/data tiny -- dd if=/dev/urandom of=/data/file bs=1M count=40 conv=fsync");
    wait_at_most(540, lab, &["volume data is nearly full"]);
    ok(lab, "volume grow data 256M");
    wait_at_most(540, lab, &[]);
}

/// Starts a cluster in which the machine's own disk, which may be nearly full, raises no alert.
fn quiet_cluster(servers: u16, apps: &[&str]) -> Lab {
    let lab = cluster(servers, apps);
    ok(&lab, "alert settings --disk-percent 100 --resolve-after 10s");
    lab
}

#[test]
#[ignore = "long: waits for the default delays"]
fn a_database_that_answers_but_cannot_commit_is_reported() {
    let lab = &quiet_cluster(1, &["postgresql"]);
    ok(lab, "adddb postgresql s1 ann shop -n db");
    let configure = |change: &str| {
        let sql = format!("SET default_transaction_read_only = off;\nALTER SYSTEM {change};\nSELECT pg_reload_conf();\n");
        lab.command(&["db", "shell", "db"]).stdin(sql).run().assert_code(0);
    };
    for (setting, says) in [("synchronous_standby_names", "does not finish"), ("default_transaction_read_only", "read-only")] {
        configure(&format!("SET {setting} = 'yes'"));
        wait_for(lab, &["database db cannot commit"]);
        assert!(lab.roost(&["why", "db"]).stdout.contains(says));
        configure(&format!("RESET {setting}"));
        wait_for(lab, &[]);
    }
}

#[test]
#[ignore = "long: waits for the default delays"]
fn a_database_without_a_free_connection_is_reported() {
    let lab = &quiet_cluster(1, &["postgresql", "mariadb"]);
    let engines = [
        ("pg", "postgresql", 97, "psql -h pg -U ann shop -c 'SELECT pg_sleep(150)'"),
        ("my", "mysql", 151, "mariadb -h my -u ann -psecret -e 'DO SLEEP(150)'"),
    ];
    for (name, engine, limit, client) in engines {
        ok(lab, &format!("adddb {engine} s1 ann shop -n {name} -p secret"));
        ok(lab, &format!("db allow {name} --add cluster"));
        let hold = format!("until PGPASSWORD=secret {client}; do sleep 5; done");
        lab.ok(&["exec", "-d", name, "--", "sh", "-c", &format!("for n in $(seq {limit}); do {hold} & sleep 0.05; done; wait")]);
        wait_for(lab, &[&format!("database {name} cannot commit")]);
        assert!(lab.roost(&["why", name]).stdout.contains("all its connections are in use"));
        wait_for(lab, &[]);
    }
}

#[test]
#[ignore = "long: waits for the default delays"]
fn a_floating_ip_is_split_while_vrrp_is_blocked() {
    let lab = &quiet_cluster(3, &["keepalived"]);
    ok(lab, "addvip s2 s3 10.200.0.100");
    let nft = |rules: &str| drop(lab.exec_on("s3", &["nft", rules]).run().assert_code(0));
    nft(
        "add table ip test; add chain ip test raw { type filter hook prerouting priority -300; }; add rule ip test raw ip protocol 112 drop",
    );
    wait_for(lab, &["the floating IP of vip1 is split"]);
    assert!(lab.roost(&["why", "vip1"]).assert_code(1).stdout.contains("several servers hold it: let VRRP"));
    assert!(ok(lab, "alert show vip1").stdout.contains("between s2 and s3"));
    nft("delete table ip test");
    wait_for(lab, &[]);
}

/// A guard that keeps a file system of s1 frozen until it is dropped.
struct Frozen<'a>(&'a Lab, &'a str);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.0.exec_on("s1", &["fsfreeze", "--unfreeze", self.1]).run();
    }
}

#[test]
#[ignore = "long: waits for the default delays"]
fn a_share_on_a_frozen_disk_is_reported() {
    let lab = &quiet_cluster(1, &[]);
    let disk = lab.files().join("disk").display().to_string();
    let script = "truncate -s 64M $0.img && mkfs.ext4 -q $0.img && mkdir $0 && mount -o loop $0.img $0";
    lab.exec_on("s1", &["sh", "-c", script, &disk]).run().assert_code(0);
    ok(lab, &format!("addshare media s1 {disk}/media"));
    let frozen = Frozen(lab, &disk);
    lab.exec_on("s1", &["fsfreeze", "--freeze", &disk]).run().assert_code(0);
    wait_for(lab, &["share media refuses writes"]);
    drop(frozen);
    wait_for(lab, &[]);
}
