//! The trial placement: would the planner find a place for it, as the cluster is now?

use api::{
    Error, Name, Result, Snapshot, Target, Timestamp,
    spec::{ContainerSpec, JobSpec, PodTemplate},
};
use plan::Proposal;
use std::{collections::BTreeMap, sync::Arc};

/// Plans a snapshot that has the new spec in it, and refuses when anything of `name` would have to wait for a place.
pub fn place(snapshot: &Snapshot, name: &Name, now: Timestamp) -> Result<Proposal> {
    let mut snapshot = snapshot.clone();
    at_once(&mut snapshot, name);
    let snapshot = &snapshot;
    let proposal = plan::propose(snapshot, now, 0);
    let fix = |slot| {
        let target = Target { server: None, name: name.clone(), slot };
        plan::remedy(&plan::apply(snapshot, &proposal), &target, now)
    };
    let job = proposal.jobs.iter().find(|(job, _)| job == name).and_then(|(_, plan)| plan.as_ref());
    // A slot that pauses after a failure has not been refused a place.
    let placeless: Vec<_> = job.iter().flat_map(|plan| &plan.waiting).filter(|waiting| !waiting.paused).collect();
    if let Some(first) = placeless.first() {
        let count = snapshot.jobs.get(name).map_or(0, |spec| spec.count);
        let error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", placeless.len()));
        return Err(helped(error, &first.reasons, fix(Some(first.slot))));
    }
    let lone = proposal.containers.iter().find(|(container, _)| container == name).and_then(|(_, plan)| plan.as_ref());
    if let Some(plan) = lone
        && plan.placement.is_none()
        && !plan.waiting.is_empty()
    {
        let error = Error::not_placed(format!("cannot place {name}"));
        return Err(helped(error, &plan.waiting, fix(None)));
    }
    Ok(proposal)
}

/// With the reasons, and with what can be done about them.
fn helped(mut error: Error, reasons: &[String], fix: Option<String>) -> Error {
    error.details = reasons.to_vec();
    match fix {
        Some(fix) => error.hint(fix),
        None => error,
    }
}

/// Where these new containers would go if all were placed now, those of them that have a place.
pub fn places(snapshot: &Snapshot, names: &[Name], now: Timestamp) -> BTreeMap<Name, Name> {
    let mut snapshot = snapshot.clone();
    names.iter().for_each(|name| at_once(&mut snapshot, name));
    let plans = plan::propose(&snapshot, now, 0).containers.into_iter();
    let places = plans.filter_map(|(name, plan)| Some((name, plan?.placement?.server)));
    places.filter(|(name, _)| names.contains(name)).collect()
}

/// As if nothing had to come before it: whether there is room is asked now.
fn at_once(snapshot: &mut Snapshot, name: &Name) {
    let free = |template: &Arc<PodTemplate>| Arc::new(PodTemplate { after: Vec::new(), ..template.as_ref().clone() });
    if let Some(spec) = snapshot.containers.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(ContainerSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
    if let Some(spec) = snapshot.jobs.get_mut(name).filter(|spec| !spec.template.after.is_empty()) {
        *spec = Arc::new(JobSpec { template: free(&spec.template), ..spec.as_ref().clone() });
    }
}
