//! Keeps a generated stack from replacing workloads that only happen to have its name.

use super::export;
use crate::state::objects::members::owner_of;
use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    spec::PodTemplate,
    stack::{StackOrigin, StackRequest},
};

/// Fails if a request with an origin would replace the workloads of another origin, or adopt a job.
pub(super) fn check(state: &ClusterState, name: &Name, request: &StackRequest) -> Result<()> {
    let Some(origin) = &request.origin else { return Ok(()) };
    check_members(state, name, origin)?;
    let mut jobs = request.objects.iter().filter(|object| object.kind == ObjectKind::Job);
    let has_no_owner = |job: &ObjectRef| state.metadata_of(job).is_some_and(|own| owner_of(state, &own).is_none());
    jobs.find(|job| has_no_owner(&job.reference())).map_or(Ok(()), |job| {
        Err(Error::conflict(format!("there is a job {} already", job.name)).hint("give the application another name with --name"))
    })
}

fn check_members(state: &ClusterState, name: &Name, origin: &StackOrigin) -> Result<()> {
    let members = export::members(state, name);
    let mut jobs = members.iter().filter(|object| object.kind == ObjectKind::Job);
    let may_take_over = |pod: &PodTemplate| origin.take_over_label.as_ref().is_some_and(|key| pod.labels.contains_key(key));
    match jobs.find_map(|job| state.metadata.get(&job.path())?.annotations.get(StackOrigin::ANNOTATION)) {
        Some(before) if *before != origin.source && !origin.replace => {
            Err(Error::conflict(format!("the application {name} was made from another source: {before}"))
                .hint(format!("choose another name with --name, or replace it with --name {name}")))
        }
        None if !members.iter().filter_map(|object| template_of(state, object)).all(may_take_over) => {
            Err(Error::conflict(format!("stack {name} was not made by Autopilot, and would lose its objects"))
                .hint("choose another name with --name"))
        }
        _ => Ok(()),
    }
}

fn template_of<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<&'a PodTemplate> {
    match object.kind {
        ObjectKind::Job => state.jobs.get(object.name.as_str()).map(|job| job.template.as_ref()),
        ObjectKind::Container => state.containers.get(object.name.as_str()).map(|container| container.template.as_ref()),
        _ => None,
    }
}
