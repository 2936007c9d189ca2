//! Relays TCP connections.
//!
//! For a backend on another server, the relay connects to that server's relay and sends a header: the client's address, and the
//! backend's address and port. The other relay answers with one byte once it has a direct connection, and otherwise closes.

use super::{
    SERVER_ADDRESS,
    config::{Config, is_routable},
    sockets,
};
use crate::identifiers::{RELAY_PORT, STAND_INS};
use base::supervise::Scope;
use model::spec::Protocol;
use nix::sys::socket::{setsockopt, sockopt};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV4},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional_with_sizes},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

/// How long a backend or another relay may take to accept a connection. It allows for two repeated SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after a socket has failed to accept, as it does without free descriptors.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The size of the buffer for each direction of a connection. It holds one TLS record.
const BUFFER_BYTES: usize = 16 * 1024;
/// The idle time in seconds after which the kernel checks that a connection's peer still exists.
const KEEPALIVE_SECS: u32 = 60;
/// A relay's answer to a header.
const CONNECTED: u8 = 1;

/// What all TCP connections of the relay share.
#[derive(Clone)]
pub struct Connections {
    pub config: watch::Receiver<Arc<Config>>,
    /// Limits the number of connections.
    pub places: Arc<Semaphore>,
    pub scope: Scope,
}

impl Connections {
    /// Serves a socket's connections. Those over IPv6 come from clients, and those over IPv4 from other relays.
    pub async fn accept(self, listener: TcpListener, port: u16) {
        for turn in 0..u64::MAX {
            let Ok((mut near, from)) = listener.accept().await else {
                sleep(ACCEPT_DELAY).await;
                continue;
            };
            let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else { continue };
            let config = Arc::clone(&self.config.borrow());
            self.scope.job(async move {
                let far = match from.ip() {
                    IpAddr::V6(client) => connect(&config, client, port, turn).await,
                    IpAddr::V4(relay) if STAND_INS.contains(&relay) => within_timeout(take_over(&config, &mut near)).await,
                    IpAddr::V4(_) => Err(io::ErrorKind::PermissionDenied.into()),
                };
                // A long connection must not keep a replaced configuration in memory.
                drop(config);
                match far {
                    Ok(mut far) => copy(&mut near, &mut far).await,
                    Err(_) => reset_on_close(&near),
                }
                drop(place);
            });
        }
    }
}

/// Connects to a backend of a published port: directly if that is possible, and otherwise with a stand-in. A backend that is slow
/// to accept gets no stand-in, because a client could otherwise hide its address from it by overloading it.
async fn connect(config: &Config, client: Ipv6Addr, port: u16, turn: u64) -> io::Result<TcpStream> {
    let published = config.ports.iter().find(|own| (own.number, own.protocol) == (port, Protocol::Tcp));
    if let Some(target) = published.and_then(|own| own.choose(client, turn)) {
        let direct = match config.relays.get(target.ip()) {
            Some(relay) => timeout(CONNECT_TIMEOUT, hand_over(config, client, *relay, target)).await?,
            None => timeout(CONNECT_TIMEOUT, connect_direct(config, client, target)).await?,
        };
        if direct.is_ok() {
            return direct;
        }
    }
    within_timeout(sockets::connect_stand_in(&config.namespace, client, SocketAddrV4::new(SERVER_ADDRESS, port))).await
}

async fn connect_direct(config: &Config, client: Ipv6Addr, target: SocketAddrV4) -> io::Result<TcpStream> {
    let pod = config.pods.get(target.ip()).filter(|_| is_routable(client)).ok_or(io::ErrorKind::PermissionDenied)?;
    sockets::connect_direct(pod, client, target.port()).await
}

/// Asks the relay of the backend's server for a direct connection.
async fn hand_over(config: &Config, client: Ipv6Addr, relay: Ipv4Addr, target: SocketAddrV4) -> io::Result<TcpStream> {
    let mut stream = sockets::connect_stand_in(&config.namespace, client, SocketAddrV4::new(relay, RELAY_PORT)).await?;
    let header = [client.octets().as_slice(), target.ip().octets().as_slice(), target.port().to_be_bytes().as_slice()].concat();
    stream.write_all(&header).await?;
    if stream.read_u8().await? == CONNECTED { Ok(stream) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Answers the header of another server's relay.
async fn take_over(config: &Config, relay: &mut TcpStream) -> io::Result<TcpStream> {
    let client = Ipv6Addr::from(relay.read_u128().await?);
    let address = Ipv4Addr::from(relay.read_u32().await?);
    let port = relay.read_u16().await?;
    let backend = connect_direct(config, client, SocketAddrV4::new(address, port)).await?;
    relay.write_u8(CONNECTED).await?;
    Ok(backend)
}

async fn within_timeout(connecting: impl Future<Output = io::Result<TcpStream>>) -> io::Result<TcpStream> {
    timeout(CONNECT_TIMEOUT, connecting).await?
}

/// Copies bytes in both directions until both have ended. A failure of one side resets the other, so that a truncated response
/// does not look complete.
async fn copy(near: &mut TcpStream, far: &mut TcpStream) {
    let copied = match tune(near).and_then(|()| tune(far)) {
        Ok(()) => copy_bidirectional_with_sizes(near, far, BUFFER_BYTES, BUFFER_BYTES).await.map(drop),
        Err(error) => Err(error),
    };
    if copied.is_err() {
        reset_on_close(near);
        reset_on_close(far);
    }
}

fn tune(stream: &TcpStream) -> io::Result<()> {
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &KEEPALIVE_SECS)?;
    stream.set_nodelay(true)
}

fn reset_on_close(stream: &TcpStream) {
    // If this fails, the connection is closed in the usual way.
    let _ = setsockopt(stream, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 });
}
