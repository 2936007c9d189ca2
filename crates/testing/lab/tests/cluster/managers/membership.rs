//! Tests promotions, demotions, witnesses, managers that lose their disk, and the restore of a replicated cluster.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT, check_duration, others},
    store_access,
    writer::Writer,
};
use crate::released_state;
use api::{
    cluster::managers::status::{ClusterStatus, MemberState, StoreKind},
    path,
};
use lab::{Client, Lab, OUTSIDE, Process, Requests, RootFs, command_line::words, eventually, eventually_some};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::{collections::BTreeSet, fs, net::SocketAddr, time::Duration};

/// The most kills during one command. The text of a step may include an error, so the number of texts has no limit.
const MAX_KILLS: usize = 10;

fn join_as_manager(cluster: &Cluster, server: &str, through: &str) {
    let token = cluster.ok(through, "token create");
    cluster.ok(server, &format!("join {} --name {server} --manager", token.text()));
}

/// Returns the kind, name and UID of each object. It omits those that expire, and the target of the fixture's open transfer.
fn objects(cluster: &Cluster) -> BTreeSet<String> {
    let list: Value = cluster.get("s1", "/v1/objects");
    let all = list["objects"].as_array().unwrap().iter();
    let lasting = all.filter(|one| one["kind"] != "token" && one["kind"] != "operation" && one["name"] != "copy");
    lasting.map(|one| format!("{} {} {}", one["kind"], one["name"], one["uid"])).collect()
}

#[test]
fn a_cluster_of_format_1_grows_to_three_managers_and_shrinks_under_load() {
    let cluster = &Cluster { lab: Lab::up(4) };
    let lab = &cluster.lab;
    // The fixture has a server s2 but not its disk, so s2 stays off.
    cluster.sandbox("kill", "s2");
    cluster.ok("s3", "down -y");
    cluster.ok("s4", "down -y");
    released_state::start_on_fixture(lab);
    if lab::is_long() {
        // The limit on the pause is for a cluster whose servers answer. A manager that starts first waits 5 s for a silent one.
        cluster.ok("s1", "server delete s2 --force");
    }
    lab.import("tiny", RootFs::tiny());
    cluster.add_site("2 --on s1");
    let pid = |name: &str| eventually_some(TIMEOUT, name, || lab.container(name).pid);
    let pids = || ["one", "web/1", "site/1", "site/2"].map(pid);
    let (objects_before, pids_before, writer) = (objects(cluster), pids(), Writer::start(cluster, &["s1"]));
    let port = SocketAddr::from((lab.address("s1"), 8090));
    let load = Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        std::thread::sleep(Duration::from_millis(20));
        Client::get(port).map(Some).map_err(|error| error.to_string())
    });

    join_as_manager(cluster, "s3", "s1");
    join_as_manager(cluster, "s4", "s1");
    cluster.leader(&["s1", "s3", "s4"]);
    cluster.wait_until_tolerates("s4", 1);
    cluster.ok("s1", "server demote s3 s4");
    cluster.assert_only_manager("s1", &["s3", "s4"]);
    assert_eq!(cluster.status("s1").store, StoreKind::Embedded);

    check_duration("the longest pause", writer.longest_pause(), 5);
    writer.finish();
    load.stop().assert_none_lost(10);
    assert_eq!(&objects_before - &objects(cluster), BTreeSet::new());
    released_state::assert_data_is_intact(lab);
    assert_eq!(pids(), pids_before);
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn while_a_cluster_grows_and_shrinks_writes_resume_in_time() {
    lab::long_form(a_cluster_of_format_1_grows_to_three_managers_and_shrinks_under_load);
}

#[test]
#[ignore = "long: joins two members and waits for a takeover"]
fn a_manager_and_a_witness_that_have_joined_outlive_the_first_manager() {
    let cluster = &Cluster { lab: Lab::up(3) };
    cluster.ok("s2", "leave -y");
    cluster.ok("s3", "leave -y");
    let join_witness = || cluster.run("s3", &format!("join {} --name s3 --witness", cluster.ok("s1", "token create").text()));
    // A witness needs two managers.
    let refused = join_witness().assert_code(4);
    assert!(refused.stderr.contains("s3 has joined, but is not a witness"), "{refused}");
    cluster.ok("s3", "leave -y");

    join_as_manager(cluster, "s2", "s1");
    join_witness().assert_code(0);
    cluster.wait_until_tolerates("s3", 1);
    assert!(cluster.lab.roost_process("s3", "manager").is_none());
    assert!(!cluster.lab.server_dir("s3").join("lib/authority").exists(), "the witness has the CA's key");
    let writer = Writer::start(cluster, &["s2", "s3"]);
    cluster.sandbox("kill", "s1");
    assert_eq!(cluster.leader(&["s2", "s3"]), "s2");
    writer.finish();
}

fn add_standby_and_witness(cluster: &Cluster) {
    cluster.run("s1", "server promote s3 --witness").assert_code(4);
    cluster.ok("s1", "server promote s2");
    let status = cluster.status("s2");
    assert!(status.members.iter().any(|member| member.state == MemberState::Standby), "{status:?}");
    assert!(status.tolerated_failures == 0 && !status.warnings.is_empty(), "{status:?}");
    cluster.ok("s1", "server promote s3 --witness");
    cluster.leader(&MANAGERS);
    cluster.wait_until_tolerates("s3", 1);
    assert!(cluster.lab.roost_process("s3", "manager").is_none());
    assert!(!cluster.lab.server_dir("s3").join("lib/authority").exists(), "the witness has the CA's key");
    cluster.run("s1", "server delete s3 --force").assert_code(4);
}

/// Backs the cluster up through `manager`, removes what is left of it, and restores it on the witness's machine.
fn back_up_and_restore(cluster: &Cluster, manager: &str) {
    let files = cluster.lab.files().display();
    fs::write(format!("{files}/passphrase"), "a-long-passphrase").unwrap();
    let repository = format!("{files}/repository --passphrase-file {files}/passphrase");
    cluster.ok(manager, &format!("backup add cluster --to {repository}"));
    cluster.ok("s3", "down -y");
    cluster.sandbox("kill", "s1");
    cluster.sandbox("kill", "s2");
    cluster.ok("s3", &format!("restore {repository} --advertise {}", cluster.lab.address("s3")));
    let status = cluster.status("s3");
    assert_eq!((status.store, status.members.len(), status.pending), (StoreKind::Embedded, 1, None));
}

#[test]
#[ignore = "long: waits for several elections"]
fn a_witness_allows_a_takeover_an_emptied_manager_rejoins_and_a_backup_restores_the_cluster() {
    let cluster = &Cluster { lab: Lab::with_tiny(3) };
    cluster.lab.command(&words("secret add word")).stdin("sesame").run().assert_code(0);
    add_standby_and_witness(cluster);
    store_access::assert_store_is_private(cluster);

    let old = cluster.leader(&MANAGERS);
    let etcd = cluster.control_plane(old).into_iter().find(Process::is_store).unwrap();
    let data = cluster.lab.server_dir(old).join("lib").join(store_access::flag(&etcd, "--data-dir=/var/lib/roost/"));
    cluster.sandbox("kill", old);
    let new = cluster.leader(&others(old));
    cluster.write("s3", "replicated", 1);
    fs::remove_dir_all(data).unwrap();
    cluster.sandbox("start", old);
    cluster.leader(&MANAGERS);
    cluster.wait_until_tolerates(new, 1);

    back_up_and_restore(cluster, old);
    assert_eq!(cluster.read("s3", "replicated"), 1);
    assert_eq!(cluster.ok("s3", "run --rm --pull never --secret word tiny /bin/cat /run/secrets/word").stdout, "sesame");
}

/// Runs a command, and kills the leader's manager and etcd `delay` after each new step that the status shows. Then runs it again.
fn interrupt_each_step(cluster: &Cluster, writer: &Writer, line: &str, delay: Duration) {
    let (mut command, mut steps) = (cluster.lab.command(&words(line)).start(), BTreeSet::new());
    let began = base::env::instant();
    while command.is_running() && steps.len() < MAX_KILLS {
        assert!(began.elapsed() < 3 * TIMEOUT, "{line} does not end: {steps:?}");
        std::thread::sleep(Duration::from_millis(10));
        let status = cluster.try_get::<ClusterStatus>("s1", path::CLUSTER_STATUS);
        let Some((leader, step)) = status.and_then(|status| status.leader.zip(status.pending)) else { continue };
        if steps.insert(step.clone()) {
            std::thread::sleep(delay);
            cluster.signal(leader.as_str(), Signal::SIGKILL);
            check_duration(&format!("the pause after a kill at \"{step}\""), writer.longest_pause(), 5);
        }
    }
    assert!(!steps.is_empty(), "{line} showed no step: {}", command.stderr());
    drop(command);
    eventually(TIMEOUT, line, || cluster.run("s1", line).code == 0);
}

#[test]
#[ignore = "long: grows and shrinks a cluster three times"]
fn writes_resume_within_five_seconds_of_a_kill_at_each_step_of_growing_and_shrinking() {
    let cluster = &Cluster { lab: Lab::with_tiny(3) };
    cluster.add_site("3");
    let (instances, writer) = (cluster.instances("s1", "site"), Writer::start(cluster, &MANAGERS));
    for (first, last, delay) in [("s1", "s2", 0), ("s2", "s3", 200), ("s3", "s3", 600)] {
        let delay = Duration::from_millis(delay);
        interrupt_each_step(cluster, &writer, &format!("server promote {}", others(first).join(" ")), delay);
        cluster.leader(&MANAGERS);
        interrupt_each_step(cluster, &writer, &format!("server demote {}", others(last).join(" ")), delay);
        cluster.assert_only_manager(last, &others(last));
    }
    writer.finish();
    assert_eq!(cluster.instances("s1", "site"), instances);
}

#[test]
#[ignore = "long: replaces two managers"]
fn machines_with_empty_disks_replace_the_leader_twice() {
    let cluster = &Cluster::up(3);
    let writer = Writer::start(cluster, &MANAGERS);
    for _ in 0..2 {
        let old = cluster.leader(&MANAGERS);
        cluster.ok(old, "down -y");
        let new = cluster.leader(&others(old));
        cluster.ok(new, &format!("server demote {old}"));
        cluster.ok(new, &format!("server delete {old} --force"));
        join_as_manager(cluster, old, new);
        cluster.leader(&MANAGERS);
        cluster.wait_until_tolerates(old, 1);
    }
    writer.finish();
}
