//! Finds the container, instance or job that a target names. Does no I/O.

use crate::state::view;
use api::{
    ClusterState, Error, Result, Target,
    spec::{ContainerSpec, JobSpec},
    view::ContainerView,
};
use cluster::CachedState;
use std::sync::Arc;

/// Returns the view of the container or instance that a target names.
pub fn find_view(state: &ClusterState, target: &Target) -> Result<ContainerView> {
    if let (Some(spec), None) = (state.containers.get(&target.name), target.slot) {
        let view = view::container(state, spec);
        if target.server.is_none() || target.server == view.server {
            return Ok(view);
        }
    }
    let (owner, placement) = admit::target::resolve(state, target)?;
    let found = view::of_placement(state, owner, placement);
    found.ok_or_else(|| Error::not_found(format!("no container {target}")))
}

/// Finds the standalone container that a target names. Rejects job instances and containers that belong to a resource, which
/// cannot be changed directly.
pub fn find_standalone(cached: &CachedState, target: &Target) -> Result<Arc<ContainerSpec>> {
    let state = &cached.state;
    admit::references::check_not_owned(state, target.name.as_str())?;
    let Some(spec) = state.containers.get(&target.name).filter(|_| target.slot.is_none()) else {
        if state.jobs.contains_key(&target.name) {
            let name = &target.name;
            let error = Error::usage(format!("{target} belongs to job {name}, which would only replace it"));
            return Err(error.hint(format!("change the job: roost job scale {name} <count>, or roost job delete {name}")));
        }
        return Err(admit::target::no_container(state, target));
    };
    if let Some(server) = &target.server {
        let plan = state.container_plans.get(&target.name);
        let at = plan.and_then(|plan| plan.placement.as_ref()).map(|placement| &placement.server).or(spec.server.as_ref());
        if at != Some(server) {
            admit::container::check_server_alive(state, server)
                .or_else(|error| if error.kind == api::Kind::NotFound { Err(error) } else { Ok(()) })?;
            return Err(admit::target::no_container(state, target));
        }
    }
    Ok(Arc::clone(spec))
}

/// Returns the job that a target names as a whole. Returns `None` if the target names one instance, or if a container has the
/// same name.
pub fn whole_job<'a>(cached: &'a CachedState, target: &Target) -> Option<&'a Arc<JobSpec>> {
    let whole = target.slot.is_none() && target.server.is_none() && !cached.state.containers.contains_key(&target.name);
    cached.state.jobs.get(&target.name).filter(|_| whole)
}
