//! Tests members whose copy of the store or whose certificate is damaged, reverted or replaced, and members that are frozen.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT, others},
    writer::Writer,
};
use api::{cluster::managers::Leadership, path, view::Version};
use lab::{Lab, Process, eventually};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

fn state_dir(cluster: &Cluster, server: &str) -> PathBuf {
    cluster.lab.server_dir(server).join("lib")
}

/// Returns the name of the directories of a server's member. A new member has a new one.
fn member_directory(cluster: &Cluster, server: &str) -> String {
    let config: Value = serde_json::from_slice(&fs::read(state_dir(cluster, server).join("config.json")).unwrap()).unwrap();
    config["member"]["directory"].as_str().unwrap().to_owned()
}

fn data_dir(cluster: &Cluster, server: &str) -> PathBuf {
    state_dir(cluster, server).join("store").join(member_directory(cluster, server))
}

fn copy_tree(from: &Path, to: &Path) {
    assert!(Command::new("cp").args(["-aT", "--sparse=always"]).args([from, to]).status().unwrap().success());
}

fn wait_until_whole(cluster: &Cluster) {
    cluster.wait_until_tolerates(cluster.leader(&MANAGERS), 1);
}

/// A partitioned member keeps checking whether its disk was reverted. A reconnection during that check must not make it fail.
#[test]
#[ignore = "long: partitions a follower thirty times"]
fn a_follower_keeps_its_copy_through_partitions() {
    let cluster = &Cluster::up(3);
    wait_until_whole(cluster);
    let follower = others(cluster.leader(&MANAGERS))[0];
    let (before, writer) = (member_directory(cluster, follower), Writer::start(cluster, &others(follower)));
    for round in 0..30 {
        cluster.partition(follower, &others(follower));
        std::thread::sleep(Duration::from_millis(5_000 + round * 130));
        cluster.reconnect(follower);
        wait_until_whole(cluster);
        assert_eq!(member_directory(cluster, follower), before, "the member was replaced in round {round}");
    }
    writer.finish();
}

#[test]
#[ignore = "long: restarts a manager twice, and replaces its member"]
fn a_member_with_a_short_database_or_damaged_keys_gets_new_ones() {
    let cluster = &Cluster::up(3);
    let follower = others(cluster.leader(&MANAGERS))[0];
    let before = member_directory(cluster, follower);
    cluster.sandbox("kill", follower);
    let home = state_dir(cluster, follower).join("member").join(&before);
    for file in ["identity.pem", "trusted.pem", "authority/identity.pem", "../../authority/identity.pem"] {
        fs::File::options().write(true).open(home.join(file)).unwrap().set_len(100).unwrap();
    }
    cluster.sandbox("start", follower);
    wait_until_whole(cluster);
    assert_eq!(member_directory(cluster, follower), before);

    cluster.sandbox("kill", follower);
    fs::File::options().write(true).open(data_dir(cluster, follower).join("member/snap/db")).unwrap().set_len(16_384).unwrap();
    cluster.sandbox("start", follower);
    wait_until_whole(cluster);
    assert_ne!(member_directory(cluster, follower), before);
}

#[test]
#[ignore = "long: restarts all managers, and replaces a member"]
fn a_reverted_member_forms_no_quorum_with_one_that_has_missed_a_write() {
    let cluster = &Cluster::up(3);
    let leader = cluster.leader(&MANAGERS);
    let [reverted, behind] = others(leader);
    let (data, snapshot) = (data_dir(cluster, reverted), cluster.lab.files().join("snapshot"));
    cluster.sandbox("kill", reverted);
    copy_tree(&data, &snapshot);
    cluster.sandbox("start", reverted);
    wait_until_whole(cluster);
    cluster.write(leader, "value", 1);
    // The mirror, from which a manager without a quorum answers, is saved every five seconds.
    std::thread::sleep(Duration::from_secs(7));
    cluster.sandbox("kill", behind);
    cluster.write(leader, "value", 2);
    [leader, reverted].into_iter().for_each(|server| cluster.sandbox("kill", server));
    fs::remove_dir_all(&data).unwrap();
    copy_tree(&snapshot, &data);

    [reverted, behind].into_iter().for_each(|server| cluster.sandbox("start", server));
    let expected = format!("the disk of {reverted} is older than {behind} has seen it");
    eventually(TIMEOUT, &expected, || cluster.status(behind).warnings.iter().any(|warning| warning.starts_with(&expected)));
    assert_eq!(cluster.status(behind).leader, None);
    cluster.sandbox("start", leader);
    wait_until_whole(cluster);
    assert_eq!(MANAGERS.map(|server| cluster.read(server, "value")), [2; 3]);
    assert!(data.exists() && data != data_dir(cluster, reverted));
}

#[test]
#[ignore = "long: loses two managers, and recovers the third"]
fn a_follower_that_is_becoming_a_standby_recovers_from_its_previous_copy() {
    let cluster = &Cluster::up(3);
    let (name, leader) = (cluster.get::<Version>("s1", "/v1/version").cluster, cluster.leader(&MANAGERS));
    let [survivor, lost] = others(leader);
    cluster.sandbox("kill", lost);
    cluster.write(leader, "value", 1);
    let (leader, before) = (cluster.leader(&[leader, survivor]), member_directory(cluster, survivor));
    // The survivor's present connections stay, and its next member reaches no other.
    let rule = format!("ip daddr {} tcp dport {} ct state new reject", cluster.lab.address(leader), path::STORE_PORT);
    let table = format!("table ip partition {{ chain output {{ type filter hook output priority -10; {rule}; }}; }}");
    cluster.lab.exec_on(survivor, &["nft", "-f", "-"]).stdin(table).run().assert_code(0);
    cluster.write(leader, "value", 2);
    cluster.ok(leader, &format!("server demote {lost} --detach"));
    eventually(TIMEOUT, "the survivor has a new member", || member_directory(cluster, survivor) != before);
    cluster.sandbox("kill", leader);
    let out = cluster.ok(survivor, &format!("cluster recover --confirm {name}"));
    assert!(out.stdout.contains("previous member"), "{out}");
    assert_eq!(cluster.read(survivor, "value"), 2);
}

#[test]
#[ignore = "long: freezes all members for eight seconds"]
fn the_leader_stays_and_takes_a_write_when_every_etcd_gets_no_processor() {
    let cluster = &Cluster::up(3);
    let leader = cluster.leader(&MANAGERS);
    let epoch = || cluster.get::<Leadership>(leader, path::AGENT_LEADER).epoch;
    let before = epoch();
    let stores: Vec<_> = MANAGERS.iter().flat_map(|server| cluster.control_plane(server)).filter(Process::is_store).collect();
    stores.iter().for_each(|etcd| etcd.try_signal(Signal::SIGSTOP));
    let (written, refused) = std::thread::scope(|scope| {
        let written = scope.spawn(|| cluster.run(leader, "server set s1 a=b"));
        std::thread::sleep(Duration::from_secs(8));
        let refused = cluster.run(others(leader)[0], "server set s2 a=b");
        stores.iter().for_each(|etcd| etcd.try_signal(Signal::SIGCONT));
        (written.join().unwrap(), refused)
    });
    assert!(refused.stderr.contains("a majority of the members answers") && !refused.stderr.contains("recover"), "{refused}");
    written.assert_code(0);
    assert!(before.is_some() && epoch() == before);
}

/// Returns the etcd of a Debian release.
fn etcd_of(release: &str) -> PathBuf {
    lab::unpack_debs(release, &["etcd-server"]).join("usr/bin/etcd")
}

#[test]
#[ignore = "long: replaces three managers"]
fn managers_with_the_etcd_of_debian_12_are_replaced_one_by_one_with_that_of_debian_13() {
    let cluster = &Cluster { lab: Lab::up(4) };
    let install = |server: &str, release: &str| {
        cluster.exec(server, &format!("mount --bind {} /usr/bin/etcd", etcd_of(release).display())).assert_code(0);
    };
    MANAGERS.into_iter().for_each(|server| install(server, "bookworm"));
    install("s4", "trixie");
    cluster.ok("s1", "server promote s2 s3");
    let writer = Writer::start(cluster, &["s1", "s4"]);
    assert!(cluster.ok("s1", "server promote s4").stderr.contains("has etcd 3.5"));
    cluster.ok("s1", "server demote s1");
    install("s1", "trixie");
    // The other two are demoted before their replacements join, so that two members are left for a while.
    for (old, new) in [("s2", "s1"), ("s3", "s2")] {
        cluster.ok("s1", &format!("server demote {old}"));
        install(old, "trixie");
        cluster.ok("s1", &format!("server promote {new}"));
        cluster.wait_until_tolerates("s1", 1);
    }
    let members = cluster.status("s1").members;
    assert!(members.iter().all(|member| member.votes == Some(true) && member.store.as_ref().unwrap().version.starts_with("3.5")));
    install("s3", "bookworm");
    assert!(cluster.run("s1", "server promote s3").assert_code(4).stderr.contains("cannot join a newer store"));
    cluster.sandbox("kill", "s2");
    writer.finish();
}
