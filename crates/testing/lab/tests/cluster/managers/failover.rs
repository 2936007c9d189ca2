//! Tests that another manager takes over from a leader that is killed, paused or cut off, and that nothing else changes.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT, WORKER, check_duration, others},
    http::ApiSocket,
    writer::Writer,
};
use api::{cluster::managers::status::MemberState, path};
use lab::{eventually, eventually_some, is_long};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::time::Duration;

/// The number of bits below the epoch in the generation of an assignment.
const EPOCH_SHIFT: u32 = 40;

/// Returns the epoch of the leader whose assignment the worker's agent follows.
pub fn worker_epoch(cluster: &Cluster) -> u64 {
    let url = format!("https://{}:{}{}", cluster.lab.address(WORKER), path::AGENT_PORT, path::REPORT);
    let curl = format!("curl -sfk --noproxy * --max-time 5 --cert /var/lib/roost/identity/identity.pem {url}");
    let report: Value = eventually_some(TIMEOUT, "a report", || serde_json::from_str(&cluster.exec("s1", &curl).stdout).ok());
    report["generation"].as_u64().unwrap() >> EPOCH_SHIFT
}

/// Kills the leader's manager and etcd, which its daemon restarts. Returns the pause in writes.
fn kill_leader(cluster: &Cluster, writer: &Writer) -> Duration {
    cluster.signal(cluster.leader(&MANAGERS), Signal::SIGKILL);
    writer.longest_pause()
}

fn pause_leader(cluster: &Cluster) {
    let (old, epoch) = (cluster.leader(&MANAGERS), worker_epoch(cluster));
    cluster.signal(old, Signal::SIGSTOP);
    // The old leader receives this request when it resumes. Its cache then lacks the new leader's write.
    let socket = ApiSocket { timeout: TIMEOUT, ..cluster.socket(old) };
    let late = std::thread::spawn(move || socket.write("contested", 1, Some(0)));
    if is_long() {
        std::thread::sleep(Duration::from_secs(10));
    }
    cluster.write(cluster.leader(&others(old)), "contested", 2);
    eventually(TIMEOUT, "the worker follows the new leader", || worker_epoch(cluster) > epoch);
    cluster.signal(old, Signal::SIGCONT);
    assert_ne!(late.join().unwrap().map(|response| response.status), Some(200));
    cluster.leader(&MANAGERS);
    assert_eq!(cluster.read(old, "contested"), 2);
    assert!(worker_epoch(cluster) > epoch);
}

/// Cuts the leader off from the other managers. The worker still reaches all three.
fn cut_off_leader(cluster: &Cluster) {
    let (old, epoch) = (cluster.leader(&MANAGERS), worker_epoch(cluster));
    cluster.partition(old, &others(old));
    cluster.leader(&others(old));
    cluster.assert_no_quorum(old);
    eventually(TIMEOUT, "the worker follows the new leader", || worker_epoch(cluster) > epoch);
    cluster.write(WORKER, "majority", 1);
    cluster.ok(WORKER, "job add tiny 1 --name later --on s4 -- /bin/sleep 600");
    cluster.reconnect(old);
    cluster.leader(&MANAGERS);
    assert_eq!([cluster.read(old, "majority"), cluster.read(old, "refused")], [1, 0]);
}

/// Checks that a follower whose manager is frozen is shown as unreachable, although its etcd runs.
fn freeze_follower(cluster: &Cluster) {
    cluster.wait_until_tolerates("s1", 1);
    let leader = cluster.leader(&MANAGERS);
    let frozen = others(leader)[0];
    let process = cluster.lab.roost_process(frozen, "manager").unwrap();
    for (signal, state) in [(Signal::SIGSTOP, MemberState::Unreachable), (Signal::SIGCONT, MemberState::Follower)] {
        process.try_signal(signal);
        eventually(TIMEOUT, &format!("{frozen} is {state:?}"), || {
            cluster.status(leader).members.iter().any(|member| member.server.as_str() == frozen && member.state == state)
        });
    }
}

#[test]
fn a_killed_paused_or_isolated_leader_loses_no_write_and_moves_no_instance() {
    let cluster = &Cluster::up(4);
    cluster.wait_until_tolerates(WORKER, 1);
    cluster.add_site("4 --per-server 1");
    let (instances, writer) = (cluster.instances("s1", "site"), Writer::start(cluster, &MANAGERS));
    kill_leader(cluster, &writer);
    pause_leader(cluster);
    assert_eq!(cluster.instances("s1", "site"), instances);

    let httpd = cluster.lab.processes(WORKER).into_iter().filter(|process| process.argv.iter().any(|word| word == "/bin/httpd"));
    let httpd = httpd.min_by_key(|process| process.start).unwrap();
    cut_off_leader(cluster);
    assert!(httpd.is_alive());
    cluster.ok(WORKER, "cluster repair");
    writer.finish();
    freeze_follower(cluster);
}

#[test]
#[ignore = "long: kills the leader 50 times"]
fn writes_resume_within_two_seconds_of_each_kill() {
    let cluster = &Cluster::up(3);
    cluster.add_site("6");
    let (instances, writer) = (cluster.instances("s1", "site"), Writer::start(cluster, &MANAGERS));
    let mut pauses = Vec::new();
    for _ in 0..50 {
        pauses.push(kill_leader(cluster, &writer));
        std::thread::sleep(Duration::from_secs(3));
    }
    writer.finish();
    assert_eq!(cluster.instances("s1", "site"), instances);
    pauses.sort();
    eprintln!("pauses: {pauses:.2?}");
    check_duration("the longest pause", *pauses.last().unwrap(), 2);
}
