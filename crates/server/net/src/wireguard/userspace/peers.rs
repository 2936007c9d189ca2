//! The peers of a user-space WireGuard link: their sessions, last endpoints and allowed subnets.

use super::{allowed_ips::Subnets, outbox::Outbox, udp::Udp};
use crate::wireguard::{
    keys::PrivateKey,
    state::{PeerState, PeerUpdate},
};
use boringtun::{
    noise::{Packet, Tunn, TunnResult, errors::WireGuardError, handshake::parse_handshake_anon, rate_limiter::RateLimiter},
    x25519,
};
use model::{collections::CollectMap as _, network::wireguard::PublicKey};
use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// The rate limit for handshakes, above which senders must first prove their address with a cookie. Each handshake counts twice:
/// once before its peer is identified, and once in that peer's session. A handshake takes about 0.1 ms.
const HANDSHAKES_PER_SECOND: u64 = 2 * 1000;
/// The size of the longest message other than data, which is the handshake initiation.
const MESSAGE_MAX: usize = 148;
/// The maximum number of peers. A session index has 24 bits for the peer's number.
const PEERS_MAX: usize = 1 << 24;

/// One peer with its session state.
pub struct Peer {
    key: PublicKey,
    pub tunnel: Tunn,
    pub endpoint: Option<SocketAddr>,
    keep_alive: u16,
}

/// All peers of a link.
pub struct Peers {
    private: x25519::StaticSecret,
    public: x25519::PublicKey,
    limiter: Arc<RateLimiter>,
    peers: Vec<Option<Peer>>,
    numbers: HashMap<PublicKey, usize>,
    subnets: Subnets,
}

impl Peers {
    pub fn new(private: &PrivateKey) -> Self {
        let private = private.secret();
        let public = x25519::PublicKey::from(&private);
        let limiter = Arc::new(RateLimiter::new(&public, HANDSHAKES_PER_SECOND));
        Self { private, public, limiter, peers: Vec::new(), numbers: HashMap::new(), subnets: Subnets::default() }
    }

    pub fn public_key(&self) -> PublicKey {
        PublicKey(self.public.to_bytes())
    }

    /// Replaces the private key. This ends all sessions and immediately starts new ones.
    pub fn set_key(&mut self, private: &PrivateKey, udp: &mut Udp) {
        self.private = private.secret();
        self.public = x25519::PublicKey::from(&self.private);
        self.limiter = Arc::new(RateLimiter::new(&self.public, HANDSHAKES_PER_SECOND));
        for peer in self.peers.iter_mut().flatten() {
            peer.tunnel.set_static_private(self.private.clone(), self.public, Some(Arc::clone(&self.limiter)));
            peer.start_handshake(udp);
        }
    }

    /// Applies an update to one peer. A new peer is sent a handshake at once, so that it drops any session with an earlier daemon
    /// on this server.
    pub fn apply_update(&mut self, order: &PeerUpdate, udp: &mut Udp) {
        match order {
            PeerUpdate::Remove(key) => self.remove(key),
            PeerUpdate::Put { key, endpoint, allowed, keep_alive } => {
                let known = self.numbers.get(key).copied();
                let alike = |number: &usize| self.peers[*number].as_ref().is_some_and(|peer| peer.keep_alive == *keep_alive);
                let kept = known.filter(alike);
                let number = kept.or_else(|| self.add(*key, *keep_alive, known));
                let Some(number) = number else { return };
                self.subnets.remove_peer(number);
                allowed.iter().for_each(|subnet| self.subnets.assign(*subnet, number));
                let Some(peer) = &mut self.peers[number] else { return };
                peer.endpoint = endpoint.or(peer.endpoint);
                if kept.is_none() || endpoint.is_some() {
                    peer.start_handshake(udp);
                }
            }
        }
    }

    /// Adds a peer, or replaces the peer with the number `known` and keeps its endpoint. Returns the peer's number, or `None` if
    /// there are too many peers.
    fn add(&mut self, key: PublicKey, keep_alive: u16, known: Option<usize>) -> Option<usize> {
        let endpoint = known.and_then(|number| self.peers[number].as_ref()?.endpoint);
        let free = known.or_else(|| self.peers.iter().position(Option::is_none)).unwrap_or(self.peers.len());
        if free >= PEERS_MAX {
            return None;
        }
        let (theirs, limiter) = (x25519::PublicKey::from(key.0), Some(Arc::clone(&self.limiter)));
        let seconds = (keep_alive > 0).then_some(keep_alive);
        let tunnel = Tunn::new(self.private.clone(), theirs, None, seconds, free as u32, limiter);
        self.peers.resize_with(self.peers.len().max(free + 1), || None);
        self.peers[free] = Some(Peer { key, tunnel, endpoint, keep_alive });
        self.numbers.insert(key, free);
        Some(free)
    }

    fn remove(&mut self, key: &PublicKey) {
        if let Some(number) = self.numbers.remove(key) {
            self.subnets.remove_peer(number);
            self.peers[number] = None;
        }
    }

    /// Returns the peer whose allowed subnets contain the packet's destination.
    pub fn route_packet(&mut self, packet: &[u8]) -> Option<&mut Peer> {
        let number = self.subnets.find(Tunn::dst_address(packet)?)?;
        self.peers.get_mut(number)?.as_mut()
    }

    /// Whether the peer `number` may send packets with the source address `from`.
    pub fn allows(&self, number: usize, from: IpAddr) -> bool {
        self.subnets.find(from) == Some(number)
    }

    /// Identifies the peer that a datagram claims to be from. A handshake initiation carries the peer's key, and all other
    /// messages carry a session index.
    pub fn sender(&mut self, from: SocketAddr, datagram: &[u8], udp: &mut Udp) -> Option<(usize, &mut Peer)> {
        let number = match Tunn::parse_incoming_packet(datagram).ok()? {
            Packet::PacketData(data) => data.receiver_idx as usize >> 8,
            Packet::HandshakeResponse(answer) => answer.receiver_idx as usize >> 8,
            Packet::PacketCookieReply(cookie) => cookie.receiver_idx as usize >> 8,
            Packet::HandshakeInit(_) => self.identify_initiator(from, datagram, udp)?,
        };
        Some((number, self.peers.get_mut(number)?.as_mut()?))
    }

    /// Identifies the peer that sent a handshake initiation. A message that is addressed to another public key is rejected at the
    /// cost of one hash. Above the rate limit, the sender gets a cookie reply instead.
    fn identify_initiator(&self, from: SocketAddr, datagram: &[u8], udp: &mut Udp) -> Option<usize> {
        let mut answer = [0; MESSAGE_MAX];
        match self.limiter.verify_packet(Some(from.ip()), datagram, &mut answer) {
            Ok(Packet::HandshakeInit(message)) => {
                let caller = parse_handshake_anon(&self.private, &self.public, &message).ok()?;
                self.numbers.get(&PublicKey(caller.peer_static_public)).copied()
            }
            Err(TunnResult::WriteToNetwork(cookie)) => {
                udp.send(from, cookie, cookie.len());
                None
            }
            _ => None,
        }
    }

    /// Sends the handshakes and keepalives that are due. Call it a few times per second.
    pub fn tick(&mut self, udp: &mut Udp) {
        self.limiter.reset_count();
        for peer in self.peers.iter_mut().flatten() {
            peer.tick(udp);
        }
    }

    /// Returns the current state of each peer.
    pub fn state(&self) -> BTreeMap<PublicKey, PeerState> {
        let described = |(number, peer): (usize, &Peer)| {
            let (since, sent, received, ..) = peer.tunnel.stats();
            let state = PeerState {
                endpoint: peer.endpoint,
                allowed: self.subnets.assigned_to(number).into_iter().collect(),
                keep_alive: peer.keep_alive,
                session_seconds: since.map(|since| since.as_secs()),
                received: received as u64,
                sent: sent as u64,
            };
            (peer.key, state)
        };
        self.peers.iter().enumerate().filter_map(|(number, peer)| Some((number, peer.as_ref()?))).map(described).collect_map()
    }
}

impl Peer {
    /// Sends a handshake initiation. A handshake in progress is replaced, because it may use an outdated key or endpoint.
    fn start_handshake(&mut self, udp: &mut Udp) {
        let mut message = [0; MESSAGE_MAX];
        let Some(to) = self.endpoint else { return };
        if let TunnResult::WriteToNetwork(greeting) = self.tunnel.format_handshake_initiation(&mut message, true) {
            udp.send(to, greeting, greeting.len());
        }
    }

    fn tick(&mut self, udp: &mut Udp) {
        let mut message = [0; MESSAGE_MAX];
        match self.tunnel.update_timers(&mut message) {
            TunnResult::WriteToNetwork(due) => {
                if let Some(to) = self.endpoint {
                    udp.send(to, due, due.len());
                }
            }
            // The peer has not responded for 90 seconds. If it has a keepalive, retry the handshake now. Otherwise the next
            // outbound packet starts one.
            TunnResult::Err(WireGuardError::ConnectionExpired) if self.keep_alive > 0 => self.start_handshake(udp),
            _ => {}
        }
    }

    /// Encrypts a packet and queues it in `outbox`.
    pub fn send(&mut self, packet: &[u8], outbox: &mut Outbox, udp: &mut Udp) {
        outbox.enqueue(&mut self.tunnel, self.endpoint, udp, |tunnel, room| tunnel.encapsulate(packet, room));
    }

    /// Encrypts and queues the packets that were waiting for a session.
    pub fn send_waiting(&mut self, outbox: &mut Outbox, udp: &mut Udp) {
        while outbox.enqueue(&mut self.tunnel, self.endpoint, udp, |tunnel, room| tunnel.decapsulate(None, &[], room)) {}
    }
}
