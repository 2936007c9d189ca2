//! Admission of backends: one that is added to a site or a load balancer must name something that exists.

use api::{
    ClusterState, Error, Name, Result,
    project::{ProjectId, local_name},
    resource::Spec,
};
use plan::MissingBackend;

/// The maximum number of names suggested in a hint.
const SUGGESTIONS_MAX: usize = 5;

/// Rejects a new backend that names no job, container or service. `discovered` holds the externally registered services.
pub fn check(state: &ClusterState, discovered: &discovery::State, name: &Name, spec: &Spec) -> Result<()> {
    let before = state.records.get(spec.kind(), name).map(|before| &before.spec);
    let stored: Vec<String> = discovered.groups().filter_map(|(local, _)| name.project().qualify(local).ok()).collect();
    let services = stored.iter().map(String::as_str);
    plan::missing_backend(state, services, spec, before).map_or(Ok(()), |missing| Err(missing_backend_error(&missing)))
}

fn missing_backend_error(missing: &MissingBackend<'_>) -> Error {
    let MissingBackend { place, name, is_service, known, is_other_kind } = missing;
    let (kind, list) = if *is_service { ("service", "roost service list") } else { ("job or container", "roost ls") };
    let (project, local) = ProjectId::split(name);
    let own = known.iter().filter(|other| project.owns(other)).map(|other| local_name(other));
    let mut near: Vec<_> = own.filter_map(|other| Some((api::error::suggest::typing_errors(local, other)?, other))).collect();
    near.sort_unstable();
    let near: Vec<&str> = near.into_iter().take(SUGGESTIONS_MAX).map(|(_, other)| other).collect();
    let error = Error::not_found(format!("there is no {kind} {name} for the backend {place}"))
        .detail("nothing was changed; --allow-missing accepts a backend that will be created later");
    match (is_other_kind, is_service) {
        (true, true) => error.hint(format!("{name} is a job or container: write job:{name}")),
        (true, false) => error.hint(format!("{name} is a service: write service:{name}")),
        _ => error.hint(format!("see: {list}")).did_you_mean(&near),
    }
}
