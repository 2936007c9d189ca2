//! Connects the manager to a pod on any server, through that server's agent.
//!
//! The agent dials the pod's own address inside the pod's network. No address that a user wrote is ever used, so the Endpoints of
//! a Service without a selector and the target of an ExternalName cannot be reached.

use super::{Manifests, stored::ManifestId};
use crate::kubernetes::errors::failure;
use admit::Actor;
use api::{
    ClusterState, InstanceId,
    plan::WorkloadId,
    resource::{self, Vservice},
};
use healthcheck::tls::{self, Trust};
use kubeobject::{Failure, Kind, Reason, Result};
use wire::{Upgraded, transport::Connection};

/// The most pods of a Service that are tried for one connection.
const MAX_PODS_TRIED: usize = 3;
/// The port of a pod that declares none.
const HTTP_PORT: u16 = 80;

/// A port of a pod or Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backend<'a> {
    pub kind: Kind,
    pub name: &'a str,
    /// The port's name or number. If it is empty, a pod's first port or a Service's only port is meant.
    pub port: &'a str,
}

type PodPort = (WorkloadId, InstanceId, u16);

impl Manifests {
    /// Opens a connection for the subresource `proxy`. As in Kubernetes, a pod's certificate is not verified.
    pub async fn proxy(&self, actor: &Actor, backend: Backend<'_>, is_tls: bool) -> Result<Connection> {
        let stream = self.dial(actor, backend).await?;
        if !is_tls {
            return Ok(Box::new(stream));
        }
        let stream: Connection = Box::new(stream);
        Ok(Box::new(tls::connect(stream, backend.name, Trust::Any, "http/1.1").await.map_err(unavailable)?))
    }

    /// Connects to a backend in the actor's project. The actor needs the rights for port forwarding.
    pub(super) async fn dial(&self, actor: &Actor, backend: Backend<'_>) -> Result<Upgraded> {
        let id = ManifestId::new(actor.scope.project(), backend.kind, backend.name).map_err(failure)?;
        let find = if backend.kind == Kind::Pod { pod_port } else { service_ports };
        let pods = find(&self.cluster.state(), &id, backend.port)?;
        let mut last = unavailable(format!("no endpoints available for service {:?}", backend.name));
        for (workload, instance, port) in pods {
            let connected = match self.instances.instance(&workload, instance, actor.to_string()) {
                Ok(instance) => instance.enter(actor).map_err(failure)?.connect_to_address(port).await,
                Err(error) => Err(error),
            };
            match connected {
                Ok(stream) => return Ok(stream),
                Err(error) => last = unavailable(format!("error trying to reach service: {}", failure(error))),
            }
        }
        Err(last)
    }
}

fn unavailable(message: String) -> Failure {
    Failure::new(Reason::ServiceUnavailable, message)
}

fn pod_port(state: &ClusterState, id: &ManifestId, port: &str) -> Result<Vec<PodPort>> {
    let pod = kubemap::status::find_pod(id.snapshot(state), &id.name).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let placement =
        pod.placement.ok_or_else(|| Failure::bad_request(format!("pod {} does not have a host assigned", id.name)))?;
    let declared = || {
        let document = id.rendered(state)?;
        let mut all = document["spec"]["containers"].as_array()?.iter().filter_map(|one| one["ports"].as_array()).flatten();
        u16::try_from(all.find(|one| port.is_empty() || one["name"] == port)?["containerPort"].as_u64()?).ok()
    };
    let number = port.parse::<u16>().ok().filter(|number| *number > 0).or_else(declared).or(port.is_empty().then_some(HTTP_PORT));
    let number = number.ok_or_else(|| Failure::bad_request(format!("pod {} has no port {port:?}", id.name)))?;
    Ok(vec![(pod.workload, placement.id, number)])
}

/// Returns some of the ready pods of a Service, chosen at random.
fn service_ports(state: &ClusterState, id: &ManifestId, port: &str) -> Result<Vec<PodPort>> {
    id.manifest(state).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let name = kubemap::names::object(&id.name).and_then(|name| name.stored(id.project())).map_err(failure)?;
    let service = state.records.get(resource::Kind::Vservice, &name).and_then(|record| Vservice::of(record));
    let service = service
        .filter(|service| service.selector.is_some() && service.alias.is_none())
        .ok_or_else(|| unavailable(format!("service {:?} selects no pods, and Roost connects to no other address", id.name)))?;
    let is_only = port.is_empty() && service.ports.len() == 1;
    let mut ports = service.ports.iter();
    let index =
        ports.position(|one| one.protocol.as_str() == "tcp" && (is_only || one.name == port || port.parse() == Ok(one.port)));
    let index = index.ok_or_else(|| unavailable(format!("no service port {port:?} found for service {:?}", id.name)))?;
    let ready = plan::network::vservices::endpoints(state, &name, service).into_iter().filter(|one| one.ready || service.unready);
    let mut pods: Vec<_> = ready.filter_map(|one| Some((one.owner.id(), one.placement.id, (*one.ports.get(index)?)?))).collect();
    let first = usize::from(u16::from_le_bytes(base::env::random_bytes())) % pods.len().max(1);
    pods.rotate_left(first);
    pods.truncate(MAX_PODS_TRIED);
    Ok(pods)
}
