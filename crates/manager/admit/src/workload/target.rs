//! Resolves a target that the user typed to its placement.

use api::{
    ClusterState, Error, Name, Result, Target,
    collections::Order as _,
    plan::{Owner, Placement, Wanted},
};

/// Resolves a target to the placement of a standalone container, else of a job's instance by its number, or of a job's only
/// instance.
pub fn resolve<'a>(state: &'a ClusterState, target: &Target) -> Result<(Owner<'a>, &'a Placement)> {
    if let Some(server) = &target.server
        && !state.servers.contains_key(server)
    {
        return Err(crate::container::no_server(state, server));
    }
    // A job may have the same name as the container that it was created from. Without an instance number, the name refers to the
    // container.
    let lone = target.slot.is_none() && state.containers.contains_key(&target.name);
    let is_meant = |owner: &Owner<'_>, placement: &Placement| match owner {
        Owner::Container(name) => target.slot.is_none() && **name == target.name,
        Owner::Job(name) => !lone && **name == target.name && target.slot.is_none_or(|slot| placement.slot == slot),
    };
    let of_name = state.placements_named(&target.name).filter(|(owner, placement)| is_meant(owner, placement));
    let mut found: Vec<_> =
        of_name.filter(|(_, placement)| target.server.as_ref().is_none_or(|server| placement.server == *server)).collect();
    // During a replacement, two instances have the same number. Prefer the one that is ready, else the newest.
    found.order_by_key(|(_, p)| (p.slot, p.wanted != Wanted::Run, !state.is_ready(p), std::cmp::Reverse(p.id)));
    found.dedup_by_key(|(_, p)| p.slot);
    match found.as_slice() {
        [one] => Ok(*one),
        [] => Err(no_container(state, target)),
        several => {
            let names: Vec<_> = several.iter().take(10).map(|(owner, p)| owner.instance_name(p)).collect();
            Err(Error::usage(format!("{target} has {} instances: name one of them", several.len()))
                .hint(format!("one of {}", names.join(", "))))
        }
    }
}

/// Returns the error for a target that does not resolve, with similar names as suggestions.
pub fn no_container(state: &ClusterState, target: &Target) -> Error {
    if let (Some(slot), Some(job)) = (target.slot, state.jobs.get(&target.name)) {
        let mut placements = state.job_plans.get(&target.name).into_iter().flat_map(|plan| &plan.placements);
        if let (Some(server), Some(there)) = (&target.server, placements.find(|placement| placement.slot == slot)) {
            return Error::not_found(format!("{}/{slot} is on {}, not on {server}", target.name, there.server));
        }
        return Error::not_found(format!("job {} has no instance {slot} placed", target.name))
            .detail(format!("it asks for {}", job.count))
            .hint(format!("see: roost why {target}"));
    }
    if let (Some(slot), Some(spec)) = (target.slot, state.containers.get(&target.name)) {
        let name = &spec.name;
        return Error::not_found(format!("{name} is a container, not a job: it has no instance {slot}"))
            .hint(format!("see: roost show {name}"));
    }
    if let Some(spec) = state.containers.get(&target.name) {
        let plan = state.container_plans.get(&target.name).and_then(|plan| plan.placement.as_ref());
        return match (plan, &target.server) {
            (Some(placement), Some(server)) if placement.server != *server => {
                Error::not_found(format!("container {} is on {}, not on {server}", spec.name, placement.server))
            }
            _ => Error::not_placed(format!("container {} has not been placed on a server yet", spec.name))
                .hint(format!("see: roost why {}", spec.name)),
        };
    }
    if let Some(spec) = state.jobs.get(&target.name) {
        let name = &spec.name;
        return Error::not_found(format!("{name} is a job, none of whose instances is placed"))
            .hint(format!("see: roost why {name}"));
    }
    let near =
        api::error::suggest::similar(target.name.as_str(), state.containers.keys().chain(state.jobs.keys()).map(Name::as_str));
    Error::not_found(format!("no container {target}")).hint("see: roost ls").did_you_mean(&near)
}
