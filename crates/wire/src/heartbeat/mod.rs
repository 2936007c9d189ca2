//! Heartbeats: one small authenticated datagram every [`INTERVAL`]. A dedicated thread sends them, so that a busy agent is not
//! considered dead.
//!
//! A datagram is `magic (4) ‖ counter (8, big endian) ‖ name (1..=63) ‖ tag (16)`. The tag is the HMAC-SHA256 (RFC 2104) of the
//! preceding bytes, truncated to 16 bytes (RFC 4868, section 2.1). The agent sends the key over mTLS when its session starts.
//!
//! The manager acknowledges every second heartbeat with a datagram of the same form and a different magic. An agent therefore
//! detects a dead manager in about a second, where TCP takes ten.

use crate::transport::{
    self,
    simulation::{self, Datagrams},
};
use api::{Error, Name, Result};
use base::{env, supervise::Scope, sync::IgnorePoison as _};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use std::{
    collections::HashMap,
    fmt,
    future::poll_fn,
    io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, Condvar, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
    thread::JoinHandle,
    time::Duration,
};
use tokio::io::ReadBuf;

/// The time between two heartbeats.
pub const INTERVAL: Duration = Duration::from_millis(250);
/// The header of `GET /v1/agent/assignment` in which an agent sends the key that authenticates its heartbeats.
pub const HEADER: &str = "roost-heartbeat-key";

const MAGIC: &[u8; 4] = b"rhb1";
const ACK_MAGIC: &[u8; 4] = b"rha1";
/// The manager acknowledges one heartbeat in this many, beginning with the first.
const ACK_EVERY: u64 = 2;
/// The maximum number of datagrams that a sender reads between two heartbeats, so that a flood cannot delay the next one.
const ACKS_READ_MAX: usize = 16;
const TAG_LEN: usize = 16;
const COUNTER_LEN: usize = 8;
/// The size of a datagram with the longest possible server name, in bytes.
const DATAGRAM_MAX: usize = MAGIC.len() + COUNTER_LEN + api::primitives::name::NAME_MAX + TAG_LEN;

/// The HMAC key that authenticates the heartbeats of one session between an agent and its manager.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; 32]);

impl Key {
    pub fn random() -> Self {
        Self(env::random_bytes())
    }
    /// Encodes the key for the [`HEADER`] header.
    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }
    /// Parses the value of the [`HEADER`] header, which is 64 hex digits.
    pub fn from_hex(text: &str) -> Result<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| Error::usage(format!("{HEADER} must be 64 hex digits")))?;
        Ok(Self(bytes))
    }

    fn mac(&self, message: &[u8]) -> Hmac<Sha256> {
        // HMAC pads a key that is shorter than the hash's block with zeros (RFC 2104, section 2).
        let mut block = [0; 64];
        block[..self.0.len()].copy_from_slice(&self.0);
        let mut mac = Hmac::<Sha256>::new(&block.into());
        mac.update(message);
        mac
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

fn seal(name: &Name, counter: u64, key: &Key) -> Vec<u8> {
    seal_as(MAGIC, name, counter, key)
}

fn seal_as(magic: &[u8; 4], name: &Name, counter: u64, key: &Key) -> Vec<u8> {
    let mut datagram = Vec::with_capacity(DATAGRAM_MAX);
    datagram.extend(magic);
    datagram.extend(counter.to_be_bytes());
    datagram.extend(name.as_str().as_bytes());
    let tag = key.mac(&datagram).finalize().into_bytes();
    datagram.extend(&tag[..TAG_LEN]);
    datagram
}

/// Splits a datagram into the name, the counter, the authenticated bytes and the tag, without verifying anything.
fn split<'a>(magic: &[u8; 4], datagram: &'a [u8]) -> Option<(Name, u64, &'a [u8], &'a [u8])> {
    let (message, tag) = datagram.split_at_checked(datagram.len().checked_sub(TAG_LEN)?)?;
    let (counter, name) = message.strip_prefix(magic)?.split_first_chunk::<COUNTER_LEN>()?;
    let name = std::str::from_utf8(name).ok()?.parse().ok()?;
    Some((name, u64::from_be_bytes(*counter), message, tag))
}

/// Sends heartbeats until it is dropped. A failed send, such as for a missing route or buffer, is treated as a lost datagram.
pub struct Sender {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    manager: SocketAddr,
    stop: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

impl Sender {
    /// Starts sending this server's heartbeats to the manager's UDP port. Each sender needs a new key, because it counts from 1,
    /// and a listener that has seen a higher counter with the key would reject its heartbeats as replays.
    pub fn start(name: Name, manager: SocketAddr, key: Key) -> Self {
        Self::with_acks(name, manager, key, || {})
    }

    /// Like [`Sender::start`], and calls `acknowledged` on the sender's thread within [`INTERVAL`] of each acknowledgement.
    pub fn with_acks(name: Name, manager: SocketAddr, key: Key, acknowledged: impl Fn() + Send + 'static) -> Self {
        let shared = Arc::new(Shared { state: Mutex::new(State { manager, stop: false }), changed: Condvar::new() });
        let theirs = Arc::clone(&shared);
        let beats = Beats { name, key, acknowledged, socket: None, failing: false, counter: 0, newest_ack: 0 };
        if simulation::with(|_| ()).is_some() {
            Scope::new().job(beats.send_from_task(theirs));
            return Self { shared, thread: None };
        }
        let thread = std::thread::Builder::new().name("heartbeat".to_owned()).spawn(move || beats.send_from_thread(&theirs));
        let thread = thread.inspect_err(|error| tracing::error!(%error, "cannot start the heartbeat thread")).ok();
        Self { shared, thread }
    }

    /// Changes the manager's address, and sends a heartbeat there immediately.
    pub fn set_manager(&self, manager: SocketAddr) {
        self.shared.lock().manager = manager;
        self.shared.changed.notify_all();
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.shared.lock().stop = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

/// The progress of one sender.
struct Beats<F> {
    name: Name,
    key: Key,
    acknowledged: F,
    socket: Option<Socket>,
    /// Whether the last send failed.
    failing: bool,
    counter: u64,
    newest_ack: u64,
}

impl<F: Fn()> Beats<F> {
    fn send_from_thread(mut self, shared: &Shared) {
        let mut state = shared.lock();
        while !state.stop {
            let manager = state.manager;
            drop(state);
            self.send_next(manager);
            state = shared.lock();
            if !state.stop && state.manager == manager {
                (state, _) = shared.changed.wait_timeout(state, INTERVAL).ignore_poison();
            }
        }
    }

    /// Sends the heartbeats in a simulation, which has only one thread.
    async fn send_from_task(mut self, shared: Arc<Shared>) {
        while !shared.lock().stop {
            let manager = shared.lock().manager;
            self.send_next(manager);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn send_next(&mut self, manager: SocketAddr) {
        let ack = self.socket.as_ref().and_then(|socket| read_acks(socket, &self.key));
        if let Some(ack) = ack.filter(|ack| *ack > self.newest_ack) {
            self.newest_ack = ack;
            (self.acknowledged)();
        }
        self.counter += 1;
        let sent = send(&mut self.socket, manager, &seal(&self.name, self.counter, &self.key));
        match &sent {
            Err(error) if !self.failing => tracing::warn!(%error, %manager, "cannot send heartbeats"),
            Ok(()) if self.failing => tracing::info!(%manager, "heartbeats are sent again"),
            _ => {}
        }
        self.failing = sent.is_err();
    }
}

/// A sender's socket. It never blocks and needs no async runtime.
enum Socket {
    Kernel(UdpSocket),
    Simulated(Box<dyn Datagrams>),
}

impl Socket {
    fn bind(address: SocketAddr) -> io::Result<Self> {
        if let Some(simulated) = simulation::with(|network| network.bind_datagrams(address)) {
            return simulated.map(Self::Simulated);
        }
        let socket = UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        Ok(Self::Kernel(socket))
    }

    fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Kernel(socket) => socket.local_addr(),
            Self::Simulated(socket) => socket.local_addr(),
        }
    }

    /// Reads a datagram if one is waiting, and returns its length.
    fn receive(&self, buffer: &mut [u8]) -> Option<usize> {
        match self {
            Self::Kernel(socket) => socket.recv(buffer).ok(),
            Self::Simulated(socket) => {
                let mut buffer = ReadBuf::new(buffer);
                let received = socket.poll_recv_from(&mut Context::from_waker(Waker::noop()), &mut buffer);
                matches!(received, Poll::Ready(Ok(_))).then(|| buffer.filled().len())
            }
        }
    }
}

/// Reads the pending acknowledgements from a non-blocking socket, and returns the highest valid counter.
fn read_acks(socket: &Socket, key: &Key) -> Option<u64> {
    let mut buffer = [0; DATAGRAM_MAX + 1];
    let received = (0..ACKS_READ_MAX).map_while(|_| socket.receive(&mut buffer).map(|length| open_ack(&buffer[..length], key)));
    received.flatten().max()
}

/// Returns an acknowledgement's counter if its tag is valid for this key.
fn open_ack(datagram: &[u8], key: &Key) -> Option<u64> {
    let (_, counter, message, tag) = split(ACK_MAGIC, datagram)?;
    key.mac(message).verify_truncated_left(tag).is_ok().then_some(counter)
}

/// Sends a datagram. A new socket is opened if the address family has changed or the previous send failed.
fn send(socket: &mut Option<Socket>, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
    let open = match socket.take() {
        Some(open) if open.address()?.is_ipv4() == to.is_ipv4() => open,
        _ => Socket::bind(transport::any_port_towards(to))?,
    };
    match &open {
        Socket::Kernel(open) => open.send_to(datagram, to)?,
        Socket::Simulated(open) => open.try_send_to(datagram, to)?,
    };
    *socket = Some(open);
    Ok(())
}

/// Receives the heartbeats of the servers whose keys are registered with it.
pub struct Listener {
    socket: Box<dyn Datagrams>,
    sessions: Mutex<HashMap<Name, Session>>,
}

struct Session {
    key: Key,
    /// The counter of the newest heartbeat. Only higher counters are accepted.
    last: u64,
}

impl Listener {
    /// Binds the UDP socket at this address.
    pub async fn bind(address: SocketAddr) -> Result<Self> {
        let socket = transport::bind_datagrams(address).await;
        let socket = socket.map_err(|e| crate::server::cannot_listen(&format!("{address}/udp"), &e))?;
        Ok(Self { socket, sessions: Mutex::default() })
    }

    /// Returns the socket's local address.
    pub fn address(&self) -> Result<SocketAddr> {
        self.socket.local_addr().map_err(|e| Error::failed(format!("the heartbeat socket has no address: {e}")))
    }

    /// Registers the key of a server's new session, and rejects heartbeats with any other key from now on. Setting the same key
    /// again keeps the counter, so that old heartbeats cannot be replayed.
    pub fn set_key(&self, server: &Name, key: Key) {
        let mut sessions = self.lock();
        if sessions.get(server).is_none_or(|session| session.key != key) {
            sessions.insert(server.clone(), Session { key, last: 0 });
        }
    }

    /// Removes the session of a server that has left the cluster.
    pub fn forget(&self, server: &Name) {
        self.lock().remove(server);
    }

    /// Waits for a valid, new heartbeat and returns its server's name. Invalid datagrams are dropped silently. Cancel safe.
    pub async fn next(&self) -> Result<Name> {
        let mut buffer = [0; DATAGRAM_MAX + 1];
        loop {
            let mut buffer = ReadBuf::new(&mut buffer);
            let from = match poll_fn(|cx| self.socket.poll_recv_from(cx, &mut buffer)).await {
                Ok(from) => from,
                // This is an ICMP error for an earlier datagram, so keep listening.
                Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => continue,
                Err(e) => return Err(Error::failed(format!("cannot receive heartbeats: {e}"))),
            };
            if let Some(name) = self.accept(buffer.filled()) {
                self.acknowledge(&name, from);
                return Ok(name);
            }
        }
    }

    /// Acknowledges a server's newest heartbeat, if it is one in every [`ACK_EVERY`]. A failed send is treated as a lost
    /// datagram.
    fn acknowledge(&self, server: &Name, to: SocketAddr) {
        let sessions = self.lock();
        let Some(session) = sessions.get(server).filter(|session| session.last % ACK_EVERY == 1) else { return };
        let _ = self.socket.try_send_to(&seal_as(ACK_MAGIC, server, session.last, &session.key), to);
    }

    fn accept(&self, datagram: &[u8]) -> Option<Name> {
        let (name, counter, message, tag) = split(MAGIC, datagram)?;
        let mut sessions = self.lock();
        let session = sessions.get_mut(&name)?;
        let fresh = counter > session.last && session.key.mac(message).verify_truncated_left(tag).is_ok();
        fresh.then(|| {
            session.last = counter;
            name
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Name, Session>> {
        self.sessions.lock().ignore_poison()
    }
}

#[cfg(test)]
mod tests;
