//! Upgrades Roost itself with real binaries.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT},
    lost_server::start_load,
};
use api::cluster::{
    install::{INSTALLER, Installer},
    upgrade::{BinaryFacts, ClusterUpgrade, ClusterUpgradeStatus, DESCRIBE, PATH, ServerProgress},
};
use lab::{Lab, command_line::words, eventually, eventually_some};
use std::{fs, io::Write as _, process::Command};

fn is_upgraded(cluster: &Cluster, server: &str, process: &str) -> bool {
    cluster.lab.roost_process(server, process).is_some_and(|found| found.argv[0].contains("/binaries/"))
}

fn wait_for(cluster: &Cluster, done: usize) -> ClusterUpgrade {
    eventually_some(TIMEOUT * 3, &format!("{done} servers are done"), || {
        let upgrade = cluster.try_get::<ClusterUpgradeStatus>("s1", PATH)?.upgrade?;
        assert_eq!(upgrade.failure(), None);
        (upgrade.servers.values().filter(|progress| **progress == ServerProgress::Done).count() >= done).then_some(upgrade)
    })
}

/// Writes a copy of the binary under test that has another digest, and returns its path.
fn write_new_binary(cluster: &Cluster) -> String {
    let new = cluster.lab.files().join("new").display().to_string();
    // A release has no symbols either. They are most of a debug build, which the servers would copy and hash several times.
    assert!(Command::new("strip").args(["-o", &new]).arg(lab::binary()).status().unwrap().success());
    fs::File::options().append(true).open(&new).unwrap().write_all(b"new").unwrap();
    new
}

#[test]
fn a_manager_and_a_worker_change_their_binary_and_keep_their_containers() {
    let cluster = Cluster { lab: Lab::with_tiny(2) };
    cluster.add_site("2 -s spread");
    cluster.wait_for_page("s2", 8090);
    let (before, load) = (cluster.instances("s1", "site"), start_load(&cluster, &["s1", "s2"]));

    let upgrade = format!("cluster upgrade {}", write_new_binary(&cluster));
    cluster.lab.command(&words(&upgrade)).timeout(TIMEOUT * 5).run().assert_code(0);
    for (server, process) in [("s1", "manager"), ("s1", "agent"), ("s2", "agent")] {
        assert!(is_upgraded(&cluster, server, process), "the {process} of {server} runs the old binary");
    }
    assert_eq!(cluster.instances("s1", "site"), before);
    load.stop().assert_none_lost(20);
    cluster.ok("s1", "cluster upgrade --confirm");
}

#[test]
#[ignore = "long: needs every processor for more than a minute"]
fn an_upgrade_survives_a_broken_binary_goes_back_halfway_and_lasts_over_a_reboot() {
    let cluster = Cluster::up(3);
    cluster.add_site("3");
    let installed = || fs::metadata(lab::binary()).unwrap().modified().unwrap();
    let before = (cluster.instances("s1", "site"), installed());
    let (broken, new) = (cluster.lab.files().join("broken").display().to_string(), write_new_binary(&cluster));
    let facts = serde_json::to_string(&BinaryFacts::own()).unwrap();
    fs::write(&broken, format!("#!/bin/sh\n[ \"$1\" = {DESCRIBE} ] && echo '{facts}'\n")).unwrap();

    cluster.run("s1", &format!("cluster upgrade {broken} --dry-run")).assert_code(2);
    let out = cluster.run("s1", &format!("cluster upgrade {broken}")).assert_code(1);
    assert!(out.stderr.contains("stopped at server s") && out.stderr.contains("kept exiting"), "{out}");

    cluster.ok(cluster.leader(&MANAGERS), &format!("cluster upgrade {new} --detach"));
    wait_for(&cluster, 1);
    cluster.write("s1", "mixed", 1);
    cluster.ok("s1", "cluster upgrade --rollback");
    assert!(!MANAGERS.iter().any(|server| is_upgraded(&cluster, server, "agent")));

    cluster.ok("s1", &format!("cluster upgrade {new} --detach"));
    let upgrade = wait_for(&cluster, 3);
    assert!(MANAGERS.iter().all(|server| is_upgraded(&cluster, server, "manager")));
    assert_eq!(cluster.get::<Installer>("s1", INSTALLER).binary.sha256, upgrade.new.digest);
    assert_eq!((cluster.instances("s1", "site"), installed()), before);
    cluster.ok("s1", "cluster upgrade --confirm");

    cluster.sandbox("kill", "s3");
    cluster.sandbox("start", "s3");
    eventually(TIMEOUT, "s3 boots the new binary", || ["daemon", "agent"].iter().all(|name| is_upgraded(&cluster, "s3", name)));
}
