//! Tests moving a container that is writing, while parts of the cluster are killed.

use crate::{
    MEGABYTE, TIMEOUT, ok, random_bytes, script, server_and_state, stored_paths, tree, volume_dir, wait_for_transfer,
    wait_until_ended, words,
};
use api::cluster::transfer::{TransferState as State, TransferView};
use lab::{Background, Lab, eventually};
use nix::sys::signal::Signal;
use std::{fs, io::Write as _, process::Command, time::Duration};

/// A script that continues a counter stored in its volume, and also appends each number to a file that all servers share. A lost
/// write or a second writer shows as a repeated number in that file. The script does not exit while `/test/Stopping` exists.
const COUNTER: &str = "trap stop=1 TERM; n=$(tail -n 1 /data/count); while [ -z $stop ] || [ -e /test/Stopping ]; do \
    n=$((n+1)); echo $n >>/data/count; echo $n >>/test/count; echo >/data/t$n; rm -f /data/t$((n-1)); sleep 0.1; done";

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

fn fault_points() -> Vec<(State, Victim)> {
    use {State::*, Victim::*};
    if !lab::is_long() {
        return vec![(Copying, TargetAgent), (Stopping, Manager), (Starting, Manager)];
    }
    let victims = [Client, Manager, SourceAgent, TargetAgent, Source, Target, Network];
    [Copying, Stopping, Starting, Cleaning].into_iter().flat_map(|state| victims.map(|victim| (state, victim))).collect()
}

#[test]
fn exactly_one_intact_container_remains_after_any_fault() {
    let lab = Lab::with_tiny(3);
    let line = format!(
        "run -d --stop-timeout 60 -v data:/data -v {}:/test --health-interval 500ms --health-start-interval 100ms",
        lab.files().display()
    );
    let rest = [
        "--health-start-period",
        "2m",
        "--health-cmd",
        "test ! -e /test/Starting",
        "s2:db",
        "tiny",
        "--",
        "/bin/sh",
        "-c",
        COUNTER,
    ];
    lab.ok(&[&words(&line)[..], &rest].concat());
    script(&lab, "exec db", "echo mine >/layer");
    let fixed = |server| volume_dir(&lab, server, "data").join("fixed");
    tree::fill(&fixed("s2"));
    fs::write(fixed("s2").join("big"), random_bytes(6 * MEGABYTE)).unwrap();
    let (files, mut servers) = (tree::describe(&fixed("s2")), ["s2", "s3"]);
    for point in fault_points() {
        let view = move_with_fault(&lab, servers, point);
        eprintln!(
            "{point:?}: {} interruptions, {} sent after them, down {:?}",
            view.interruptions, view.progress.sent, view.down
        );
        assert_eq!(view.state, State::Done, "{view:?}");
        assert!(view.down.unwrap().0 < 60_000, "it missed SIGTERM and was killed");
        assert!(
            view.interruptions == 0 || point.0 == State::Starting || view.progress.sent.0 < 6 * MEGABYTE,
            "the transfer restarted from the beginning"
        );
        let [from, to] = servers;
        eventually(TIMEOUT, "the container is in DNS", || !lab.dig("s1", "db.internal").is_empty());
        assert_eq!((lab.containers().len(), server_and_state(&lab, "db")), (1, format!("{to} running")));
        assert_eq!((stored_paths(&lab, from), stored_paths(&lab, to).len()), (vec![], 3));
        assert!(is_counter_running(&lab, to) && !is_counter_running(&lab, from));
        assert_eq!((&tree::describe(&fixed(to)), script(&lab, "exec db", "cat /layer").as_str()), (&files, "mine\n"));
        let told: Vec<u64> = fs::read_to_string(lab.files().join("count")).unwrap().lines().flat_map(str::parse).collect();
        assert!(told.len() > 2 && told.is_sorted_by(|one, next| one < next), "{told:?}");
        servers.reverse();
    }
    a_lost_target_is_waited_for_until_it_is_deleted(&lab, servers);
    assert_eq!(tree::describe(&fixed(servers[0])), files);
}

fn a_lost_target_is_waited_for_until_it_is_deleted(lab: &Lab, [from, to]: [&str; 2]) {
    let client = start_move_and_hold(lab, to, State::Starting);
    lab.sandbox(&["kill", to]).run().assert_code(0);
    fs::remove_file(lab.files().join("Starting")).unwrap();
    assert_eq!(wait_for_transfer(lab, "the target is lost", |view| view.waiting_for.is_some()).state, State::Starting);
    assert!(!is_counter_running(lab, from));
    ok(lab, &format!("server delete {to} --force"));
    client.wait(TIMEOUT).assert_code(7);
    eventually(TIMEOUT, "the source runs", || is_counter_running(lab, from));
}

fn is_counter_running(lab: &Lab, server: &str) -> bool {
    lab.processes(server).iter().any(|process| process.argv.contains(&COUNTER.to_owned()))
}

/// Starts a move and returns once it has reached `state`. For `Stopping` and `Starting`, a marker file named after the state
/// keeps the move in that state.
fn start_move_and_hold(lab: &Lab, to: &str, state: State) -> Background {
    // Hold the source in `Stopping` first, so that the `Starting` file fails only the target's health check.
    let hold = |state: State| lab.files().join(format!("{state:?}"));
    if matches!(state, State::Stopping | State::Starting) {
        fs::write(hold(State::Stopping), "").unwrap();
    }
    let limit = if state == State::Copying { "4M" } else { "1G" };
    let client = lab.command(&["move", "db", to, "--skip-binds", "--bwlimit", limit]).start();
    if state == State::Starting {
        wait_for_transfer(lab, "the source stops", |view| view.state == State::Stopping);
        fs::rename(hold(State::Stopping), hold(State::Starting)).unwrap();
    }
    wait_for_transfer(lab, "the point is reached", |view| match state {
        _ if view.to.as_str() != to => false,
        State::Copying => view.progress.sent.0 > 2 * MEGABYTE,
        // The `Cleaning` state is too short to observe, so wait until the move has recorded its downtime, after which only
        // `Cleaning` is left.
        State::Cleaning => view.down.is_some(),
        state => view.state == state,
    });
    client
}

fn move_with_fault(lab: &Lab, [from, to]: [&str; 2], (state, victim): (State, Victim)) -> TransferView {
    let client = start_move_and_hold(lab, to, state);
    let kill = |server, part| lab.roost_process(server, part).unwrap().signal(Signal::SIGKILL);
    let reboot = |server| ["kill", "start"].into_iter().for_each(|verb| drop(lab.sandbox(&[verb, server]).run().assert_code(0)));
    match victim {
        Victim::Client => client.signal(Signal::SIGKILL),
        Victim::Manager => kill("s1", "manager"),
        Victim::SourceAgent => kill(from, "agent"),
        Victim::TargetAgent => kill(to, "agent"),
        Victim::Source => reboot(from),
        Victim::Target => reboot(to),
        Victim::Network => {
            lab.sandbox(&["cut", to]).run().assert_code(0);
            wait_for_transfer(lab, "the cut is noticed", |view| view.interruptions > 0 || state == State::Cleaning);
            lab.sandbox(&["heal", to]).run().assert_code(0);
        }
    }
    let _ = fs::remove_file(lab.files().join(format!("{state:?}")));
    let out = client.wait(TIMEOUT);
    assert!(out.code == 0 || victim == Victim::Client, "{state:?} {victim:?}\n{out}");
    wait_until_ended(lab)
}

/// Tests the worst case for a move: all data is in one file that keeps changing, so the final copy pass must read all of it.
#[test]
fn a_large_file_moves_under_writes() {
    let (lab, megabytes) = (Lab::with_tiny(3), if lab::is_long() { 2048 } else { 24 });
    // Each write also goes to a reference copy outside the cluster.
    let writer = format!(
        "trap stop=1 TERM; while [ -z $stop ]; do sleep 0.02; [ -e /test/go ] || continue; at=$(((RANDOM*32768+RANDOM)%{})); \
         for f in /data/big /test/big; do echo $at | dd of=$f bs=4k seek=$at conv=notrunc 2>/dev/null; done; echo >>/test/go; done",
        megabytes * 256
    );
    script(&lab, &format!("run -d -v data:/data -v {}:/test s2:db tiny", lab.files().display()), &writer);
    let (twin, block) = (lab.files().join("big"), random_bytes(MEGABYTE));
    for path in [&twin, &volume_dir(&lab, "s2", "data").join("big")] {
        let mut file = fs::File::create(path).unwrap();
        (0..megabytes).for_each(|_| file.write_all(&block).unwrap());
    }
    fs::write(lab.files().join("go"), "").unwrap();
    let out = lab.command(&words("move db s3 --skip-binds")).timeout(Duration::from_secs(600)).run().assert_code(0);
    ok(&lab, "stop db");
    let (view, writes) = (wait_until_ended(&lab), fs::metadata(lab.files().join("go")).unwrap().len());
    eprintln!("{}{writes} writes, {} rounds", out.stderr, view.progress.round);
    assert!(
        writes > 0 && Command::new("cmp").arg(twin).arg(volume_dir(&lab, "s3", "data").join("big")).status().unwrap().success()
    );
    assert!(view.progress.sent.0 < megabytes * MEGABYTE + (writes + 8) * (128 << 10), "only changed blocks are sent again");
    assert!(!lab::is_long() || view.down.unwrap().0 <= 3_000, "{out}");
}

#[test]
#[ignore = "long: moves 2 GB"]
fn a_large_file_moves_in_time() {
    lab::long_form(a_large_file_moves_under_writes);
}
