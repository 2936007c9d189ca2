//! What a worker may ask of the manager, and which servers can be workers. A worker is a server without administrator's rights.

use crate::access::calling_server;
use api::{
    ClusterState, Error, Name, Result,
    cluster::server::ServerSpec,
    path, project,
    resource::{Kind, Spec},
};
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
        // These handlers act only on the calling server.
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

/// Refuses a worker's question about an image that none of its instances uses.
pub fn check_image(state: &ClusterState, server: &ServerSpec, digest: &str) -> Result<()> {
    if !server.worker {
        return Ok(());
    }
    let index = state.index();
    let templates = index.on(&server.name).filter_map(|placed| placed.spec.as_ref()?.template_of(&placed.placement));
    if templates.flat_map(|template| &template.containers).any(|container| container.image.digest.as_deref() == Some(digest)) {
        return Ok(());
    }
    Err(Error::not_allowed(format!("server {} is a worker, and none of its instances uses that image", server.name)))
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
