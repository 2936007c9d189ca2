//! How a link is, and what makes it as it must be: values that both ways of carrying it understand.

use super::keys::PrivateKey;
use api::network::wireguard::{PublicKey, WireGuardLink, WireGuardPeer};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// After so long a session is good for nothing (WireGuard's `REJECT_AFTER_TIME`): who has had none since then is not where it was.
const SESSION_SECONDS: u64 = 180;

/// A link as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    /// Its own public key; None before it has one.
    pub public_key: Option<PublicKey>,
    /// UDP port it listens on.
    pub listen_port: u16,
    /// Who is at the other end.
    pub peers: BTreeMap<PublicKey, PeerState>,
}

/// A peer as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerState {
    /// Where it was last heard from, or is expected.
    pub endpoint: Option<SocketAddr>,
    /// What is sent to it and may come from it.
    pub allowed: BTreeSet<IpNet>,
    /// Seconds between packets that keep a way open; 0 for none.
    pub keep_alive: u16,
    /// Age of the last session in seconds. None if there was none, or not lately.
    pub session_seconds: Option<u64>,
    /// Bytes that came from it.
    pub received: u64,
    /// Bytes that were sent to it.
    pub sent: u64,
}

/// What is to change about a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkUpdate {
    pub private_key: Option<PrivateKey>,
    pub listen_port: Option<u16>,
    pub peers: Vec<PeerUpdate>,
}

/// What is to change about a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerUpdate {
    Remove(PublicKey),
    /// It is there from now on, and has these subnets and no others. Without an endpoint it stays where it is.
    Put {
        key: PublicKey,
        endpoint: Option<SocketAddr>,
        allowed: Vec<IpNet>,
        keep_alive: u16,
    },
}

impl LinkUpdate {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How many things are to change.
    pub fn len(&self) -> usize {
        usize::from(self.private_key.is_some()) + usize::from(self.listen_port.is_some()) + self.peers.len()
    }
}

/// What a link's process is asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Order(LinkUpdate),
    State,
    End,
}

/// What it answers: a state if that was asked, or why not.
pub type Response = Result<Option<LinkState>, String>;

/// What makes `seen` be as `wanted`. `before` is what was wanted last: a peer that has moved is left where it is, unless it is wanted
/// elsewhere than before, or has had no session for so long that it cannot be there.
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
        // One that was there before is where it was last: the link's process was started again.
        None => before.observed.get(&key).copied().filter(|_| !is_elsewhere).or(wanted.endpoint),
        Some(seen) => {
            let is_lost = seen.session_seconds.is_none_or(|seconds| seconds >= SESSION_SECONDS);
            wanted.endpoint.filter(|wanted| seen.endpoint != Some(*wanted) && (is_lost || is_elsewhere))
        }
    };
    let is_so = seen.is_some_and(|seen| seen.allowed == allowed && seen.keep_alive == keep_alive) && endpoint.is_none();
    (!is_so).then(|| PeerUpdate::Put { key, endpoint, allowed: allowed.into_iter().collect(), keep_alive })
}

/// Makes the kernel begin a session with every peer, which tells them of a new private key. It has no command for that, but sends a packet
/// when a keepalive is switched on.
pub fn handshakes(link: &WireGuardLink) -> LinkUpdate {
    let toggle = |peer: &WireGuardPeer| {
        let put =
            |keep_alive| PeerUpdate::Put { key: peer.public_key, endpoint: None, allowed: peer.allowed.clone(), keep_alive };
        [0, 1, peer.keep_alive.unwrap_or(0)].map(put)
    };
    LinkUpdate { peers: link.peers.iter().flat_map(toggle).collect(), ..LinkUpdate::default() }
}

/// What is remembered of a link's peers from one look to the next.
#[derive(Clone, Debug, Default)]
pub struct PeerHistory {
    /// Where each was wanted.
    pub wanted: BTreeMap<PublicKey, Option<SocketAddr>>,
    /// Where each was seen.
    pub observed: BTreeMap<PublicKey, SocketAddr>,
}

impl PeerHistory {
    /// Where the peers were seen that have no configured endpoint.
    pub fn learnt_endpoints(&self) -> BTreeMap<PublicKey, SocketAddr> {
        self.observed.iter().filter(|(key, _)| self.wanted.get(key) == Some(&None)).map(|(key, place)| (*key, *place)).collect()
    }

    /// Remembers a look. Peers that were not seen are where they were.
    pub fn record(&mut self, wanted: &WireGuardLink, seen: &LinkState) {
        self.wanted = wanted.peers.iter().map(|peer| (peer.public_key, peer.endpoint)).collect();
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

    /// Where an order puts the peer; None if there is no order.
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
        // After its process was started again it is where it was seen last.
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
