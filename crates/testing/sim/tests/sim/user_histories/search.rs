//! Runs seeds in processes of their own, and shrinks the histories that break a rule.
//!
//! In its own process, a history behaves exactly as it does when it is replayed, and frees what killed programs have leaked.

use super::{
    generate,
    model::{Rule, Violation},
    run::{self, History, Report},
    step::Step,
};
use std::{
    collections::BTreeMap,
    env, fs,
    num::NonZero,
    path::Path,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The variable that makes the test program run the history in a file, and replace the file with the report.
const WORKER_VARIABLE: &str = "ROOST_HISTORY_WORKER";
/// The test that calls [`work_if_asked`].
const WORKER_TEST: &str = "user_histories::fixed_seeds_keep_the_rules_of_data";
/// The processor time after which a history is ended, in seconds. Only a run that loops within one step needs so much.
const MAX_CPU_SECONDS: libc::rlim_t = 300;
/// The most replays that shrink one history.
const MAX_REPLAYS: usize = 150;

/// In a process that [`run_apart`] has started, runs the history and exits.
pub fn work_if_asked() {
    let Some(file) = env::var_os(WORKER_VARIABLE) else { return };
    // SAFETY: the call only sets a limit, whose signal ends the program.
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &libc::rlimit { rlim_cur: MAX_CPU_SECONDS, rlim_max: MAX_CPU_SECONDS }) };
    let report = run::run(&serde_json::from_slice(&fs::read(&file).unwrap()).unwrap());
    fs::write(file, serde_json::to_vec(&report).unwrap()).unwrap();
    std::process::exit(0);
}

pub fn run_apart(history: &History) -> Report {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, serde_json::to_vec(history).unwrap()).unwrap();
    let mut worker = Command::new(env::current_exe().unwrap());
    let output = worker.args(["--exact", WORKER_TEST, "--nocapture"]).env(WORKER_VARIABLE, file.path()).output().unwrap();
    if output.status.success() {
        return serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    }
    let details = format!("{}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
    Report { violations: vec![(0, Violation::new(Rule::Simulation, "process", details))], ..Report::default() }
}

/// Applies a function to all items, on all processors or on `ROOST_HISTORY_JOBS` of them.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let all = || std::thread::available_parallelism().map_or(1, NonZero::get);
    let jobs = env::var("ROOST_HISTORY_JOBS").map_or_else(|_| all(), |text| text.parse().unwrap());
    let (next, results) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some((index, item)) = items.iter().enumerate().nth(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = work(item);
                    results.lock().unwrap().insert(index, result);
                }
            });
        }
    });
    results.into_inner().unwrap().into_values().collect()
}

/// What the failures of one cause usually share: the rule, the kind of data, and the kind of the last step.
pub type Shape = (Rule, String, String);

/// A history whose last step breaks a rule.
#[derive(Clone)]
pub struct Failure {
    pub seed: u64,
    pub steps: Vec<Step>,
    /// Whether each step has succeeded.
    successes: Vec<bool>,
    pub violation: Violation,
}

impl Failure {
    /// Returns the failures in a report, in their order.
    pub fn all_in(seed: u64, report: &Report) -> impl Iterator<Item = Self> {
        report.violations.iter().map(move |(index, violation)| Self {
            seed,
            steps: report.steps.iter().take(index + 1).cloned().collect(),
            successes: report.successes.clone(),
            violation: violation.clone(),
        })
    }

    pub fn shape(&self) -> Shape {
        let data = self.violation.subject.split('/').next().unwrap_or_default().to_owned();
        (self.violation.rule, data, self.steps.last().map(|step| step.kind.clone()).unwrap_or_default())
    }

    /// Removes steps and dry runs for as long as the history still fails in the same way. `replay` runs a history.
    pub fn shrink(mut self, replay: impl Fn(&History) -> Report) -> Self {
        let mut replays = 0;
        let mut try_with = |best: &mut Self, steps: Vec<Step>| {
            replays += 1;
            let report =
                if replays > MAX_REPLAYS { Report::default() } else { replay(&History { seed: best.seed, steps: Some(steps) }) };
            Self::all_in(best.seed, &report).find(|found| found.shape() == best.shape()).map(|found| *best = found).is_some()
        };
        let Some(last) = self.steps.len().checked_sub(1) else { return self };
        // Most failures need neither the steps that have failed nor the earlier dry runs.
        let useful = self.steps.iter().enumerate().filter(|(index, _)| self.successes[*index] || *index == last);
        let plain = useful.map(|(index, step)| Step { has_dry_run: step.has_dry_run && index == last, ..step.clone() }).collect();
        try_with(&mut self, plain);
        let mut size = self.steps.len().div_ceil(2);
        loop {
            let (mut end, length) = (self.steps.len() - 1, self.steps.len());
            while end > 0 {
                let start = end.saturating_sub(size);
                let steps = [&self.steps[..start], &self.steps[end..]].concat();
                try_with(&mut self, steps);
                end = start.min(self.steps.len() - 1);
            }
            if size == 1 && length == self.steps.len() {
                return self;
            }
            size = size.div_ceil(2).min(self.steps.len().div_ceil(2));
        }
    }

    /// Saves the history in a directory, and returns a description with its commands.
    pub fn describe(&self, directory: &Path) -> String {
        let (Self { seed, steps, violation, .. }, servers) = (self, generate::servers(self.seed));
        let file = directory.join(format!("{seed}-{:?}-{}.json", violation.rule, self.shape().2.replace(' ', "-")));
        fs::create_dir_all(directory).unwrap();
        fs::write(&file, serde_json::to_vec(&History { seed: *seed, steps: Some(steps.clone()) }).unwrap()).unwrap();
        let commands = Vec::from_iter(steps.iter().map(|step| step.to_string().replace('\n', "\n    "))).join("\n    ");
        let (rule, details, file) = (violation.rule.text(), &violation.details, file.display());
        format!("seed {seed}, on {servers} servers, breaks {rule}\n    {commands}\n  {details}\n  replay: ROOST_HISTORY={file}\n")
    }
}

#[test]
fn a_failure_shrinks_to_the_steps_that_cause_it() {
    let replay = |history: &History| {
        let steps = history.steps.clone().unwrap();
        let position = |line: &str| steps.iter().position(|step| step.to_string() == line);
        let last = position("roost 3").and(position("roost 17")).and(position("roost 30"));
        let violations = Vec::from_iter(last.map(|index| (index, Violation::new(Rule::OneWriter, "db/main", String::new()))));
        Report { successes: vec![true; steps.len()], steps, violations, ..Report::default() }
    };
    let history = History { seed: 0, steps: Some((0..40).map(|number| Step::roost(number.to_string())).collect()) };
    let shrunk = Failure::all_in(0, &replay(&history)).next().unwrap().shrink(replay);
    assert_eq!(Vec::from_iter(shrunk.steps.iter().map(Step::to_string)), ["roost 3", "roost 17", "roost 30"]);
}
