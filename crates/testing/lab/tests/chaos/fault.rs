//! Injects random faults and recovers from them.

use crate::{TIMEOUT, log};
use api::cluster::server::Liveness;
use lab::{FullDisk, Lab, Process, Rng, eventually};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Selects the processes that faults may kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultScope {
    /// Faults may kill any process.
    All,
    /// Faults may pause and disconnect the manager and the agents, but kill only those on `s2`. The others therefore run until
    /// the end of the test.
    Sparing,
}

/// The server whose processes may always be killed.
const VICTIM: &str = "s2";
/// The maximum duration of a fault and of the pause after it, in milliseconds.
const MAX_FAULT_MILLIS: u64 = 2500;
const MAX_PAUSE_MILLIS: u64 = 700;

fn sleep_randomly(rng: &mut Rng, most: u64) {
    // This sleep is deliberate: it randomises the timing, so there is no condition to wait for.
    std::thread::sleep(Duration::from_millis(rng.next_below(most)));
}

/// Injects one random fault, and ends it after a while unless it ends by itself. During the fault, a process on another server
/// may be killed.
pub fn inject_random(lab: &Lab, scope: FaultScope, rng: &mut Rng) {
    let mut servers = lab.servers();
    let server = servers.swap_remove(usize::try_from(rng.next_below(servers.len() as u64)).unwrap());
    let spares = |server: &str| scope == FaultScope::Sparing && server != VICTIM;
    let mut meanwhile = |rng: &mut Rng| {
        sleep_randomly(rng, MAX_FAULT_MILLIS / 2);
        if rng.next_below(2) == 0 {
            let other = rng.choose(&servers);
            kill(lab, (other, spares(other)), rng);
        }
        sleep_randomly(rng, MAX_FAULT_MILLIS / 2);
    };
    match rng.next_below(12) {
        0..=2 => kill(lab, (&server, spares(&server)), rng),
        10 | 11 => fill_disk(lab, (&server, spares(&server)), (rng, &mut meanwhile)),
        3 | 4 => pause_process(lab, &server, (rng, &mut meanwhile)),
        5 | 6 => disrupt_network(lab, &["cut", &server], (rng, &mut meanwhile)),
        7 => disrupt_network(lab, &["slow", &server, "--delay", "100ms", "--loss", "5"], (rng, &mut meanwhile)),
        _ if spares(&server) => pause_process(lab, &server, (rng, &mut meanwhile)),
        _ => {
            log(&format!("fault: {server} is off"));
            lab.sandbox(&["kill", &server]).run().assert_code(0);
            meanwhile(rng);
            lab.sandbox(&["start", &server]).run().assert_code(0);
            log(&format!("end: {server} is on"));
        }
    }
    sleep_randomly(rng, MAX_PAUSE_MILLIS);
}

/// A callback that runs while a fault is active.
type DuringFault<'a> = &'a mut dyn FnMut(&mut Rng);

/// Picks a random Roost process on a server whose first argument is one of `words`. Returns a description and the process.
fn pick_process(lab: &Lab, server: &str, (words, rng): (&[&str], &mut Rng)) -> Option<(String, Process)> {
    let word = *rng.choose(words);
    let all: Vec<_> = lab.processes(server).into_iter().filter(|process| process.is_roost(word)).collect();
    let one = (!all.is_empty()).then(|| rng.choose(&all).clone())?;
    Some((format!("{word} {} of {server}", one.pid), one))
}

fn kill(lab: &Lab, (server, spared): (&str, bool), rng: &mut Rng) {
    let words: &[&str] = if spared { &["shim"] } else { &["manager", "agent", "daemon", "shim", "shim"] };
    let Some((name, process)) = pick_process(lab, server, (words, rng)) else { return };
    log(&format!("fault: {name} is killed"));
    process.try_signal(Signal::SIGKILL);
    if name.starts_with("daemon") {
        sleep_randomly(rng, MAX_PAUSE_MILLIS);
        restart_daemon(lab, server);
    }
}

/// Restarts the daemon if it is not running, as the host's service manager would.
fn restart_daemon(lab: &Lab, server: &str) {
    if lab.roost_process(server, "daemon").is_none() {
        lab.command_on(server, &["up", "-d"]).run();
    }
}

fn pause_process(lab: &Lab, server: &str, (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    let Some((name, process)) = pick_process(lab, server, (&["manager", "agent", "daemon", "shim"], rng)) else { return };
    log(&format!("fault: {name} is paused"));
    process.try_signal(Signal::SIGSTOP);
    meanwhile(rng);
    process.try_signal(Signal::SIGCONT);
    log(&format!("end: {name} is resumed"));
}

/// Fills a server's disk. Half of the time it also kills a process there, which must then restart without free space.
fn fill_disk(lab: &Lab, (server, spared): (&str, bool), (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    log(&format!("fault: the disk of {server} is full"));
    let full = FullDisk::fill(&lab.server_dir(server).join("lib"));
    if rng.next_below(2) == 0 {
        kill(lab, (server, spared), rng);
    }
    meanwhile(rng);
    drop(full);
    log(&format!("end: {server} has free space again"));
}

fn disrupt_network(lab: &Lab, words: &[&str], (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    log(&format!("fault: {}", words.join(" ")));
    lab.sandbox(words).run().assert_code(0);
    meanwhile(rng);
    lab.sandbox(&["heal", words[1]]).run().assert_code(0);
    log(&format!("end: heal {}", words[1]));
}

/// Restarts missing daemons and waits until every server is alive.
pub fn recover(lab: &Lab) {
    lab.servers().iter().for_each(|server| restart_daemon(lab, server));
    let there = || {
        let out = lab.roost(&["server", "list", "-o", "json"]);
        let all: Vec<api::view::ServerView> = serde_json::from_str(&out.stdout).unwrap_or_default();
        out.code == 0 && all.len() == lab.servers().len() && all.iter().all(|server| server.liveness == Liveness::Alive)
    };
    eventually(TIMEOUT, "every server is alive", there);
}
