//! The agent's end of heartbeats. All senders of a process share one thread.

use super::{ACK_EVERY, DATAGRAM_MAX, INTERVAL, Key, open_ack, seal, spawn_thread};
use crate::transport::{
    self,
    simulation::{self, Datagrams},
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use model::Name;
use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, Waker},
};
use tokio::io::ReadBuf;

/// The maximum number of datagrams that a sender reads between two heartbeats, so that a flood cannot delay the next one.
const ACKS_READ_MAX: usize = 16;

/// The senders that the thread serves. The thread runs for as long as the list is not empty.
static SENDERS: Mutex<Vec<Weak<Mutex<Beats>>>> = Mutex::new(Vec::new());

/// Sends heartbeats until it is dropped. A failed send, such as for a missing route or buffer, is treated as a lost datagram.
pub struct Sender(Arc<Mutex<Beats>>);

impl Sender {
    /// Starts sending this server's heartbeats to the manager's UDP port. Each sender needs a new key, because it counts from 1,
    /// and a listener that has seen a higher counter with the key would reject its heartbeats as replays.
    pub fn start(name: Name, manager: SocketAddr, key: Key) -> Self {
        Self::with_acks(name, manager, key, || {})
    }

    /// Like [`Sender::start`], and calls `acknowledged` within [`INTERVAL`] of each acknowledgement. It must not block.
    pub fn with_acks(name: Name, manager: SocketAddr, key: Key, acknowledged: impl Fn() + Send + 'static) -> Self {
        let acknowledged = Box::new(acknowledged);
        let beats =
            Beats { name, manager, key, acknowledged, socket: None, failing: false, is_sparse: false, counter: 0, newest_ack: 0 };
        let sender = Self(Arc::new(Mutex::new(beats)));
        let beats = Arc::downgrade(&sender.0);
        if simulation::with(|_| ()).is_some() {
            Scope::new().job(send_from_task(beats));
        } else if let Err(error) = register(beats) {
            tracing::error!(%error, "cannot start the heartbeat thread");
        }
        sender
    }

    /// Makes the sender leave out the heartbeat that follows an acknowledged one. After a loss, it still sends every one.
    pub fn set_sparse(&self, is_sparse: bool) {
        self.0.lock().ignore_poison().is_sparse = is_sparse;
    }

    /// Changes the manager's address, and sends a heartbeat there immediately.
    pub fn set_manager(&self, manager: SocketAddr) {
        let mut beats = self.0.lock().ignore_poison();
        (beats.manager, beats.socket) = (manager, None);
        beats.send_next();
    }
}

/// Sends a sender's first heartbeat, and leaves the others to the thread.
fn register(beats: Weak<Mutex<Beats>>) -> io::Result<()> {
    send_unless_dropped(&beats);
    let mut senders = SENDERS.lock().ignore_poison();
    if senders.is_empty() {
        spawn_thread(send_from_thread)?;
    }
    senders.push(beats);
    Ok(())
}

fn send_from_thread() {
    loop {
        std::thread::sleep(INTERVAL);
        let mut senders = SENDERS.lock().ignore_poison();
        senders.retain(send_unless_dropped);
        if senders.is_empty() {
            return;
        }
    }
}

/// Sends the heartbeats in a simulation, which has only one thread.
async fn send_from_task(beats: Weak<Mutex<Beats>>) {
    while send_unless_dropped(&beats) {
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Sends a sender's next heartbeat, and returns whether the sender still exists.
fn send_unless_dropped(beats: &Weak<Mutex<Beats>>) -> bool {
    beats.upgrade().inspect(|beats| beats.lock().ignore_poison().send_next()).is_some()
}

/// The progress of one sender.
struct Beats {
    name: Name,
    manager: SocketAddr,
    key: Key,
    acknowledged: Box<dyn Fn() + Send>,
    socket: Option<Socket>,
    /// Whether the last send failed.
    failing: bool,
    is_sparse: bool,
    counter: u64,
    newest_ack: u64,
}

impl Beats {
    fn send_next(&mut self) {
        let manager = self.manager;
        let awaited = self.counter.saturating_sub(1) / ACK_EVERY * ACK_EVERY + 1;
        let socket = self.socket.as_ref().filter(|_| self.newest_ack < awaited);
        let ack = socket.and_then(|socket| read_acks(socket, &self.key, awaited));
        if let Some(ack) = ack.filter(|ack| *ack > self.newest_ack) {
            self.newest_ack = ack;
            (self.acknowledged)();
        }
        self.counter += 1;
        if self.is_sparse && ack == Some(self.counter - 1) {
            return;
        }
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

/// Reads the pending acknowledgements from a non-blocking socket up to `awaited`, and returns the highest valid counter.
fn read_acks(socket: &Socket, key: &Key, awaited: u64) -> Option<u64> {
    let mut buffer = [0; DATAGRAM_MAX + 1];
    let mut newest = None;
    for _ in 0..ACKS_READ_MAX {
        let Some(length) = socket.receive(&mut buffer) else { break };
        newest = newest.max(open_ack(&buffer[..length], key));
        if newest >= Some(awaited) {
            break;
        }
    }
    newest
}

/// Sends a datagram. A new socket is opened if there is none, as after a failed send.
fn send(socket: &mut Option<Socket>, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
    let open = match socket.take() {
        Some(open) => open,
        None => Socket::bind(transport::any_port_towards(to))?,
    };
    match &open {
        Socket::Kernel(open) => open.send_to(datagram, to)?,
        Socket::Simulated(open) => open.try_send_to(datagram, to)?,
    };
    *socket = Some(open);
    Ok(())
}
