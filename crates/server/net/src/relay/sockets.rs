//! Opens the relay's sockets in the namespaces of the server, the relay and the pods.

use super::{LOOPBACK, SERVER_ADDRESS, config::stand_in};
use crate::{
    kernel::{ipv6, netlink::Netlink},
    pods::namespace,
};
use ipnet::Ipv6Net;
use nix::{
    sched::{CloneFlags, setns},
    sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn6, bind, setsockopt, socket, sockopt},
};
use std::{
    ffi::OsString,
    fs::File,
    io::{self, ErrorKind},
    net::{Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6},
    os::fd::AsRawFd as _,
    path::Path,
};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

/// The address at which a pod gets direct connections. It is not `::1`, so that they miss programs that listen only on loopback.
const POD_ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfd52, 0x6f6f, 0x7374, 1, 0, 0, 0, 1);
/// The routing table in a pod for replies to direct connections. It is also the priority of its policy rule.
const REPLY_TABLE: u32 = 5_250;
/// The number of connections that wait until they are accepted. It is the default of `net.core.somaxconn`.
const BACKLOG: u32 = 4_096;

/// Listens at an address of the server. An IPv6 socket leaves the port's IPv4 side to the agent's reservation.
pub fn listen_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let own = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        setsockopt(&own, sockopt::Ipv6V6Only, &true)?;
    }
    own.set_reuseaddr(true)?;
    own.bind(address)?;
    own.listen(BACKLOG)
}

/// Binds a UDP port at all IPv6 addresses of the server. The socket reports the address at which each datagram arrived.
pub fn bind_udp(port: u16) -> io::Result<UdpSocket> {
    let own = socket(AddressFamily::Inet6, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    setsockopt(&own, sockopt::Ipv6V6Only, &true)?;
    setsockopt(&own, sockopt::Ipv6RecvPacketInfo, &true)?;
    bind(own.as_raw_fd(), &SockaddrIn6::from(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0)))?;
    UdpSocket::from_std(own.into())
}

/// Connects from the relay's namespace, with the client's stand-in as the source.
pub async fn connect_stand_in(namespace: &Path, client: Ipv6Addr, to: SocketAddrV4) -> io::Result<TcpStream> {
    let own = open_in(&File::open(namespace)?, TcpSocket::new_v4)?;
    own.bind((stand_in(client), 0).into())?;
    own.connect(to.into()).await
}

/// Opens a UDP socket from the client's stand-in to a published port of the server.
pub fn open_flow(namespace: &Path, client: Ipv6Addr, port: u16) -> io::Result<UdpSocket> {
    let own = open_in(&File::open(namespace)?, || std::net::UdpSocket::bind((stand_in(client), 0)))?;
    own.connect((SERVER_ADDRESS, port))?;
    own.set_nonblocking(true)?;
    UdpSocket::from_std(own)
}

/// Connects to a port inside a pod's namespace, from the client's own address. The first connection adds the pod's routes.
pub async fn connect_direct(namespace: &Path, client: Ipv6Addr, port: u16) -> io::Result<TcpStream> {
    let namespace = File::open(namespace)?;
    match connect_inside(&namespace, client, port).await {
        Err(error) if error.kind() == ErrorKind::NetworkUnreachable => {
            add_routes(&namespace).map_err(io::Error::other)?;
            connect_inside(&namespace, client, port).await
        }
        done => done,
    }
}

async fn connect_inside(namespace: &File, client: Ipv6Addr, port: u16) -> io::Result<TcpStream> {
    let own = open_in(namespace, TcpSocket::new_v6)?;
    setsockopt(&own, sockopt::IpFreebind, &true)?;
    // Without this, a pod that has IPv6 would send the packets to its gateway until it has the routes.
    setsockopt(&own, sockopt::BindToDevice, &OsString::from("lo"))?;
    own.bind((client, 0).into())?;
    own.connect((POD_ADDRESS, port).into()).await
}

/// Makes [`POD_ADDRESS`] local in a pod, and keeps all packets from it in the pod. The pod gets no address and no default route,
/// so its programs do not start to use IPv6. The route to the address comes last, because it shows that the others exist.
fn add_routes(pod: &File) -> crate::error::Result<()> {
    let netlink = namespace::run_inside(pod, Netlink::open)?;
    netlink.batch(vec![ipv6::local_route_request(LOOPBACK, REPLY_TABLE, Ipv6Net::default())])?;
    // The first of these requests would remove the rule, which a concurrent connection may be using.
    netlink.batch(ipv6::source_requests(REPLY_TABLE, Some(POD_ADDRESS)).split_off(1))?;
    netlink.batch(vec![ipv6::local_route_request(LOOPBACK, libc::RT_TABLE_LOCAL.into(), POD_ADDRESS.into())])
}

/// Opens a socket in another network namespace, where it stays. The calling thread enters the namespace for that moment, which
/// costs less than a new thread.
fn open_in<T>(namespace: &File, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let own = File::open("/proc/thread-self/ns/net")?;
    setns(namespace, CloneFlags::CLONE_NEWNET)?;
    let opened = open();
    if setns(&own, CloneFlags::CLONE_NEWNET).is_err() {
        // The thread must not go on in a pod's namespace. The agent starts a new relay.
        std::process::abort();
    }
    opened
}
