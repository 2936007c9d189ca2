//! One random fault at a time, and its end.

use crate::{TIMEOUT, log};
use api::cluster::server::Liveness;
use lab::{FullDisk, Lab, Process, Rng, eventually};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Whom faults may hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultScope {
    /// Everybody.
    All,
    /// The manager, and the agents but that of `s2`, are held and cut off, and not killed: they live to the end.
    Sparing,
}

/// The server that nothing is spared on.
const VICTIM: &str = "s2";
/// Longest fault, and longest pause after one, in milliseconds.
const MAX_FAULT_MILLIS: u64 = 2500;
const MAX_PAUSE_MILLIS: u64 = 700;

fn sleep_randomly(rng: &mut Rng, most: u64) {
    // A random time is what is wanted here.
    std::thread::sleep(Duration::from_millis(rng.next_below(most)));
}

/// Does something bad, and ends it after a while where it does not end by itself. Meanwhile something may be killed elsewhere.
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

/// What happens while a fault lasts.
type DuringFault<'a> = &'a mut dyn FnMut(&mut Rng);

/// A process of Roost's on a server: one of its parts, or what keeps a pod.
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

/// Starts the daemon again, as a machine's own supervisor would.
fn restart_daemon(lab: &Lab, server: &str) {
    if lab.roost_process(server, "daemon").is_none() {
        lab.command_on(server, &["up", "-d"]).run();
    }
}

fn pause_process(lab: &Lab, server: &str, (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    let Some((name, process)) = pick_process(lab, server, (&["manager", "agent", "daemon", "shim"], rng)) else { return };
    log(&format!("fault: {name} is held"));
    process.try_signal(Signal::SIGSTOP);
    meanwhile(rng);
    process.try_signal(Signal::SIGCONT);
    log(&format!("end: {name} goes on"));
}

/// Nothing more can be written on a server. Half the time something dies there and has to begin again without room.
fn fill_disk(lab: &Lab, (server, spared): (&str, bool), (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    log(&format!("fault: the disk of {server} is full"));
    let full = FullDisk::fill(&lab.server_dir(server).join("lib"));
    if rng.next_below(2) == 0 {
        kill(lab, (server, spared), rng);
    }
    meanwhile(rng);
    drop(full);
    log(&format!("end: {server} has room again"));
}

fn disrupt_network(lab: &Lab, words: &[&str], (rng, meanwhile): (&mut Rng, DuringFault<'_>)) {
    log(&format!("fault: {}", words.join(" ")));
    lab.sandbox(words).run().assert_code(0);
    meanwhile(rng);
    lab.sandbox(&["heal", words[1]]).run().assert_code(0);
    log(&format!("end: heal {}", words[1]));
}

/// No fault is left: every part runs, and every server is there.
pub fn recover(lab: &Lab) {
    lab.servers().iter().for_each(|server| restart_daemon(lab, server));
    let there = || {
        let out = lab.roost(&["server", "list", "-o", "json"]);
        let all: Vec<api::view::ServerView> = serde_json::from_str(&out.stdout).unwrap_or_default();
        out.code == 0 && all.len() == lab.servers().len() && all.iter().all(|server| server.liveness == Liveness::Alive)
    };
    eventually(TIMEOUT, "every server is there", there);
}
