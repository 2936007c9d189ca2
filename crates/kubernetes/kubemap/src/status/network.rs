//! The status of Services and Ingresses, and the Endpoints and EndpointSlices of Services.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use api::cluster::server::Liveness;
use api::object::Uid;
use api::resource::Vservice;
use api::resource::vservice::Exposure;
use api::spec::instance_uid;
use api::{Name, collections::CollectMap as _};
use kubeobject::Kind;
use plan::network::vservices;
use serde_json::{Value, json};

use super::workload::Workload;
use crate::document::{Item, condition, explained, fingerprint, set, without_nulls};
use crate::snapshot::{Snapshot, Stored};

/// The most servers that the status of a LoadBalancer lists. Every server forwards its ports.
const MAX_ADDRESSES: usize = 16;

/// A pod behind a Service.
#[derive(Hash)]
struct Member<'a> {
    name: String,
    uid: Uid,
    address: Ipv4Addr,
    server: &'a Name,
    is_ready: bool,
}

/// The pods of a Service, grouped by the targets of its ports.
type Subsets<'a> = BTreeMap<Vec<Option<u16>>, Vec<Member<'a>>>;

pub(super) fn service(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    let Some((name, vservice)) = snapshot.vservice(stored).filter(|(_, own)| own.expose == Exposure::Servers) else {
        return if stored.spec()["loadBalancerClass"].is_null() { json!({"loadBalancer": {}}) } else { written_status(stored) };
    };
    if let Some(port) = vservice.ports.iter().find(|port| !port.published) {
        let message =
            format!("port {} is {}: use its node port", port.port, vservices::port_obstacle(snapshot.state, name, port));
        let message = snapshot.message(&message);
        let error = condition("LoadBalancerPortsError", Some(true), stored.record.changed);
        return json!({"loadBalancer": {}, "conditions": [explained(error, "PortUnavailable", &message)]});
    }
    let state = snapshot.state;
    let servers = state.servers.values().filter(|one| one.accepts_inbound() && state.liveness(&one.name) != Liveness::Lost);
    let is_local = vservice.local_on_servers && vservice.selector.is_some();
    let own = if is_local { vservices::endpoints(state, name, vservice) } else { Vec::new() };
    // Without a ready pod the list stays complete, because clients wait for an address.
    let serving = Vec::from_iter(own.iter().filter(|one| one.ready).map(|one| &one.placement.server));
    let servers = servers.filter(|server| serving.is_empty() || serving.contains(&&server.name));
    load_balancer(servers.map(|server| server.address))
}

pub(super) fn ingress(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    if crate::ingress_class::is_foreign(snapshot.state, stored.manifest) {
        return written_status(stored);
    }
    if stored.manifest.waiting.is_some() {
        return json!({"loadBalancer": {}});
    }
    load_balancer(crate::compile::ingress::addresses(snapshot.state, snapshot.project).into_iter())
}

/// Returns the status that another controller has written.
fn written_status(stored: Stored<'_>) -> Value {
    stored.manifest.document.get("status").cloned().unwrap_or_else(|| json!({"loadBalancer": {}}))
}

fn load_balancer(addresses: impl Iterator<Item = IpAddr>) -> Value {
    json!({"loadBalancer": {"ingress": listed(addresses.take(MAX_ADDRESSES).map(|ip| json!({"ip": ip})))}})
}

/// Returns a list unless it is empty.
fn listed(entries: impl Iterator<Item = Value>) -> Option<Vec<Value>> {
    Some(entries.collect::<Vec<_>>()).filter(|all| !all.is_empty())
}

/// Returns the Endpoints or the EndpointSlices of the Services that have a selector.
pub(super) fn endpoints(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    let bare = Workload::all(snapshot).into_iter().filter(|workload| workload.kind == Kind::Pod);
    let uids: BTreeMap<_, _> = bare.map(|workload| (workload.id, workload.identity.uid)).collect_map();
    let mut items = Vec::new();
    for stored in snapshot.manifests(Kind::Service) {
        let Some((name, vservice)) = snapshot.vservice(stored).filter(|(_, own)| own.selector.is_some()) else { continue };
        let mut subsets = Subsets::new();
        for one in vservices::endpoints(snapshot.state, name, vservice) {
            let uid = uids.get(&one.owner.id()).copied().unwrap_or_else(|| instance_uid(&one.name, one.placement.id));
            let member = Member { name: one.name, uid, address: one.address, server: &one.placement.server, is_ready: one.ready };
            subsets.entry(one.ports).or_default().push(member);
        }
        subsets.retain(|targets, _| targets.is_empty() || targets.iter().any(Option::is_some));
        let service = Service { snapshot, stored, vservice };
        if kind == Kind::Endpoints {
            items.push(service.endpoints(subsets));
        } else if subsets.is_empty() {
            items.push(service.slice(0, Vec::new(), Vec::new()));
        } else {
            items.extend(subsets.into_iter().enumerate().map(|(at, (targets, members))| service.slice(at, targets, members)));
        }
    }
    items
}

#[derive(Clone, Copy)]
struct Service<'a> {
    snapshot: Snapshot<'a>,
    stored: Stored<'a>,
    vservice: &'a Vservice,
}

impl<'a> Service<'a> {
    fn endpoints(self, subsets: Subsets<'a>) -> Item<'a> {
        let name = self.stored.manifest.name().to_owned();
        let identity = self.stored.identity(self.snapshot).child(Kind::Endpoints, name.clone());
        let fingerprint = fingerprint(&(&identity, self.stored.version(), &subsets));
        let render = move || {
            let all = subsets.iter().map(|(targets, members)| {
                let addresses = |is_used: bool| {
                    let chosen = members.iter().filter(|one| (one.is_ready || self.vservice.unready) == is_used);
                    listed(chosen.map(|one| json!({"ip": one.address, "nodeName": one.server, "targetRef": self.reference(one)})))
                };
                json!({"addresses": addresses(true), "notReadyAddresses": addresses(false), "ports": self.ports(targets)})
            });
            let document = json!({"metadata": {"labels": self.stored.metadata()["labels"]}, "subsets": listed(all)});
            without_nulls(identity.object(self.snapshot.namespace, document))
        };
        Item { name, fingerprint, render: Box::new(render) }
    }

    fn slice(self, number: usize, targets: Vec<Option<u16>>, members: Vec<Member<'a>>) -> Item<'a> {
        let owner = self.stored.identity(self.snapshot);
        let name = format!("{}-{number}", owner.name);
        let identity = owner.child(Kind::EndpointSlice, name.clone());
        let fingerprint = fingerprint(&(&identity, self.stored.version(), &targets, &members));
        let render = move || {
            let all = members.iter().map(|one| {
                let (is_used, pod) = (one.is_ready || self.vservice.unready, self.reference(one));
                let conditions = json!({"ready": is_used, "serving": one.is_ready, "terminating": false});
                json!({"addresses": [one.address], "conditions": conditions, "nodeName": one.server, "targetRef": pod})
            });
            let mut document = json!({
                "metadata": {"labels": self.stored.metadata()["labels"], "ownerReferences": owner.owner_references()},
                "addressType": "IPv4", "endpoints": listed(all).unwrap_or_default(), "ports": self.ports(&targets),
            });
            set(&mut document, &["metadata", "labels", "kubernetes.io/service-name"], owner.name.as_str());
            without_nulls(identity.object(self.snapshot.namespace, document))
        };
        Item { name, fingerprint, render: Box::new(render) }
    }

    fn reference(self, member: &Member<'_>) -> Value {
        json!({"kind": "Pod", "namespace": self.snapshot.namespace, "name": member.name, "uid": member.uid})
    }

    /// Lists the target ports. Each has a name, even an empty one, because `kubectl describe` reads it without a check.
    fn ports(self, targets: &[Option<u16>]) -> Option<Vec<Value>> {
        listed(self.vservice.ports.iter().zip(targets).filter(|(_, target)| target.is_some()).map(|(port, target)| {
            let protocol = port.protocol.as_str().to_ascii_uppercase();
            json!({"name": port.name, "port": target, "protocol": protocol})
        }))
    }
}
