//! The interface through which a simulation replaces the sockets of one thread.
//!
//! Nothing is installed in production, where each new socket costs one read of a thread-local variable.

use super::Connection;
use futures_util::future::BoxFuture;
use std::{
    cell::Cell,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    task::{Context, Poll},
};
use tokio::io::ReadBuf;

/// The address of a stream socket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// A simulated network. Each method refers to the simulated process that is running when it is called.
pub trait Network {
    /// Opens a connection.
    fn connect(&self, address: Address) -> BoxFuture<'static, io::Result<Connection>>;
    /// Listens for connections until the result is dropped.
    fn listen(&self, address: Address) -> io::Result<Box<dyn Acceptor>>;
    /// Binds a UDP socket. Port 0 selects a free port.
    fn bind_datagrams(&self, address: SocketAddr) -> io::Result<Box<dyn Datagrams>>;
    /// Returns the address of the machine's only interface.
    fn own_address(&self) -> IpAddr;
}

/// A listening stream socket.
pub trait Acceptor: Send + Sync {
    /// Returns the next connection and the address of its client.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>>;
}

/// A UDP socket.
pub trait Datagrams: Send + Sync {
    fn local_addr(&self) -> io::Result<SocketAddr>;
    /// Sends a datagram without waiting.
    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize>;
    /// Receives a datagram and returns its sender.
    fn poll_recv_from(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<SocketAddr>>;
}

thread_local! {
    static INSTALLED: Cell<Option<&'static dyn Network>> = const { Cell::new(None) };
}

/// Makes the calling thread use a simulated network from now on.
pub fn install(network: &'static dyn Network) {
    INSTALLED.set(Some(network));
}

/// Calls `action` with the calling thread's simulated network. Returns `None` if the thread uses the kernel's.
pub(crate) fn with<T>(action: impl FnOnce(&dyn Network) -> T) -> Option<T> {
    INSTALLED.get().map(action)
}
