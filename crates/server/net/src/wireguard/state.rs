//! The state of a WireGuard link, and the updates that reconcile it. The kernel and user-space backends share these types.

use super::keys::PrivateKey;
use ipnet::IpNet;
use model::{
    collections::CollectMap as _,
    network::wireguard::{PublicKey, WireGuardLink, WireGuardPeer},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// The age at which a session expires (WireGuard's `REJECT_AFTER_TIME`). A peer without a newer session is assumed to have left
/// its last endpoint.
const SESSION_SECONDS: u64 = 180;

/// The current state of a WireGuard link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    /// The link's own public key, or `None` if it has no key yet.
    pub public_key: Option<PublicKey>,
    /// The UDP port that the link listens on.
    pub listen_port: u16,
    /// The link's peers, by public key.
    pub peers: BTreeMap<PublicKey, PeerState>,
}

/// The current state of a WireGuard peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerState {
    /// The address from which the peer's last packet came, or else its configured address.
    pub endpoint: Option<SocketAddr>,
    /// The peer's allowed IPs: the subnets that are routed to it and accepted from it.
    pub allowed: BTreeSet<IpNet>,
    /// The keepalive interval in seconds, or 0 for none.
    pub keep_alive: u16,
    /// The age of the last session in seconds, or `None` if there is no recent one.
    pub session_seconds: Option<u64>,
    /// The bytes received from the peer.
    pub received: u64,
    /// The bytes sent to the peer.
    pub sent: u64,
}

/// The changes to apply to a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkUpdate {
    pub private_key: Option<PrivateKey>,
    pub listen_port: Option<u16>,
    pub peers: Vec<PeerUpdate>,
}

/// A change to one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerUpdate {
    Remove(PublicKey),
    /// Adds or updates the peer, and replaces its allowed subnets. Without an endpoint, the peer keeps its current one.
    Put {
        key: PublicKey,
        endpoint: Option<SocketAddr>,
        allowed: Vec<IpNet>,
        keep_alive: u16,
    },
}

impl LinkUpdate {
    /// Whether the update changes nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        usize::from(self.private_key.is_some()) + usize::from(self.listen_port.is_some()) + self.peers.len()
    }
}

/// A request to a link's user-space process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Order(LinkUpdate),
    State,
    End,
}

/// The response of a link's process: the state if it was requested, or an error message.
pub type Response = Result<Option<LinkState>, String>;

/// Computes the update that turns `seen` into `wanted`. `before` holds the peers' endpoints at the previous reconciliation. A
/// peer that has roamed keeps its new endpoint, unless its configured endpoint has changed or its session has expired.
pub fn compute_update(wanted: &WireGuardLink, private_key: &PrivateKey, seen: &LinkState, before: &PeerHistory) -> LinkUpdate {
    let gone = seen.peers.keys().filter(|key| wanted.peers.iter().all(|peer| peer.public_key != **key));
    let changed = wanted.peers.iter().filter_map(|peer| peer_update(peer, seen.peers.get(&peer.public_key), before));
    LinkUpdate {
        private_key: (seen.public_key != Some(private_key.public())).then(|| private_key.clone()),
        listen_port: (seen.listen_port != wanted.listen_port).then_some(wanted.listen_port),
        peers: gone.copied().map(PeerUpdate::Remove).chain(changed).collect(),
    }
}

fn peer_update(wanted: &WireGuardPeer, seen: Option<&PeerState>, before: &PeerHistory) -> Option<PeerUpdate> {
    let (key, keep_alive) = (wanted.public_key, wanted.keep_alive.unwrap_or(0));
    let allowed: BTreeSet<_> = wanted.allowed.iter().map(IpNet::trunc).collect();
    let is_elsewhere = before.wanted.get(&key).is_some_and(|before| *before != wanted.endpoint);
    let endpoint = match seen {
        // The link lacks this peer. If the peer was seen before, the link's process has restarted, so reuse the last observed
        // endpoint.
        None => before.observed.get(&key).copied().filter(|_| !is_elsewhere).or(wanted.endpoint),
        Some(seen) => {
            let is_lost = seen.session_seconds.is_none_or(|seconds| seconds >= SESSION_SECONDS);
            wanted.endpoint.filter(|wanted| seen.endpoint != Some(*wanted) && (is_lost || is_elsewhere))
        }
    };
    let is_so = seen.is_some_and(|seen| seen.allowed == allowed && seen.keep_alive == keep_alive) && endpoint.is_none();
    (!is_so).then(|| PeerUpdate::Put { key, endpoint, allowed: allowed.into_iter().collect(), keep_alive })
}

/// Returns an update that makes the kernel start a session with every peer, so that the peers notice this server's new key. The
/// kernel has no command for a handshake, but it sends a packet when a keepalive is enabled.
pub fn handshakes(link: &WireGuardLink) -> LinkUpdate {
    let toggle = |peer: &WireGuardPeer| {
        let put =
            |keep_alive| PeerUpdate::Put { key: peer.public_key, endpoint: None, allowed: peer.allowed.clone(), keep_alive };
        [0, 1, peer.keep_alive.unwrap_or(0)].map(put)
    };
    LinkUpdate { peers: link.peers.iter().flat_map(toggle).collect(), ..LinkUpdate::default() }
}

/// The endpoints of a link's peers, remembered from one reconciliation to the next.
#[derive(Clone, Debug, Default)]
pub struct PeerHistory {
    /// The configured endpoint of each peer.
    pub wanted: BTreeMap<PublicKey, Option<SocketAddr>>,
    /// The last observed endpoint of each peer.
    pub observed: BTreeMap<PublicKey, SocketAddr>,
}

impl PeerHistory {
    /// Returns the observed endpoints of the peers that have no configured endpoint.
    pub fn learnt_endpoints(&self) -> BTreeMap<PublicKey, SocketAddr> {
        self.observed
            .iter()
            .filter(|(key, _)| self.wanted.get(key) == Some(&None))
            .map(|(key, place)| (*key, *place))
            .collect_map()
    }

    /// Records the configured and observed endpoints. A peer that is missing from `seen` keeps its last observed endpoint.
    pub fn record(&mut self, wanted: &WireGuardLink, seen: &LinkState) {
        self.wanted = wanted.peers.iter().map(|peer| (peer.public_key, peer.endpoint)).collect_map();
        self.observed.extend(seen.peers.iter().filter_map(|(key, peer)| Some((*key, peer.endpoint?))));
        self.observed.retain(|key, _| self.wanted.contains_key(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIGURED: &str = "10.0.0.2:51820";
    const ROAMED: &str = "10.0.0.9:4000";

    fn link(endpoint: &str) -> WireGuardLink {
        let allowed = vec!["10.1.2.0/24".parse().unwrap()];
        let peer = WireGuardPeer { public_key: PublicKey([2; 32]), endpoint: endpoint.parse().ok(), allowed, keep_alive: None };
        WireGuardLink { name: "wg0".into(), listen_port: 51820, addresses: vec![], mtu: 1420, peers: vec![peer] }
    }

    fn state(key: &PrivateKey, endpoint: &str, session_seconds: Option<u64>) -> LinkState {
        let allowed = ["10.1.2.0/24".parse().unwrap()].into();
        let peer = PeerState { endpoint: endpoint.parse().ok(), allowed, session_seconds, ..PeerState::default() };
        LinkState { public_key: Some(key.public()), listen_port: 51820, peers: [(PublicKey([2; 32]), peer)].into() }
    }

    /// Returns the endpoint that an update sets for the only peer, or `None` if it does not change the peer.
    fn updated_endpoint(order: &LinkUpdate) -> Option<Option<SocketAddr>> {
        match &order.peers[..] {
            [] => None,
            [PeerUpdate::Put { endpoint, .. }] => Some(*endpoint),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_new_link_gets_a_full_update_and_a_correct_one_none() {
        let key = PrivateKey::random();
        let order = compute_update(&link(CONFIGURED), &key, &LinkState::default(), &PeerHistory::default());
        assert_eq!((order.len(), updated_endpoint(&order)), (3, Some(CONFIGURED.parse().ok())));
        assert!(compute_update(&link(CONFIGURED), &key, &state(&key, CONFIGURED, None), &PeerHistory::default()).is_empty());
        let other =
            compute_update(&link(CONFIGURED), &PrivateKey::random(), &state(&key, CONFIGURED, None), &PeerHistory::default());
        assert!(other.private_key.is_some() && other.peers.is_empty());
    }

    #[test]
    fn a_peer_that_moved_is_left_there_unless_it_is_lost_or_wanted_elsewhere() {
        let key = PrivateKey::random();
        let mut known = PeerHistory::default();
        known.record(&link(CONFIGURED), &state(&key, CONFIGURED, Some(5)));
        assert!(compute_update(&link(CONFIGURED), &key, &state(&key, ROAMED, Some(5)), &known).is_empty());
        assert_eq!(
            updated_endpoint(&compute_update(&link(CONFIGURED), &key, &state(&key, ROAMED, Some(200)), &known)),
            Some(CONFIGURED.parse().ok())
        );
        assert_eq!(
            updated_endpoint(&compute_update(&link("10.0.0.3:1"), &key, &state(&key, CONFIGURED, Some(5)), &known)),
            Some("10.0.0.3:1".parse().ok())
        );
        // After the link's process restarts, the peer gets its last observed endpoint.
        known.record(&link(CONFIGURED), &state(&key, ROAMED, Some(5)));
        known.record(&link(CONFIGURED), &LinkState::default());
        assert_eq!(
            updated_endpoint(&compute_update(&link(CONFIGURED), &key, &LinkState::default(), &known)),
            Some(ROAMED.parse().ok())
        );
    }

    #[test]
    fn unwanted_peers_are_removed_first() {
        let key = PrivateKey::random();
        let mut seen = state(&key, CONFIGURED, None);
        let former = seen.peers.pop_first().unwrap().1;
        seen.peers.insert(PublicKey([3; 32]), former);
        let order = compute_update(&link(CONFIGURED), &key, &seen, &PeerHistory::default());
        assert!(matches!(&order.peers[..], [PeerUpdate::Remove(key), PeerUpdate::Put { .. }] if key.0 == [3; 32]), "{order:?}");
    }
}
