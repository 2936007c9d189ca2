//! Adjusts the peers of the WireGuard interface for servers that are behind NAT or are rotating their keys. This module does no
//! I/O.

use crate::wireguard::LinkState;
use model::network::{
    mesh::Mesh,
    wireguard::{PORT, PublicKey, WireGuardLink, WireGuardPeer},
};

/// Seconds between keepalives through NAT. Routers forget an idle UDP flow after 30 seconds at the earliest.
const KEEP_ALIVE: u16 = 25;
/// Seconds between handshake attempts with the new key of a peer that is rotating its key. This is WireGuard's own retry
/// interval.
const PROBE: u16 = 5;

/// Adjusts `link`, which describes a plain full mesh, for NAT and key rotation. `seen` holds the current sessions.
pub fn adapt(link: WireGuardLink, mesh: &Mesh, seen: &LinkState) -> WireGuardLink {
    let peers = adapt_for_nat(link.peers, mesh).into_iter().flat_map(|peer| match mesh.successors.get(&peer.public_key) {
        Some(new) => adapt_for_rotation(peer, *new, seen),
        None => vec![peer],
    });
    WireGuardLink { peers: peers.collect(), ..link }
}

/// Adjusts the peers for NAT. A server behind NAT initiates its sessions and keeps them alive. It reaches other servers behind
/// NAT through a relay server, which forwards its packets.
fn adapt_for_nat(peers: Vec<WireGuardPeer>, mesh: &Mesh) -> Vec<WireGuardPeer> {
    let (hidden, mut peers): (Vec<_>, Vec<_>) = peers.into_iter().partition(|peer| mesh.behind_nat.contains(&peer.public_key));
    let keep_alive = Some(KEEP_ALIVE);
    let Some(relay) = mesh.relay else {
        peers.extend(hidden.into_iter().map(|peer| WireGuardPeer { endpoint: None, keep_alive, ..peer }));
        return peers;
    };
    let allowed: Vec<_> = hidden.into_iter().flat_map(|peer| peer.allowed).collect();
    match peers.iter_mut().find(|peer| peer.public_key == relay.key) {
        Some(peer) => peer.allowed.extend(allowed),
        None if allowed.is_empty() => {}
        None => {
            peers.push(WireGuardPeer { public_key: relay.key, endpoint: Some((relay.address, PORT).into()), allowed, keep_alive })
        }
    }
    peers.into_iter().map(|peer| WireGuardPeer { keep_alive, ..peer }).collect()
}

/// Returns the peer entries for a server that is rotating its key. A subnet can belong to only one key, so the new key starts
/// without subnets. A handshake with the new key proves that the server has switched. The subnets then move to the new key for
/// good, even if the manager is unreachable.
fn adapt_for_rotation(old: WireGuardPeer, new: PublicKey, seen: &LinkState) -> Vec<WireGuardPeer> {
    if seen.peers.get(&new).is_some_and(|peer| peer.session_seconds.is_some() || !peer.allowed.is_empty()) {
        return vec![WireGuardPeer { public_key: new, ..old }];
    }
    let endpoint = old.endpoint.or_else(|| seen.peers.get(&old.public_key)?.endpoint);
    vec![old, WireGuardPeer { public_key: new, endpoint, allowed: Vec::new(), keep_alive: Some(PROBE) }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wireguard::PeerState;
    use model::network::mesh::Relay;

    const fn key(number: u8) -> PublicKey {
        PublicKey([number; 32])
    }

    /// Returns each adapted peer as its key, whether it has an endpoint, its number of subnets and its keepalive.
    fn peers(servers: &[u8], mesh: &Mesh, seen: &LinkState) -> Vec<(u8, bool, usize, u16)> {
        let peer = |number: &u8| WireGuardPeer {
            public_key: key(*number),
            endpoint: Some(([192, 0, 2, *number], PORT).into()),
            allowed: vec![format!("10.7.{number}.0/24").parse().unwrap()],
            keep_alive: None,
        };
        let peers = servers.iter().map(peer).collect();
        let link =
            adapt(WireGuardLink { name: "wg0".into(), listen_port: PORT, addresses: vec![], mtu: 1420, peers }, mesh, seen);
        assert_eq!(link.validate(), None);
        let row = |p: &WireGuardPeer| (p.public_key.0[0], p.endpoint.is_some(), p.allowed.len(), p.keep_alive.unwrap_or(0));
        link.peers.iter().map(row).collect()
    }

    #[test]
    fn a_peer_behind_nat_has_no_endpoint_and_is_relayed_for_another_one() {
        let (mut mesh, seen) = (Mesh { behind_nat: [key(3)].into(), ..Mesh::default() }, LinkState::default());
        assert_eq!(peers(&[1, 3], &mesh, &seen), [(1, true, 1, 0), (3, false, 1, 25)]);
        mesh.relay = Some(Relay { address: [192, 0, 2, 1].into(), key: key(1) });
        assert_eq!(peers(&[1, 2, 3], &mesh, &seen), [(1, true, 2, 25), (2, true, 1, 25)]);
        assert_eq!(peers(&[3], &mesh, &seen), [(1, true, 1, 25)], "the relay need not be in the network");
    }

    #[test]
    fn a_new_key_gets_the_subnets_with_its_first_handshake_and_keeps_them() {
        let mesh = Mesh { successors: [(key(2), key(9))].into(), ..Mesh::default() };
        let with = |new: PeerState| peers(&[2], &mesh, &LinkState { peers: [(key(9), new)].into(), ..LinkState::default() });
        assert_eq!(with(PeerState::default()), [(2, true, 1, 0), (9, true, 0, 5)]);
        assert_eq!(with(PeerState { session_seconds: Some(0), ..PeerState::default() }), [(9, true, 1, 0)]);
        assert_eq!(
            with(PeerState { allowed: ["10.7.2.0/24".parse().unwrap()].into(), ..PeerState::default() }),
            [(9, true, 1, 0)]
        );
    }
}
