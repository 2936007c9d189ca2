//! What a worker may ask of the manager, and which servers can be workers. A worker is a server without administrator's rights.

use crate::access::calling_server;
use api::{
    ClusterState, Error, Name, Result,
    cluster::server::ServerSpec,
    path, project,
    resource::{Kind, Spec},
    spec::PodTemplate,
};
use plan::storage::volume::mounting;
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

/// Whether a server's instances, or those that are moving to it, use an image whose digest is selected.
fn needs_image(state: &ClusterState, server: &Name, is_selected: impl Fn(&String) -> bool) -> bool {
    let uses = |pod: &PodTemplate| pod.containers.iter().filter_map(|one| one.image.digest.as_ref()).any(&is_selected);
    let index = state.index();
    let is_placed = index.on(server).any(
        |placed| matches!(placed.spec.as_ref().and_then(|spec| spec.template_of(&placed.placement)), Some(pod) if uses(pod)),
    );
    let mut arriving = state.volumes.values().filter(|volume| volume.moving.as_ref().is_some_and(|moving| moving.to == *server));
    is_placed
        || state.transfers.values().any(|transfer| transfer.view.to == *server && uses(&transfer.target.template))
        || arriving.any(|volume| mounting(state, &volume.name).any(|(_, pod)| uses(pod)))
}

/// Refuses a worker's question about an image that none of its instances uses.
pub fn check_image(state: &ClusterState, server: &ServerSpec, digest: &str) -> Result<()> {
    if !server.worker || needs_image(state, &server.name, |needed| needed == digest) {
        return Ok(());
    }
    Err(Error::not_allowed(format!("server {} is a worker, and none of its instances uses that image", server.name)))
}

/// Refuses a worker a relayed connection to a server that has none of its images. Agents use the relay only for images.
pub fn check_relay(state: &ClusterState, server: &ServerSpec, target: &Name) -> Result<()> {
    let is_there = |digest: &String| state.reports.get(target).is_some_and(|report| report.images.contains(digest));
    if !server.worker || needs_image(state, &server.name, is_there) {
        return Ok(());
    }
    Err(Error::not_allowed(format!("server {} is a worker, and none of its instances uses an image on {target}", server.name)))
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
