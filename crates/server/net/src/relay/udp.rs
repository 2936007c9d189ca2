//! Relays UDP. Each client gets a *flow*: a socket from its stand-in to the published port. Replies leave from the address at
//! which the client's datagrams arrived, because a server may have several.

use super::sockets;
use base::supervise::Scope;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg};
use std::{
    collections::BTreeMap,
    io::{self, IoSlice, IoSliceMut},
    net::{Ipv6Addr, SocketAddrV6},
    os::fd::AsRawFd as _,
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{io::Interest, net::UdpSocket, sync::Semaphore, time::timeout};

/// A flow ends after this long without a datagram, or at most twice as long. Conntrack keeps a UDP stream for the same time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of a datagram in bytes.
const DATAGRAM_MAX: usize = 65_535;
/// The number of entries from which those of ended flows are removed.
const PRUNE_MIN: usize = 64;

/// The addresses that identify a flow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ends {
    client: SocketAddrV6,
    /// The server's address to which the client sends.
    local: Ipv6Addr,
}

struct Flow {
    backend: UdpSocket,
    /// Whether the client has sent anything since the last timeout.
    is_used: AtomicBool,
}

/// The flows of one published port.
pub struct Flows {
    socket: Arc<UdpSocket>,
    namespace: PathBuf,
    /// Limits the flows of all ports.
    places: Arc<Semaphore>,
    scope: Scope,
    /// The flows, each of which belongs to the task that returns its replies.
    open: BTreeMap<Ends, Weak<Flow>>,
    /// The number of entries at which `open` is next pruned.
    prune_at: usize,
}

impl Flows {
    pub const fn new(socket: Arc<UdpSocket>, namespace: PathBuf, places: Arc<Semaphore>, scope: Scope) -> Self {
        Self { socket, namespace, places, scope, open: BTreeMap::new(), prune_at: PRUNE_MIN }
    }

    /// Passes the clients' datagrams on to the published port. One that cannot be passed on is dropped.
    pub async fn serve(mut self, port: u16) {
        let socket = Arc::clone(&self.socket);
        loop {
            let Ok(Some((ends, datagram))) = socket.async_io(Interest::READABLE, || receive(&socket)).await else { continue };
            let Some(flow) = self.open.get(&ends).and_then(Weak::upgrade).or_else(|| self.start(ends, port)) else { continue };
            flow.is_used.store(true, Ordering::Relaxed);
            let _ = flow.backend.send(&datagram).await;
        }
    }

    fn start(&mut self, ends: Ends, port: u16) -> Option<Arc<Flow>> {
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        let backend = sockets::open_flow(&self.namespace, *ends.client.ip(), port).ok()?;
        let flow = Arc::new(Flow { backend, is_used: AtomicBool::new(false) });
        if self.open.len() >= self.prune_at {
            self.open.retain(|_, known| known.strong_count() > 0);
            self.prune_at = PRUNE_MIN.max(2 * self.open.len());
        }
        self.open.insert(ends, Arc::downgrade(&flow));
        let (own, socket) = (Arc::clone(&flow), Arc::clone(&self.socket));
        self.scope.job(async move {
            return_replies(&own, &socket, ends).await;
            drop(place);
        });
        Some(flow)
    }
}

/// Receives a datagram with its addresses. Returns `None` for a multicast, which no published port gets.
fn receive(socket: &UdpSocket) -> io::Result<Option<(Ends, Vec<u8>)>> {
    let (mut buffer, mut control) = ([0; DATAGRAM_MAX], nix::cmsg_space!(libc::in6_pktinfo));
    let mut parts = [IoSliceMut::new(&mut buffer)];
    let message = recvmsg::<SockaddrIn6>(socket.as_raw_fd(), &mut parts, Some(&mut control[..]), MsgFlags::empty())?;
    let local = message.cmsgs()?.find_map(|one| match one {
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(Ipv6Addr::from(info.ipi6_addr.s6_addr)),
        _ => None,
    });
    let (client, length) = (message.address.map(SocketAddrV6::from), message.bytes);
    let ends = client.zip(local.filter(|local| !local.is_multicast())).map(|(client, local)| Ends { client, local });
    Ok(ends.map(|ends| (ends, buffer[..length].to_vec())))
}

/// Sends the backend's datagrams to the client until the flow is idle.
async fn return_replies(flow: &Flow, socket: &UdpSocket, ends: Ends) {
    loop {
        let replied =
            timeout(IDLE_TIMEOUT, flow.backend.async_io(Interest::READABLE, || reply(&flow.backend, socket, ends))).await;
        if replied.is_err() && !flow.is_used.swap(false, Ordering::Relaxed) {
            return;
        }
    }
}

/// Moves one datagram from the backend to the client. It is dropped if the server's socket has no room.
fn reply(backend: &UdpSocket, socket: &UdpSocket, Ends { client, local }: Ends) -> io::Result<()> {
    let mut buffer = [0; DATAGRAM_MAX];
    let length = nix::sys::socket::recv(backend.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
    let source = libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: local.octets() }, ipi6_ifindex: 0 };
    let (parts, control) = ([IoSlice::new(&buffer[..length])], [ControlMessage::Ipv6PacketInfo(&source)]);
    let _ = sendmsg(socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&SockaddrIn6::from(client)));
    Ok(())
}
