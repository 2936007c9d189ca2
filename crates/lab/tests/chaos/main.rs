//! Random faults while jobs and containers are made, scaled, upgraded, renamed, stopped and removed. Then the laws: what was
//! acknowledged is there, no slot runs twice, nothing is left over, and Roost's own processes have not grown.
//!
//! `ROOST_CHAOS_SECONDS` is how long it takes, `ROOST_CHAOS_SEED` what happens: the same seed makes the same changes and faults, though
//! not at the same moments.

#![allow(clippy::unwrap_used, reason = "what helps a test fails the test")]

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

/// Servers of the cluster.
const SERVERS: u16 = 3;
/// How long there are faults, when nobody says another time.
const DEFAULT_SECONDS: u64 = 18;
/// What happens, when nobody says.
const DEFAULT_SEED: u64 = 10;
/// Megabytes and files of each server's disk: enough for all that happens, and full in a moment when it shall be.
const DISK: (u32, u32) = (256, 12_000);
/// Longest time of faults between two looks at the laws.
const MAX_ROUND_SECONDS: u64 = 45;
/// Longer than anything takes on a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Something happened: with its time, for whoever reads why a seed fails.
pub fn log(line: &str) {
    eprintln!("{} {line}", api::Timestamp(base::env::now_millis()));
}

#[test]
fn after_any_faults_everything_is_as_acknowledged_and_nothing_is_left() {
    let (seconds, seed) =
        (env_number("ROOST_CHAOS_SECONDS").unwrap_or(DEFAULT_SECONDS), env_number("ROOST_CHAOS_SEED").unwrap_or(DEFAULT_SEED));
    log(&format!("ROOST_CHAOS_SEED={seed} ROOST_CHAOS_SECONDS={seconds}"));
    let lab = Lab::with_tiny(SERVERS);
    lab.use_small_disks(DISK.0, DISK.1);
    // Every server has had a container, so that what stays of the first one is not taken for a trace.
    lab.ok(&["addjob", "tiny", "3", "--name", "first", "-r", "1", "--stop-timeout", "200ms", "--", "/bin/sleep", "600"]);
    lab.ok(&["deljob", "first"]);
    properties::wait_until_empty(&lab);
    let before: Vec<_> = lab.servers().into_iter().map(|server| (lab.inventory(&server), server)).collect();
    let rounds = seconds.div_ceil(MAX_ROUND_SECONDS).max(3);
    let length = Duration::from_secs(seconds) / u32::try_from(rounds).unwrap();
    let (mut rng, mut model, mut sizes) = (Rng(seed), Model::default(), Vec::new());
    for round in 0..rounds {
        // First nothing is spared; then some processes live on to the end, and may not grow.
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
    log(&format!("{} changes acknowledged, {} cut off, {} refused", model.acknowledged, model.interrupted, model.refused));
    assert!(model.acknowledged > 0);
    properties::assert_no_growth(&sizes);
}

/// Changes and faults side by side, for so long.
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
        // The changes may be waiting for a manager that has just been held or cut off.
        fault::recover(lab);
        changes.join().unwrap();
    });
}
