//! What a worker may ask of the manager, and which servers can be workers. A worker is a server without administrator's rights.

use crate::access::calling_server;
use api::{
    ClusterState, Error, Name, Result,
    backup::PROOF_LABEL,
    cluster::server::ServerSpec,
    path, project,
    resource::{Kind, Spec},
    spec::{PodTemplate, Source},
};
use plan::storage::volume::mounting;
use std::collections::BTreeSet;
use wire::identity::{ManagerMark, Principal};

/// The parts of a request that decide whether a worker may make it.
pub struct Call<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// The project that the request selects.
    pub project: Option<&'a str>,
}

/// Refuses a worker everything that its own agent, `roost join` and `roost leave` do not need. Any other caller passes.
pub fn authorise(state: &ClusterState, peer: &Principal, call: &Call<'_>) -> Result<()> {
    let Some(worker) = calling_server(state, peer).ok().filter(|spec| spec.worker) else { return Ok(()) };
    let name = &worker.name;
    let is_allowed = match (call.method, call.path) {
        (_, path::AGENT_AUTHORITIES | path::AGENT_HEARD) => false,
        (_, path::DISCOVERY) => runs_endpoint(state, name, call.project.unwrap_or(project::DEFAULT)),
        ("GET", path::VERSION) => true,
        ("GET" | "DELETE", own) if own.rsplit_once('/') == Some((path::SERVERS, name.as_str())) => true,
        // These handlers act only on the calling server, its instances and its endpoints.
        (_, other) => other.starts_with("/v1/agent/") || crate::access::is_join_path(other),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Error::not_allowed(format!("server {name} is a worker, so root on it has no rights in the cluster"))
        .hint("run the command on a manager, or use a context with an API token"))
}

fn runs_endpoint(state: &ClusterState, server: &Name, project: &str) -> bool {
    let project = state.projects.id_of(project);
    state.records.of_kind(Kind::Endpoint).any(|record| {
        Some(record.name.project()) == project && matches!(&record.spec, Spec::Endpoint(endpoint) if endpoint.server == *server)
    })
}

/// Returns the digests of the images of a server's instances, and of those that are moving to it.
pub fn needed_images(state: &ClusterState, server: &Name) -> BTreeSet<String> {
    let mut digests = BTreeSet::new();
    let mut add = |pod: &PodTemplate| digests.extend(pod.images().filter_map(|used| used.digest.clone()));
    for_each_pod(state, server, &mut add);
    for transfer in state.transfers.values().filter(|transfer| transfer.view.to == *server) {
        add(&transfer.target.template);
    }
    for volume in state.volumes.values().filter(|volume| volume.moving.as_ref().is_some_and(|moving| moving.to == *server)) {
        mounting(state, &volume.name).for_each(|(_, pod)| add(pod));
    }
    digests
}

/// Visits the templates of a server's instances, except those of test restores, which the server itself has supplied.
fn for_each_pod(state: &ClusterState, server: &Name, mut visit: impl FnMut(&PodTemplate)) {
    let index = state.index();
    for placed in index.on(server) {
        if let Some(pod) = placed.spec.as_ref().and_then(|spec| spec.template_of(&placed.placement))
            && !pod.labels.contains_key(PROOF_LABEL)
        {
            visit(pod);
        }
    }
}

/// If `server` is a worker, removes from a template that it has supplied the service account, and the configs and secrets that
/// its instances lack.
pub fn limit_files(state: &ClusterState, server: &Name, template: &mut PodTemplate) {
    if !state.servers.get(server).is_some_and(|spec| spec.worker) {
        return;
    }
    // An account's name does not show its project, so the worker's own instances cannot vouch for it.
    template.service_account = None;
    let (mut given, mut bundles) = (Vec::new(), BTreeSet::new());
    for_each_pod(state, server, |pod| {
        given.extend(pod.containers.iter().flat_map(|one| &one.files).map(|file| file.from.clone()));
        bundles.extend(pod.bundles().cloned());
    });
    for member in &mut template.containers {
        member.files.retain(|file| matches!(file.from, Source::Text(_)) || given.contains(&file.from));
        member.variables.retain(|variable| variable.bundle().is_none_or(|bundle| bundles.contains(bundle)));
        member.bundle_mounts.retain(|mount| mount.bundles().all(|bundle| bundles.contains(bundle)));
    }
}

/// Refuses workers while one of the trusted CAs, given in PEM, would let them pose as a manager.
pub fn check_authorities(trusted: &str) -> Result<()> {
    if ManagerMark::is_required_by(trusted) {
        return Ok(());
    }
    Err(Error::conflict("this cluster's CA is from an earlier release, and would let a worker pose as a manager")
        .hint("replace it first: roost cluster rotate-ca"))
}

/// Checks that a server can become a worker.
pub fn check_no_store(state: &ClusterState, server: &ServerSpec) -> Result<()> {
    let name = &server.name;
    if server.manager || state.membership.members.contains_key(name) || state.membership.retiring.contains(name) {
        return Err(Error::conflict(format!("server {name} has a copy of the cluster's store, so it cannot be a worker"))
            .hint(format!("demote it first: roost server demote {name}")));
    }
    Ok(())
}
