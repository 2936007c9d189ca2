//! Injects random faults while jobs and containers are created, scaled, upgraded, renamed, stopped and removed. It then checks
//! these properties: every acknowledged change took effect, no replica of a job runs twice, nothing is leaked, and Roost's own
//! processes have not grown in memory or file descriptors.
//!
//! `ROOST_CHAOS_SECONDS` sets the duration and `ROOST_TEST_SEED` the seed. The same seed gives the same changes and faults, but
//! not the same timing.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod change;
mod fault;
mod model;
mod properties;

use fault::FaultScope;
use lab::{Lab, Rng};
use model::Model;
use properties::Footprint;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The number of servers in the cluster.
const SERVERS: u16 = 3;
/// The default duration of fault injection.
const DEFAULT_SECONDS: u64 = 18;
/// The size of each server's disk, in megabytes and inodes. It is large enough for the test and small enough to fill quickly.
const DISK: (u32, u32) = (256, 12_000);
/// The maximum duration of one round of fault injection. The cluster's state is checked after each round.
const MAX_ROUND_SECONDS: u64 = 45;
/// A generous timeout for any step on a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Prints a timestamped line, to help diagnose a failing seed.
pub fn log(line: &str) {
    eprintln!("{} {line}", api::Timestamp(base::env::now_millis()));
}

#[test]
fn after_any_faults_everything_is_as_acknowledged_and_nothing_is_left() {
    let (seconds, seed) = (env_number("ROOST_CHAOS_SECONDS").unwrap_or(DEFAULT_SECONDS), lab::seed());
    log(&format!("ROOST_CHAOS_SECONDS={seconds}"));
    let lab = Lab::with_tiny(SERVERS);
    lab.use_small_disks(DISK.0, DISK.1);
    // Run a container on every server first, so that state created for the first container is not reported as a leak.
    lab.ok(&["addjob", "tiny", "3", "--name", "first", "-r", "1", "--stop-timeout", "200ms", "--", "/bin/sleep", "600"]);
    lab.ok(&["deljob", "first"]);
    properties::wait_until_empty(&lab);
    let before: Vec<_> = lab.servers().into_iter().map(|server| (lab.inventory(&server), server)).collect();
    let rounds = seconds.div_ceil(MAX_ROUND_SECONDS).max(3);
    let length = Duration::from_secs(seconds) / u32::try_from(rounds).unwrap();
    let (mut rng, mut model, mut sizes) = (Rng(seed), Model::default(), Vec::new());
    for round in 0..rounds {
        // Faults in the first third of the rounds may kill any process. Later rounds spare some processes, so that their memory
        // growth can be measured.
        let mood = if round * 3 < rounds { FaultScope::All } else { FaultScope::Sparing };
        log(&format!("round {round}, {mood:?}"));
        run_round(&lab, (&mut rng, &mut model), (mood, length));
        fault::recover(&lab);
        properties::assert_converges(&lab, &mut model);
        properties::remove_all(&lab, &mut model);
        for (before, server) in &before {
            before.assert_no_leaks(&lab, server, TIMEOUT);
        }
        sizes.extend((mood == FaultScope::Sparing).then(|| Footprint::measure_all(&lab)));
    }
    log(&format!("{} changes acknowledged, {} interrupted, {} refused", model.acknowledged, model.interrupted, model.refused));
    assert!(model.acknowledged > 0);
    properties::assert_no_growth(&sizes);
}

/// Runs random changes and random faults concurrently for the duration `length`.
fn run_round(lab: &Lab, (rng, model): (&mut Rng, &mut Model), (mood, length): (FaultScope, Duration)) {
    let (began, done) = (base::env::instant(), AtomicBool::new(false));
    let mut faults = Rng(rng.next_below(u64::MAX));
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                change::apply_random(lab, model, rng);
            }
        });
        while began.elapsed() < length && !changes.is_finished() {
            fault::inject_random(lab, mood, &mut faults);
        }
        done.store(true, Ordering::Relaxed);
        // Recover before joining, because the thread that applies the changes may be waiting for a manager that was just paused
        // or disconnected.
        fault::recover(lab);
        changes.join().unwrap();
    });
}
