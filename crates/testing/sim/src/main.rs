//! The program behind `make sim`. `roost-sim SEED` prints the trace of one seed, and `roost-sim FIRST..END` runs a range of seeds
//! on all processors and lists those that fail. A second argument gives the number of managers, which is 1 by default.

use api::cluster::managers::MAX_MEMBERS;
use base::stdio;
use std::{
    io,
    num::NonZero,
    ops::Range,
    process::{Command, ExitCode},
    sync::atomic::{AtomicU64, Ordering},
};

/// The processor time after which a seed is ended, in seconds. Only a run that loops within one step needs so much.
const SEED_CPU_SECONDS: libc::rlim_t = 100;
/// The real time after which a seed is ended, in seconds. It ends a run that blocks the simulation's thread, and leaves room for one
/// that has a low priority on a busy machine.
const SEED_TIMEOUT_SECONDS: u32 = 1_200;

fn main() -> ExitCode {
    let argument = std::env::args().nth(1).unwrap_or_default();
    let range = argument.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    let managers = std::env::args().nth(2).map_or(Some(1), |text| text.parse::<u8>().ok());
    let passed = match (argument.parse(), range, managers.filter(|count| (1..=MAX_MEMBERS).contains(&usize::from(*count)))) {
        (_, _, None) => Err(io::Error::other(format!("give a number of managers from 1 to {MAX_MEMBERS}"))),
        (Ok(seed), _, Some(managers)) => run_one(seed, managers),
        (_, Some(range), Some(managers)) => run_many(range, managers),
        _ => Err(io::Error::other("give a seed such as 7, or a range of seeds such as 0..500")),
    };
    match passed.inspect_err(|error| stdio::note(&format!("roost-sim: {error}"))) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(_) => ExitCode::from(2),
    }
}

fn run_one(seed: u64, managers: u8) -> io::Result<bool> {
    // SAFETY: the calls only set a limit and a timer, whose signals end the program.
    unsafe {
        libc::setrlimit(libc::RLIMIT_CPU, &libc::rlimit { rlim_cur: SEED_CPU_SECONDS, rlim_max: SEED_CPU_SECONDS });
        libc::alarm(SEED_TIMEOUT_SECONDS);
    }
    let trace = sim::scenario::run(seed, managers)?;
    // SAFETY: the call only cancels the timer, so that a pager may take its time.
    unsafe { libc::alarm(0) };
    let verdict = trace.failures.first().map_or("passed", |failure| failure.trim_start());
    stdio::print(&format!(
        "{}\nseed {seed}, {} steps, digest {:016x}: {verdict}\n",
        trace.lines.join("\n"),
        trace.steps,
        trace.digest
    ))?;
    Ok(trace.failures.is_empty())
}

/// Runs each seed in a process of its own, so that it behaves exactly as it does when it is replayed.
fn run_many(seeds: Range<u64>, managers: u8) -> io::Result<bool> {
    let (program, next, failed) = (std::env::current_exe()?, AtomicU64::new(seeds.start), AtomicU64::new(0));
    let work = || -> io::Result<()> {
        while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| seeds.contains(seed)) {
            let output = Command::new(&program).args([seed.to_string(), managers.to_string()]).output()?;
            if !output.status.success() {
                failed.fetch_add(1, Ordering::Relaxed);
                let verdict = String::from_utf8_lossy(&output.stdout).lines().next_back().map(str::to_owned);
                stdio::print(&format!("{}\n", verdict.unwrap_or_else(|| format!("seed {seed}: {}", output.status))))?;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> =
            (0..std::thread::available_parallelism().map_or(1, NonZero::get)).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().map_err(|_| io::Error::other("a worker panicked"))?)
    })?;
    let failed = failed.into_inner();
    stdio::print(&format!(
        "{failed} of {} seeds failed; replay one with: make sim SEED=<seed> MANAGERS={managers}\n",
        seeds.end.saturating_sub(seeds.start)
    ))?;
    Ok(failed == 0)
}
