//! Admission of container snapshots: naming, finding and restoring them.

use crate::{committed_image, container};
use api::{
    ClusterState, Error, Name, Result, Target, Timestamp, collections::Order as _, image::ImageRecord, spec::ContainerSpec,
    volume::agent_request::Snapshots,
};
use std::sync::Arc;

/// The maximum length of a snapshot's name, which is part of an image tag and appears in lists.
const MAX_NAME_LEN: usize = 64;

/// Validates the name requested for a new snapshot, or picks the first free one of `snap0`, `snap1`….
pub fn choose_name(state: &ClusterState, container: &Name, asked: Option<&str>) -> Result<String> {
    let taken = |name: &str| state.images.contains_key(&committed_image::snapshot_name(container, name));
    let Some(asked) = asked else {
        let free = (0..).map(|number: u32| format!("snap{number}")).find(|name| !taken(name));
        return free.ok_or_else(|| Error::failed("no automatic snapshot name is free: give a name"));
    };
    let fits = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if asked.is_empty() || asked.len() > MAX_NAME_LEN || !asked.chars().all(fits) || asked.starts_with(['.', '-']) {
        let rule = format!("use 1 to {MAX_NAME_LEN} of a-z, A-Z, 0-9, '.', '_' and '-', beginning with a letter, digit or '_'");
        return Err(Error::usage(format!("{asked:?} is not a snapshot name: {rule}")));
    }
    if taken(asked) {
        return Err(Error::conflict(format!("{container} has a snapshot {asked} already"))
            .hint(format!("choose another name, or: roost snapshot delete {container} {asked}")));
    }
    Ok(asked.to_owned())
}

/// Returns the snapshots of a container, oldest first.
pub fn list<'a>(state: &'a ClusterState, container: &Name) -> Vec<&'a Arc<ImageRecord>> {
    let own = |record: &&Arc<ImageRecord>| {
        record.is_internal() && record.snapshot().is_some() && record.source_container() == Some(container.as_str())
    };
    let mut all: Vec<_> = container.project().entries(&state.images).map(|(_, record)| record).filter(own).collect();
    all.order_by_key(|record| record.created);
    all
}

/// Returns the volume snapshots that belong to a container snapshot. Labels that name another project's volumes are ignored.
pub fn volumes(image: &ImageRecord) -> Option<Snapshots> {
    Snapshots::from_labels(&image.config.labels).filter(|order| order.volumes.iter().all(|volume| image.project().owns(volume)))
}

/// Finds a container's snapshot by name. The error suggests similar names.
pub fn find<'a>(state: &'a ClusterState, container: &Name, name: &str) -> Result<&'a Arc<ImageRecord>> {
    let all = list(state, container);
    if let Some(found) = all.iter().find(|record| record.snapshot() == Some(name)) {
        return Ok(found);
    }
    if all.is_empty() && !state.containers.contains_key(container) {
        return Err(crate::target::no_container(state, &Target { server: None, name: container.clone(), slot: None }));
    }
    let error = Error::not_found(format!("{container} has no snapshot {name}"));
    let error = error.hint(format!("it has none; make one: roost snapshot {container}"));
    Err(error.suggest(name, all.iter().filter_map(|record| record.snapshot())))
}

/// Returns the spec that recreates a container from a snapshot's image, with the same name, address and server. The spec's
/// creation time is later than the current placement, so the planner removes the current instance first.
pub fn restore(state: &ClusterState, spec: &ContainerSpec, image: &ImageRecord, now: Timestamp) -> Result<ContainerSpec> {
    let placement = state.container_plans.get(&spec.name).and_then(|plan| plan.placement.as_ref());
    if let Some(server) = placement.map(|placement| &placement.server).or(spec.server.as_ref()) {
        container::check_server_alive(state, server)?;
        if state.servers.get(server).is_some_and(|server| server.cordoned) {
            return Err(Error::not_placed(format!("server {server} is cordoned, and would not take {} back", spec.name))
                .hint(format!("first: roost server uncordon {server}")));
        }
        if state.servers.get(server).is_some_and(|server| server.draining) {
            return Err(Error::not_placed(format!("server {server} is drained, and would not take {} back", spec.name))
                .hint(format!("first: roost server undrain {server}")));
        }
    }
    let mut fresh = ContainerSpec { template: committed_image::with_image(&spec.template, image), ..spec.clone() };
    if let Some(placement) = placement {
        fresh.server = Some(placement.server.clone());
        fresh.address = Some(placement.address);
        fresh.created = now.max(Timestamp(placement.placed.0 + 1));
    }
    Ok(fresh)
}
