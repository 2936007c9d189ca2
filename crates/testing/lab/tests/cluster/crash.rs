//! Kills the manager at random moments while jobs are created, scaled and deleted, and checks that every acknowledged change
//! survives.
//!
//! `ROOST_CRASH_ROUNDS` sets the number of kills and `ROOST_TEST_SEED` the random seed.

use api::view::ContainerView;
use lab::{Lab, Rng, eventually, eventually_some};
use nix::sys::signal::Signal;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The default number of kills.
const ROUNDS: u64 = 25;
/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The names of the jobs that the test creates and deletes.
const JOBS: [&str; 4] = ["a", "b", "c", "d"];
const MAX_INSTANCES: u64 = 4;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The possible instance counts of each job. An acknowledged change leaves one count; an interrupted change leaves the old and
/// the new one.
struct Model {
    jobs: BTreeMap<&'static str, BTreeSet<u64>>,
    acknowledged: u64,
    interrupted: u64,
}

/// Returns a job's instance count, 0 if the job does not exist, or `None` if the manager does not respond.
fn actual_count(lab: &Lab, name: &str) -> Option<u64> {
    let out = lab.roost(&["showjob", name, "-o", "json"]);
    match out.code {
        0 => Some(serde_json::from_str::<api::view::JobView>(&out.stdout).unwrap().spec.count.into()),
        3 => Some(0),
        _ => None,
    }
}

impl Model {
    fn new() -> Self {
        Self { jobs: JOBS.iter().map(|name| (*name, BTreeSet::from([0]))).collect(), acknowledged: 0, interrupted: 0 }
    }

    /// Reads a job's actual count, waiting for the manager if necessary, and asserts that it is a possible one. It then becomes
    /// the only possible count.
    fn observe(&mut self, lab: &Lab, name: &str) -> u64 {
        let is = eventually_some(TIMEOUT, "the manager responds", || actual_count(lab, name));
        let may = self.jobs.get_mut(name).unwrap();
        assert!(may.contains(&is), "job {name} has {is} instances, but was acknowledged to have one of {may:?}");
        *may = BTreeSet::from([is]);
        is
    }

    /// Applies one random change to a job and updates the possible counts from the command's result.
    fn change(&mut self, lab: &Lab, rng: &mut Rng) {
        let name = JOBS[usize::try_from(rng.next_below(JOBS.len() as u64)).unwrap()];
        let count = 1 + rng.next_below(MAX_INSTANCES);
        let (line, new) = match (self.observe(lab, name), rng.next_below(3)) {
            (0, _) => (format!("addjob tiny {count} --name {name} --detach --stop-timeout 200ms -- /bin/sleep 600"), count),
            (_, 0) => (format!("deljob {name} --detach"), 0),
            _ => (format!("scalejob {name} {count} --detach"), count),
        };
        let out = lab.roost(&line.split(' ').collect::<Vec<_>>());
        let may = self.jobs.get_mut(name).unwrap();
        match out.code {
            0 => {
                *may = BTreeSet::from([new]);
                self.acknowledged += 1;
            }
            // Nothing changes if an earlier job of the same name is still being removed, or if the manager was not listening.
            4 if out.stderr.contains("still being removed") => {}
            8 if out.stderr.contains("nothing listens") => {}
            // The request was interrupted, so the change may or may not have been applied.
            1 | 8 => {
                may.insert(new);
                self.interrupted += 1;
            }
            code => panic!("{code} is an unexpected exit code, with {may:?} possible\n{out}"),
        }
    }
}

fn first_duplicate<T: Ord + Clone>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = BTreeSet::new();
    all.find(|one| !seen.insert(one.clone()))
}

/// Asserts that the manager's list has no duplicate id or address, and that no replica of a job runs twice.
fn assert_unique(all: &[ContainerView]) {
    assert_eq!(first_duplicate(all.iter().filter_map(|one| one.id)), None, "an id twice: {all:?}");
    assert_eq!(first_duplicate(all.iter().filter_map(|one| one.address)), None, "an address twice: {all:?}");
    let runs = all.iter().filter(|one| one.wanted == Some(api::plan::Wanted::Run));
    assert_eq!(first_duplicate(runs.map(|one| one.name.as_str())), None, "a slot twice: {all:?}");
}

/// Counts the container programs on all servers according to `/proc`, for comparison with the manager's list.
fn count_programs(lab: &Lab) -> usize {
    let all = lab.servers().into_iter().flat_map(|server| lab.processes(&server));
    all.filter(|process| process.argv.first().is_some_and(|program| program == "/bin/sleep")).count()
}

#[test]
fn acknowledged_changes_survive_manager_crashes() {
    let (rounds, seed) = (env_number("ROOST_CRASH_ROUNDS").unwrap_or(ROUNDS), lab::seed());
    eprintln!("ROOST_CRASH_ROUNDS={rounds}");
    let lab = Lab::with_tiny(3);
    // Run a container on every server first, so that state created for the first container is not reported as a leak.
    lab.ok(&["addjob", "tiny", "3", "--name", "first", "-r", "1", "--stop-timeout", "200ms", "--", "/bin/sleep", "600"]);
    lab.ok(&["deljob", "first"]);
    eventually(TIMEOUT, "the first job is gone", || lab.containers().is_empty() && count_programs(&lab) == 0);
    let before: Vec<_> = lab.servers().into_iter().map(|server| (lab.inventory(&server), server)).collect();
    let mut model = Model::new();
    let mut rng = Rng(seed);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                model.change(&lab, &mut rng);
            }
            model
        });
        crash(&lab, rounds, Rng(seed ^ 1));
        done.store(true, Ordering::Relaxed);
        assert_model_holds(&lab, &mut client.join().unwrap());
    });
    for job in lab.get::<Vec<api::view::JobView>>(&["listjobs"]) {
        lab.ok(&["deljob", job.spec.name.as_str()]);
    }
    eventually(TIMEOUT, "nothing is left in the plan", || lab.containers().is_empty());
    for (before, server) in before {
        before.assert_no_leaks(&lab, &server, TIMEOUT);
    }
}

/// Kills the manager `rounds` times, each time after a random delay.
fn crash(lab: &Lab, rounds: u64, mut rng: Rng) {
    for _ in 0..rounds {
        let mut manager = None;
        eventually(TIMEOUT, "a manager to kill", || {
            manager = lab.roost_process("s1", "manager");
            manager.is_some()
        });
        // The random delay is deliberate: kills should hit both start-up and normal operation.
        std::thread::sleep(Duration::from_millis(rng.next_below(1000)));
        if let Some(manager) = manager.filter(lab::Process::is_alive) {
            manager.signal(Signal::SIGKILL);
        }
        let listed = lab.roost(&["ls", "-o", "json"]);
        if listed.code == 0 {
            assert_unique(&serde_json::from_str::<Vec<ContainerView>>(&listed.stdout).unwrap());
        }
    }
}

fn assert_model_holds(lab: &Lab, model: &mut Model) {
    let wanted: u64 = JOBS.iter().map(|name| model.observe(lab, name)).sum();
    let wanted = usize::try_from(wanted).unwrap();
    eprintln!(
        "{} changes acknowledged, all applied; {} interrupted, each either applied or not",
        model.acknowledged, model.interrupted
    );
    assert!(model.acknowledged > 0);
    eventually(TIMEOUT, "as many programs as instances as asked for", || {
        let all = lab.containers();
        assert_unique(&all);
        all.len() == wanted && count_programs(lab) == wanted
    });
}
