//! Trial placement: checks whether the planner could place a container or job in the current cluster.

use api::{
    ClusterState, Error, Name, Result, Target, Timestamp,
    spec::{ContainerSpec, JobSpec, PodTemplate},
};
use plan::Proposal;
use std::{collections::BTreeMap, sync::Arc};

/// Runs the planner on a cluster state that includes the new spec. Fails if any instance of `name` cannot be placed.
pub fn place(state: &ClusterState, name: &Name, now: Timestamp) -> Result<Proposal> {
    let mut state = state.clone();
    clear_start_order(&mut state, name);
    let state = &state;
    let proposal = plan::propose(state, now, 0);
    let fix = |slot| {
        let target = Target { server: None, name: name.clone(), slot };
        plan::remedy(&plan::apply(state, &proposal), &target, now)
    };
    let job = proposal.jobs.iter().find(|(job, _)| job == name).and_then(|(_, plan)| plan.as_ref());
    // A slot that is backing off after a failure does not count as unplaceable.
    let placeless: Vec<_> = job.iter().flat_map(|plan| &plan.waiting).filter(|waiting| !waiting.paused).collect();
    if let Some(first) = placeless.first() {
        let count = state.jobs.get(name).map_or(0, |spec| spec.count);
        let error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", placeless.len()));
        return Err(with_reasons(error, &first.reasons, fix(Some(first.slot))));
    }
    let lone = proposal.containers.iter().find(|(container, _)| container == name).and_then(|(_, plan)| plan.as_ref());
    if let Some(plan) = lone
        && plan.placement.is_none()
        && !plan.waiting.is_empty()
    {
        let error = Error::not_placed(format!("cannot place {name}"));
        return Err(with_reasons(error, &plan.waiting, fix(None)));
    }
    Ok(proposal)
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
    places.filter(|(name, _)| names.contains(name)).collect()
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
