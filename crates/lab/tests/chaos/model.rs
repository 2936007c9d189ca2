//! What must be there, from the answers: after a yes one thing, after silence the old or the new.

use crate::{TIMEOUT, log};
use api::view::{ContainerView, InstanceState, JobView};
use lab::{Lab, eventually_some};
use std::collections::BTreeMap;

/// A job as it was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub count: u64,
    /// What its newest template says.
    pub mark: String,
}

/// A container as it was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    /// Given when it was made; a new name does not change it.
    pub mark: String,
    /// Processes it may have.
    pub pids: u32,
}

/// Everything that was asked for, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub jobs: BTreeMap<String, Job>,
    pub containers: BTreeMap<String, Container>,
}

/// What may be true.
pub struct Model {
    candidates: Vec<State>,
    /// Whether a container shall run, by mark; absent when an answer was cut off.
    pub should_run: BTreeMap<String, bool>,
    /// Marks that were given.
    pub marks: u64,
    pub acknowledged: u64,
    pub interrupted: u64,
    pub refused: u64,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            candidates: vec![State::default()],
            should_run: BTreeMap::new(),
            marks: 0,
            acknowledged: 0,
            interrupted: 0,
            refused: 0,
        }
    }
}

/// What is there, in the manager's words; nothing while it does not say.
fn read_state(lab: &Lab) -> Option<State> {
    let ask = |words: &[&str]| Some(lab.roost(words)).filter(|out| out.code == 0).map(|out| out.stdout);
    let jobs: Vec<JobView> = serde_json::from_str(&ask(&["listjobs", "-o", "json"])?).unwrap();
    let all: Vec<ContainerView> = serde_json::from_str(&ask(&["ls", "-o", "json"])?).unwrap();
    let job = |job: JobView| {
        let mark = job.spec.template.containers[0].env["MARK"].clone();
        (job.spec.name.to_string(), Job { count: job.spec.count.into(), mark })
    };
    let lone =
        |one: ContainerView| (one.name, Container { mark: one.labels["mark"].clone(), pids: one.limits.pids.unwrap_or(0) });
    // One that is being removed is nobody's any more.
    let kept = all.into_iter().filter(|one| one.job.is_none() && one.state != InstanceState::Removing);
    Some(State { jobs: jobs.into_iter().filter(|job| !job.deleting).map(job).collect(), containers: kept.map(lone).collect() })
}

impl Model {
    /// Nothing is there any more, and that is right.
    pub fn reset(&mut self) {
        self.candidates = vec![State::default()];
        self.should_run.clear();
    }

    /// Looks what is true, which must be one of what may be. Waits for a manager that says.
    #[track_caller]
    pub fn observe(&mut self, lab: &Lab) -> State {
        let is = eventually_some(TIMEOUT, "a manager that says what is there", || read_state(lab));
        assert!(self.candidates.contains(&is), "there is\n{is:#?}\nbut what was acknowledged is\n{:#?}", self.candidates);
        self.candidates = vec![is.clone()];
        is
    }

    /// Types a change that leads to `next`, and takes its answer in; whether it was a yes.
    #[track_caller]
    pub fn change(&mut self, lab: &Lab, line: &str, next: State) -> Outcome {
        let out = lab.roost(&line.split(' ').collect::<Vec<_>>());
        let answer = match out.code {
            0 => Outcome::Acknowledged,
            // No room while servers are lost; a predecessor that is still going; nobody there to hear it.
            4 | 6 => Outcome::Rejected,
            8 if out.stderr.contains("nobody listens") => Outcome::Rejected,
            // Cut off in the middle: it is true or not.
            1 | 8 => Outcome::Interrupted,
            code => panic!("{code} is no answer to this\n{out}"),
        };
        log(&format!("{answer:?} {line}   {}", out.stderr.lines().next().unwrap_or_default()));
        match answer {
            Outcome::Acknowledged => {
                self.candidates = vec![next];
                self.acknowledged += 1;
            }
            Outcome::Rejected => self.refused += 1,
            Outcome::Interrupted => {
                self.candidates.push(next);
                self.interrupted += 1;
            }
        }
        answer
    }
}

/// What came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged,
    Rejected,
    Interrupted,
}
