//! The sockets between the parts of a cluster. They are the kernel's, unless the thread has a [`simulation`] installed.

pub mod simulation;
mod tcp;

use nix::sys::socket::{setsockopt, sockopt};
use simulation::{Acceptor, Address, Datagrams};
use std::{
    fmt,
    future::poll_fn,
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
    task::{Context, Poll, ready},
    time::Duration,
};
use tcp::Tcp;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket, UnixStream},
    time::timeout,
};

/// The number of connections that the kernel keeps for a listener until they are accepted. It is the default of
/// `net.core.somaxconn`, the highest that takes effect.
const BACKLOG: u32 = 4_096;

/// Any bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection over any transport.
pub type Connection = Box<dyn Stream>;

/// Opens a TCP connection without Nagle's algorithm. The caller limits how long it waits.
pub async fn connect(address: SocketAddr) -> io::Result<Connection> {
    if let Some(simulated) = simulation::with(|network| network.connect(Address::Tcp(address))) {
        return simulated.await;
    }
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

/// Like [`connect`], and the connection fails when the peer's machine stops answering.
pub(crate) async fn connect_monitored(address: SocketAddr) -> io::Result<Connection> {
    if let Some(simulated) = simulation::with(|network| network.connect(Address::Tcp(address))) {
        return simulated.await;
    }
    Ok(Box::new(Tcp::new(TcpStream::connect(address).await?)?))
}

/// Opens a TCP connection that fails when the peer's machine stops answering. It uses `socket` if there is one, which must be
/// non-blocking and may belong to another network namespace.
pub async fn connect_with(socket: Option<OwnedFd>, address: SocketAddr) -> io::Result<Connection> {
    let Some(socket) = socket else { return connect_monitored(address).await };
    Ok(Box::new(Tcp::new(TcpSocket::from_std_stream(socket.into()).connect(address).await?)?))
}

/// Connects to a Unix socket.
pub(crate) async fn connect_unix(path: &Path) -> io::Result<Connection> {
    if let Some(simulated) = simulation::with(|network| network.connect(Address::Unix(path.to_owned()))) {
        return simulated.await;
    }
    Ok(Box::new(UnixStream::connect(path).await?))
}

/// Whether the kernel at an address answers a TCP connection, even with a refusal, within `limit`.
pub async fn probe(address: SocketAddr, limit: Duration) -> bool {
    knock(address, limit).await.err().is_none_or(|error| {
        // This machine's own lack of resources must not count against the other one.
        let is_local = matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS));
        is_local || matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
    })
}

/// Opens a TCP connection and closes it. The result comes from the socket, because a runtime that is behind may handle the timeout
/// before an answer that has arrived in time.
async fn knock(address: SocketAddr, limit: Duration) -> io::Result<()> {
    if let Some(simulated) = simulation::with(|network| network.connect(Address::Tcp(address))) {
        return timeout(limit, simulated).await?.map(drop);
    }
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    let same = std::net::TcpStream::from(socket.as_fd().try_clone_to_owned()?);
    match timeout(limit, socket.connect(address)).await {
        Ok(connected) => connected.map(drop),
        Err(_) => same.peer_addr().map(drop).or_else(|pending| Err(same.take_error()?.unwrap_or(pending))),
    }
}

/// Whether an interface of this machine has the address.
pub fn is_local_address(address: IpAddr) -> bool {
    simulation::with(|network| address.is_loopback() || address == network.own_address())
        .unwrap_or_else(|| std::net::UdpSocket::bind((address, 0)).is_ok())
}

/// Returns the source address of connections to `other`. It connects a UDP socket, which only looks up the route and sends
/// nothing.
pub fn source_address(other: SocketAddr) -> io::Result<IpAddr> {
    if let Some(own) = simulation::with(|network| network.own_address()) {
        return Ok(if other.ip().is_loopback() { other.ip() } else { own });
    }
    let socket = std::net::UdpSocket::bind(any_port_towards(other))?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}

/// Returns the unspecified address of the same family as `other`, with port 0.
pub(crate) fn any_port_towards(other: SocketAddr) -> SocketAddr {
    SocketAddr::new(if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }, 0)
}

/// A listening TCP socket. Its connections fail when the peer's machine stops answering.
pub struct Listener {
    acceptor: Box<dyn Acceptor>,
    address: SocketAddr,
}

impl Listener {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        if let Some(acceptor) = simulation::with(|network| network.listen(Address::Tcp(address))) {
            return Ok(Self { acceptor: acceptor?, address });
        }
        if address.is_ipv4() {
            return Self::listen(TcpSocket::new_v4()?, address);
        }
        // A socket at `::` would otherwise also claim the port for IPv4, which has its own listener.
        let socket = TcpSocket::new_v6()?;
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
        Self::listen(socket, address)
    }

    /// Listens at an address. It uses `socket` if there is one, which must be non-blocking and may belong to another network
    /// namespace.
    pub async fn bind_with(socket: Option<OwnedFd>, address: SocketAddr) -> io::Result<Self> {
        let Some(socket) = socket else { return Self::bind(address).await };
        Self::listen(TcpSocket::from_std_stream(socket.into()), address)
    }

    fn listen(socket: TcpSocket, address: SocketAddr) -> io::Result<Self> {
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let listener = socket.listen(BACKLOG)?;
        Ok(Self { address: listener.local_addr()?, acceptor: Box::new(listener) })
    }

    /// Returns the address at which the socket listens, in the same way as the standard library's sockets.
    pub const fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    /// Waits for the next connection, and returns it with the address of its client. Cancel safe.
    pub async fn accept(&self) -> io::Result<(Connection, SocketAddr)> {
        poll_fn(|cx| self.acceptor.poll_accept(cx)).await
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Listener({})", self.address)
    }
}

impl Acceptor for TcpListener {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>> {
        let (stream, client) = ready!(Self::poll_accept(self, cx))?;
        Poll::Ready(Ok((Box::new(Tcp::new(stream)?), client)))
    }
}

impl Datagrams for UdpSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        Self::try_send_to(self, datagram, to)
    }

    fn poll_recv_from(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<SocketAddr>> {
        Self::poll_recv_from(self, cx, buffer)
    }
}
