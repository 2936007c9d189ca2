//! The WireGuard mesh: which servers are behind NAT, which server relays between them, and which new keys each must accept.

use api::{
    ClusterState,
    cluster::server::{Liveness, ServerSpec},
    network::{
        dataplane::tunnel_address,
        mesh::{Mesh, Nat, Relay},
    },
    resource::NetworkType,
};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

/// The source of an agent's connection to the manager.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The source address as the agent sees it.
    pub sent: IpAddr,
    /// The source address as the manager sees it.
    pub seen: IpAddr,
    /// Whether the server's recorded address is on one of its own interfaces.
    pub has_address: bool,
}

/// Returns the NAT settings of a server whose source address is rewritten on the way to the manager. Returns `None` for a
/// manager or a witness, and for a server that is not behind NAT.
pub fn detect_nat(state: &ClusterState, server: &ServerSpec, origin: Origin) -> Option<Nat> {
    let is_encrypted = state.cluster.as_ref().is_some_and(|cluster| cluster.network == NetworkType::Wireguard);
    let is_member = server.manager || state.membership.members.contains_key(&server.name);
    (origin.sent != origin.seen && !is_member).then(|| Nat {
        inside: (!origin.has_address).then_some(origin.sent),
        tunnel: is_encrypted.then(|| tunnel_address(server.number).into()),
    })
}

/// The facts about all servers from which the mesh settings of each are built.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct MeshMembers {
    pub fingerprints: Arc<BTreeSet<String>>,
    pub workers: Arc<BTreeSet<String>>,
    /// The servers that are behind NAT or are rotating their key.
    unusual: Vec<Arc<ServerSpec>>,
    relay: Option<Relay>,
}

impl MeshMembers {
    pub fn new(state: &ClusterState) -> Self {
        let is_unusual =
            |server: &&Arc<ServerSpec>| server.mesh.nat.is_some() || !server.accepts_inbound() || server.mesh.rotation.is_some();
        // A change of the relay affects every assignment, so it is left out while no server needs it.
        let needed = relay(state).filter(|_| state.servers.values().any(|server| !server.accepts_inbound()));
        let fingerprints = |worker: bool| -> BTreeSet<String> {
            state.servers.values().filter(|server| server.worker == worker).map(|server| server.key_fingerprint.clone()).collect()
        };
        Self {
            fingerprints: Arc::new(fingerprints(false)),
            workers: Arc::new(fingerprints(true)),
            unusual: state.servers.values().filter(is_unusual).cloned().collect(),
            relay: needed.and_then(|server| Some(Relay { address: server.address, key: server.facts.wireguard? })),
        }
    }

    /// Builds the WireGuard mesh settings for one server's assignment.
    pub fn settings(&self, own: &ServerSpec) -> Mesh {
        let others = || self.unusual.iter().filter(|server| server.name != own.name);
        let rotations = others().filter_map(|server| server.mesh.rotation);
        let closed = self.unusual.iter().filter(|server| !server.accepts_inbound());
        Mesh {
            rotation: own.mesh.rotation,
            successors: rotations.filter_map(|rotation| Some((rotation.old, rotation.new?))).collect(),
            behind_nat: others().filter_map(|server| server.facts.wireguard.filter(|_| !server.accepts_inbound())).collect(),
            outbound_only: closed.map(|server| server.name.clone()).collect(),
            members: Arc::clone(&self.fingerprints),
            workers: Arc::clone(&self.workers),
            relay: self.relay.filter(|_| !own.accepts_inbound()),
        }
    }
}

/// Whether this server relays packets between servers that are behind NAT.
pub(crate) fn is_relay(state: &ClusterState, server: &ServerSpec) -> bool {
    let mut behind_nat = state.servers.values().filter(|server| !server.accepts_inbound());
    behind_nat.nth(1).is_some() && relay(state).is_some_and(|relay| relay.name == server.name)
}

/// Returns the server that relays packets between servers behind NAT. A manager is preferred, because every server is known to
/// reach it, and among managers one that is not lost.
fn relay(state: &ClusterState) -> Option<&ServerSpec> {
    let reachable = state.servers.values().filter(|server| server.accepts_inbound() && server.facts.wireguard.is_some());
    reachable
        .min_by_key(|server| (!server.manager, server.manager && state.liveness(&server.name) == Liveness::Lost, server.number))
        .map(AsRef::as_ref)
}
