//! Trial placement: checks whether the planner could place a container or job in the current cluster.

use api::{
    ClusterState, Error, Name, Result, Target, Timestamp,
    collections::CollectMap as _,
    plan::{Home, JobPlan},
    spec::{ContainerSpec, JobSpec, PodTemplate},
};
use plan::Proposal;
use std::{collections::BTreeMap, sync::Arc};

/// The containers and jobs that must be placeable after a change. One run of the planner checks them all, so they compete for
/// capacity as they will after the commit.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    names: Vec<Name>,
    homes: BTreeMap<Name, Vec<Home>>,
}

impl Trial {
    /// Adds a container or job.
    pub fn add(&mut self, name: &Name) {
        self.names.push(name.clone());
    }

    /// Adds a new job. `homes` are the servers that its slots must run on, because their volumes are already there.
    pub fn add_new_job(&mut self, name: &Name, homes: Vec<Home>) {
        self.add(name);
        self.homes.insert(name.clone(), homes);
    }

    /// Whether there is nothing to place.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Runs the planner on a cluster state that includes the new specs. Fails if any of their instances cannot be placed, even
    /// on the servers that fleets may add.
    pub fn run(&self, state: &ClusterState, now: Timestamp) -> Result<Proposal> {
        self.run_with(state, now, |state| plan::fleets::could_make_room(state, &self.names, now))
    }

    /// Like [`Self::run`], for a change from the state `before`. The workloads that were admitted earlier keep their room, even if
    /// the planner has not placed them yet.
    pub fn run_after(&self, before: &ClusterState, state: &ClusterState, now: Timestamp) -> Result<()> {
        let Proposal { jobs, containers, .. } = self.run(state, now)?;
        let jobs = jobs.iter().filter(|(_, plan)| plan.as_ref().is_some_and(|plan| !plan.waiting.is_empty()));
        let containers = containers.iter().filter(|(_, plan)| plan.as_ref().is_some_and(|plan| !plan.waiting.is_empty()));
        let is_earlier = |name: &Name| {
            before.jobs.get(name) == state.jobs.get(name)
                && before.containers.get(name) == state.containers.get(name)
                && !self.names.contains(name)
        };
        if !jobs.map(|(name, _)| name).chain(containers.map(|(name, _)| name)).any(is_earlier) {
            return Ok(());
        }
        let mut earlier = plan::propose(before, now, plan::planner::seed::tie_seed(before));
        earlier.jobs.retain(|(name, _)| is_earlier(name));
        earlier.containers.retain(|(name, _)| is_earlier(name));
        earlier.remove_containers.retain(is_earlier);
        self.run(&plan::apply(state, &earlier), now).map(drop)
    }

    /// Like [`Self::run`]. If an instance cannot be placed, `may_wait` decides whether that is acceptable.
    fn run_with(&self, state: &ClusterState, now: Timestamp, may_wait: impl Fn(&ClusterState) -> bool) -> Result<Proposal> {
        let mut state = state.clone();
        self.names.iter().for_each(|name| clear_start_order(&mut state, name));
        for (name, homes) in &self.homes {
            state.job_plans.insert(name.clone(), Arc::new(JobPlan { homes: homes.clone(), ..JobPlan::default() }));
        }
        let mut proposal = plan::propose(&state, now, 0);
        while self.remove_predecessors(&mut state, &proposal) {
            proposal = plan::propose(&state, now, 0);
        }
        match self.names.iter().try_for_each(|name| check_placed(&state, &proposal, name, now)) {
            Err(error) if !may_wait(&state) => Err(error),
            _ => Ok(proposal),
        }
    }

    /// Removes the instances of the deleted jobs that the trial's jobs wait for, as a renamed service does. They will have stopped
    /// when those jobs are placed. Returns whether there were any.
    fn remove_predecessors(&self, state: &mut ClusterState, proposal: &Proposal) -> bool {
        let count = state.job_plans.len();
        let plans = proposal.jobs.iter().filter(|(job, _)| self.names.contains(job)).filter_map(|(_, plan)| plan.as_ref());
        for name in plans.flat_map(|plan| &plan.waiting).filter_map(|waiting| waiting.after.as_ref()) {
            if !state.jobs.contains_key(name) {
                state.job_plans.remove(name);
            }
        }
        state.job_plans.len() < count
    }
}

/// Runs a [`Trial`] for one container or job, which must fit on the servers that the cluster has now.
pub fn place(state: &ClusterState, name: &Name, now: Timestamp) -> Result<Proposal> {
    Trial { names: vec![name.clone()], ..Trial::default() }.run_with(state, now, |_| false)
}

fn check_placed(state: &ClusterState, proposal: &Proposal, name: &Name, now: Timestamp) -> Result<()> {
    let fix = |slot| {
        let target = Target { server: None, name: name.clone(), slot };
        plan::remedy(&plan::apply(state, proposal), &target, now)
    };
    let job = proposal.jobs.iter().find(|(job, _)| job == name).and_then(|(_, plan)| plan.as_ref());
    // A slot that is backing off after a failure does not count as unplaceable.
    let placeless: Vec<_> = job.iter().flat_map(|plan| &plan.waiting).filter(|waiting| !waiting.paused).collect();
    if let Some(first) = placeless.first() {
        let count = state.jobs.get(name).map_or(0, |spec| spec.count);
        let error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", placeless.len()));
        return Err(with_reasons(error, &first.reasons.lines(), fix(Some(first.slot))));
    }
    let lone = proposal.containers.iter().find(|(container, _)| container == name).and_then(|(_, plan)| plan.as_ref());
    if let Some(plan) = lone
        && plan.placement.is_none()
        && !plan.waiting.is_empty()
    {
        let error = Error::not_placed(format!("cannot place {name}"));
        return Err(with_reasons(error, &plan.waiting, fix(None)));
    }
    Ok(())
}

/// Adds the planner's reasons and a suggested fix to an error.
fn with_reasons(mut error: Error, reasons: &[String], fix: Option<String>) -> Error {
    error.details = reasons.to_vec();
    match fix {
        Some(fix) => error.hint(fix),
        None => error,
    }
}

/// Returns the server that each of these new containers would get if all were placed now. Omits those that cannot be placed.
pub fn predict_servers(state: &ClusterState, names: &[Name], now: Timestamp) -> BTreeMap<Name, Name> {
    let mut state = state.clone();
    names.iter().for_each(|name| clear_start_order(&mut state, name));
    let plans = plan::propose(&state, now, 0).containers.into_iter();
    let places = plans.filter_map(|(name, plan)| Some((name, plan?.placement?.server)));
    places.filter(|(name, _)| names.contains(name)).collect_map()
}

/// Removes the start-order dependencies of a container or job, so that the trial checks its capacity now instead of waiting for
/// them.
fn clear_start_order(state: &mut ClusterState, name: &Name) {
    let free = |template: &Arc<PodTemplate>| Arc::new(PodTemplate { after: Vec::new(), ..template.as_ref().clone() });
    if let Some(spec) = state.containers.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(ContainerSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
    if let Some(spec) = state.jobs.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(JobSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
}
