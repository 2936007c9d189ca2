//! Chooses the server of a run. A standalone container follows its volumes by itself, but has no placement rules.

use crate::command::compose::{directories, up::Change};
use api::{
    Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    stack::directories::{DataServer, DirectoriesView},
    view::JobView,
};
use compose::{RunFlags, translate::Job};
use wire::client::Client;

/// Whether a server meets a job's constraints, and has its volumes.
fn fits(job: &Job, server: &DataServer, cluster: &DirectoriesView) -> bool {
    let rules = &job.definition.placement;
    let has_volume = |name: &str| {
        let holders: Vec<&Name> =
            cluster.volumes.iter().filter(|one| one.name == name).filter_map(|one| one.server.as_ref()).collect();
        holders.is_empty() || holders.contains(&&server.name)
    };
    (rules.servers.is_empty() || rules.servers.contains(&server.name))
        && rules.require.iter().all(|(key, value)| server.labels.get(key) == Some(value))
        && job.definition.template.volumes().all(has_volume)
}

/// Returns the server on which a run sees the same files as its service, or `None` if the planner may choose.
pub async fn choose(client: &Client, change: &Change, flags: &RunFlags) -> Result<Option<Name>> {
    let Some(job) = change.loaded.translation.jobs.iter().find(|job| job.runs(&flags.service)) else { return Ok(None) };
    let (rules, template, project) = (&job.definition.placement, &job.definition.template, &change.loaded.project);
    let has_paths = template.containers.iter().flat_map(|one| &one.mounts).any(|mount| mount.source.starts_with('/'));
    let is_free = !has_paths && rules.servers.is_empty() && rules.require.is_empty() && template.publish.is_empty();
    if is_free && template.volumes().next().is_none() {
        return Ok(None);
    }
    let cluster = directories::fetch(client, change.loaded.name(), &project.directory).await?;
    let has_new_volume =
        template.volumes().any(|name| cluster.volumes.iter().all(|one| one.name != name || one.server.is_none()));
    if is_free && !has_new_volume {
        return Ok(None);
    }
    let possible: Vec<&Name> = cluster.servers.iter().filter(|one| fits(job, one, &cluster)).map(|one| &one.name).collect();
    let here = cluster.here.as_ref().filter(|name| possible.contains(name));
    // From another machine, an absolute path is one of the server.
    if let Some(mount) = project.direct_mounts(flags).into_iter().find(|text| cluster.here.is_some() || text.starts_with('.')) {
        let place = if let [only] = possible[..] { only.as_str() } else { "a server" };
        let error =
            Error::conflict(format!("--volume {mount} names a path of this machine, but {} runs on {place}", flags.service));
        let hint = "a relative path with :ro is uploaded; to get files back, redirect the command's output or use roost cp";
        return here.cloned().map(Some).ok_or_else(|| error.hint(hint));
    }
    let shares_paths = |other: &&JobView| {
        has_paths && (other.spec.name == job.name || rules.group.is_some() && other.spec.placement.group == rules.group)
    };
    let instances = change.deployed.jobs.iter().filter(shares_paths).flat_map(|other| &other.instances);
    // A new volume joins the project's others, because a service may later mount both.
    let volumes = cluster
        .volumes
        .iter()
        .filter(|one| has_new_volume && change.deployed.objects.contains(&ObjectRef::new(ObjectKind::Volume, &one.name)));
    let preferred =
        instances.map(|one| &one.server).chain(volumes.map(|one| &one.server)).flatten().find(|name| possible.contains(name));
    let none =
        || Error::not_placed(format!("no available server meets the constraints of {} and has its volumes", flags.service));
    preferred.or(here).or(possible.first().copied()).cloned().map(Some).ok_or_else(none)
}
