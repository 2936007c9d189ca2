//! The trial placement: would the planner find a place for it, as the cluster is now?

use api::{
    ClusterState, Error, Name, Result, Target, Timestamp,
    spec::{ContainerSpec, JobSpec, PodTemplate},
};
use plan::Proposal;
use std::{collections::BTreeMap, sync::Arc};

/// Plans a snapshot that has the new spec in it, and refuses when anything of `name` would have to wait for a place.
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
    // A slot that pauses after a failure has not been refused a place.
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

/// With the reasons, and with what can be done about them.
fn with_reasons(mut error: Error, reasons: &[String], fix: Option<String>) -> Error {
    error.details = reasons.to_vec();
    match fix {
        Some(fix) => error.hint(fix),
        None => error,
    }
}

/// Where these new containers would go if all were placed now, those of them that have a place.
pub fn predict_servers(state: &ClusterState, names: &[Name], now: Timestamp) -> BTreeMap<Name, Name> {
    let mut state = state.clone();
    names.iter().for_each(|name| clear_start_order(&mut state, name));
    let plans = plan::propose(&state, now, 0).containers.into_iter();
    let places = plans.filter_map(|(name, plan)| Some((name, plan?.placement?.server)));
    places.filter(|(name, _)| names.contains(name)).collect()
}

/// As if nothing had to come before it: whether there is room is asked now.
fn clear_start_order(state: &mut ClusterState, name: &Name) {
    let free = |template: &Arc<PodTemplate>| Arc::new(PodTemplate { after: Vec::new(), ..template.as_ref().clone() });
    if let Some(spec) = state.containers.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(ContainerSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
    if let Some(spec) = state.jobs.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(JobSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
}
