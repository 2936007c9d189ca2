//! A model of the expected cluster state. After an acknowledged change only the new state is valid. After an interrupted change
//! both the old and the new state are valid.

use crate::{TIMEOUT, log};
use api::view::{ContainerView, InstanceState, JobView};
use lab::{Lab, eventually_some};
use std::collections::BTreeMap;

/// The expected spec of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub count: u64,
    /// The value of the `MARK` variable in the job's newest template.
    pub mark: String,
}

/// The expected spec of a standalone container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    /// A unique label that is set at creation. It identifies the container across renames.
    pub mark: String,
    /// The container's process limit.
    pub pids: u32,
}

/// The expected jobs and standalone containers, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub jobs: BTreeMap<String, Job>,
    pub containers: BTreeMap<String, Container>,
}

/// The states that the cluster may be in, given the responses so far.
pub struct Model {
    candidates: Vec<State>,
    /// Whether each container should be running, keyed by its unique label (`Container::mark`). There is no entry after an
    /// interrupted start or stop.
    pub should_run: BTreeMap<String, bool>,
    /// The number of unique labels (marks) that have been given to containers and job templates so far.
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

/// Reads the actual state from the manager. Returns `None` if the manager does not respond.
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
    // A container that is being removed counts as deleted.
    let kept = all.into_iter().filter(|one| one.job.is_none() && one.state != InstanceState::Removing);
    Some(State { jobs: jobs.into_iter().filter(|job| !job.deleting).map(job).collect(), containers: kept.map(lone).collect() })
}

impl Model {
    /// Resets the model to an empty cluster.
    pub fn reset(&mut self) {
        self.candidates = vec![State::default()];
        self.should_run.clear();
    }

    /// Reads the cluster's actual state, waiting for the manager if necessary, and asserts that the model allows it. From then
    /// on, the model allows only that state.
    #[track_caller]
    pub fn observe(&mut self, lab: &Lab) -> State {
        let is = eventually_some(TIMEOUT, "the manager responds", || read_state(lab));
        assert!(self.candidates.contains(&is), "there is\n{is:#?}\nbut what was acknowledged is\n{:#?}", self.candidates);
        self.candidates = vec![is.clone()];
        is
    }

    /// Runs a command that should result in the state `next`, updates the set of possible states, and returns the outcome.
    #[track_caller]
    pub fn change(&mut self, lab: &Lab, line: &str, next: State) -> Outcome {
        let out = lab.roost(&line.split(' ').collect::<Vec<_>>());
        let answer = match out.code {
            0 => Outcome::Acknowledged,
            // The change was rejected: there is no capacity while servers are lost, an earlier job or container of the same name
            // is still being removed, or the manager is not listening.
            4 | 6 => Outcome::Rejected,
            8 if out.stderr.contains("nothing listens") => Outcome::Rejected,
            // The request was interrupted, so the change may or may not have been applied.
            1 | 8 => Outcome::Interrupted,
            code => panic!("{code} is an unexpected exit code\n{out}"),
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

/// Whether a change was acknowledged, rejected or interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged,
    Rejected,
    Interrupted,
}
