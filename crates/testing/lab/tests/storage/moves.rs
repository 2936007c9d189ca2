//! Tests that instances stay with their volume's data, both while the server with that data is down and when faults interrupt a
//! move.

use crate::{TIMEOUT, details, drivers::stored_paths, fails, ok, rounds, script, tree, volume_dir, words};
use api::volume::request::VolumeDetails;
use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::fs;

/// A script that continues a counter stored in its volume, and also appends each number to a file that all servers share. A lost
/// write or a second writer shows as a repeated number in that file. The script does not exit while `/test/hold` exists.
const COUNTER: &str = "trap stop=1 TERM; n=$(tail -n 1 /data/count); while [ -z $stop ] || [ -e /test/hold ]; do \
    n=$((n+1)); echo $n >>/data/count; echo $n >>/test/count; sleep 0.1; done";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Copying,
    Stopping,
    Switched,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Client,
    Manager,
    SourceAgent,
    TargetAgent,
    Source,
    Target,
    Network,
}

fn fault_points() -> Vec<(Stage, Victim)> {
    use {Stage::*, Victim::*};
    if !lab::is_long() {
        return vec![(Copying, TargetAgent), (Stopping, Manager)];
    }
    let victims = [Client, Manager, SourceAgent, TargetAgent, Source, Target, Network];
    [Copying, Stopping, Switched].into_iter().flat_map(|stage| victims.map(|victim| (stage, victim))).collect()
}

fn is_counter_running(lab: &Lab, server: &str) -> bool {
    lab.processes(server).iter().any(|process| process.argv.contains(&COUNTER.to_owned()))
}

fn fault(lab: &Lab, verb: &str, server: &str) {
    lab.sandbox(&[verb, server]).run().assert_code(0);
}

fn start_counter() -> Lab {
    let lab = Lab::with_tiny(3);
    ok(&lab, "volume add data --server s2");
    script(&lab, &format!("addjob tiny 1 --name db --stop-timeout 60 -v data:/data -v {}:/test", lab.files().display()), COUNTER);
    lab
}

/// Waits for the counter to advance, and asserts that all numbers so far are strictly increasing.
fn assert_counter_advances(lab: &Lab) {
    let told =
        || fs::read_to_string(lab.files().join("count")).unwrap_or_default().lines().flat_map(str::parse).collect::<Vec<u64>>();
    let before = told().len();
    eventually(TIMEOUT, "the counter advances", || told().len() > before);
    assert!(told().is_sorted_by(|one, next| one < next), "{:?}", told());
}

#[test]
fn an_instance_waits_for_the_holder_of_its_volume() {
    let lab = start_counter();
    ok(&lab, "create -v data:/data --name lone tiny sh");
    for round in rounds(100) {
        fault(&lab, "kill", "s2");
        if round == 0 {
            // Restart the manager, so that the new process has no report from the server that has the volume.
            lab.roost_process("s1", "manager").unwrap().signal(Signal::SIGKILL);
        }
        for name in ["db/1", "lone"] {
            eventually(TIMEOUT, "why names volume and server", || {
                lab.roost(&["why", name]).stdout.contains("volume data is on s2")
            });
        }
        if round == 0 {
            fails(&lab, "create -v data:/data tiny sh", 6, "volume data is on s2");
            fails(&lab, "volume move data s3", 8, "s2 does not answer");
        }
        assert!(stored_paths(&lab, "s1").is_empty() && stored_paths(&lab, "s3").is_empty());
        fault(&lab, "start", "s2");
        assert_counter_advances(&lab);
    }
}

#[test]
fn a_move_ends_with_one_holder_and_all_writes_after_any_fault() {
    let (lab, mut servers) = (start_counter(), ["s2", "s3"]);
    let fixed = |server| volume_dir(&lab, server, "data").join("fixed");
    tree::fill(&fixed("s2"));
    fs::write(fixed("s2").join("big"), vec![0xff; 16 << 20]).unwrap();
    ok(&lab, "volume move data s3 --skip-binds --bwlimit 256K --detach");
    eventually(TIMEOUT, "files arrive", || !stored_paths(&lab, "s3").is_empty());
    fails(&lab, "volume snapshot data", 4, "is being moved");
    ok(&lab, "volume move data --cancel");
    eventually(TIMEOUT, "they are removed", || stored_paths(&lab, "s3").is_empty());
    for (point, filler) in fault_points().into_iter().zip(1..) {
        let [from, to] = servers;
        fs::write(fixed(from).join("big"), vec![filler; 4 << 20]).unwrap();
        let files = tree::describe(&fixed(from));
        move_with_fault(&lab, servers, point);
        ok(&lab, &format!("volume move data {to} --skip-binds"));
        assert_counter_advances(&lab);
        eventually(TIMEOUT, "the source no longer has the volume", || !volume_dir(&lab, from, "data").exists());
        assert!(is_counter_running(&lab, to) && !is_counter_running(&lab, from), "{point:?}");
        assert_eq!(tree::describe(&fixed(to)), files, "{point:?}");
        servers.reverse();
    }
}

fn move_with_fault(lab: &Lab, [from, to]: [&str; 2], (stage, victim): (Stage, Victim)) {
    let hold = lab.files().join("hold");
    if stage == Stage::Stopping {
        fs::write(&hold, "").unwrap();
    }
    eventually(TIMEOUT, "all servers are up", || {
        lab.server_views().iter().all(|view| view.liveness == api::cluster::server::Liveness::Alive)
    });
    let client = lab
        .command(&words(&format!(
            "volume move data {to} --skip-binds --bwlimit {}",
            if stage == Stage::Copying { "4M" } else { "1G" }
        )))
        .start();
    eventually(TIMEOUT, "the point is reached", || {
        let VolumeDetails { view, progress, .. } = details(lab, "data");
        view.server.unwrap().as_str() == to
            || stage == Stage::Copying && progress.is_some_and(|progress| progress.sent.0 > 1 << 20)
            || stage == Stage::Stopping && view.record.unwrap().moving.is_some_and(|moving| moving.pause.is_some())
    });
    let kill = |server, part| lab.roost_process(server, part).unwrap().signal(Signal::SIGKILL);
    match victim {
        Victim::Client => client.signal(Signal::SIGKILL),
        Victim::Manager => kill("s1", "manager"),
        Victim::SourceAgent => kill(from, "agent"),
        Victim::TargetAgent => kill(to, "agent"),
        Victim::Source => ["kill", "start"].into_iter().for_each(|verb| fault(lab, verb, from)),
        Victim::Target => ["kill", "start"].into_iter().for_each(|verb| fault(lab, verb, to)),
        Victim::Network => {
            fault(lab, "cut", to);
            eventually(TIMEOUT, "the cut is noticed", || !details(lab, "data").problems.is_empty());
            fault(lab, "heal", to);
        }
    }
    let _ = fs::remove_file(hold);
    let out = client.wait(TIMEOUT);
    assert!(out.code == 0 || victim == Victim::Client, "{stage:?} {victim:?}\n{out}");
}
