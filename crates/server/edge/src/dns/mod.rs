//! The DNS server that runs on every server. It answers for containers and jobs from a name table, and forwards all other
//! queries.
//!
//! `<name>.<domain>` has A records with a time to live of [`TTL`]. An answer for a job has all its addresses, in round-robin
//! order. The server is authoritative for the domain: other record types get an empty answer and unknown names get `NXDOMAIN`,
//! both with an SOA record. Addresses in the cluster's range have a PTR record or get `NXDOMAIN`. Everything else is forwarded to
//! the host's own resolvers. Every reply includes the query's question section.
//!
//! A client whose address belongs to a pod of a stack also resolves that stack's names, with or without the domain. They take
//! precedence over all other names. Other clients resolve them in the additional networks that they share with the stack.
//!
//! In a large cluster the name table is partial. A query for a name that it does not cover is held while the agent asks the
//! manager for that name.

pub(crate) mod answer;
pub(crate) mod cname;
mod dead_backends;
pub(crate) mod forward;
mod hold;
pub(crate) mod question;
pub(crate) mod reply;
mod resolver_health;
pub(crate) mod serve;
mod tcp_framing;
mod udp_batch;
mod zone;

pub use forward::Upstreams;

use base::{supervise::Scope, sync::IgnorePoison as _};
use driver::NameDemand;
use forward::Forwarder;
use hickory_proto::{ProtoError, rr::Name};
use hold::{HeldQueries, Hold};
use model::{assignment::NameTable, project::ProjectId};
use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, bind, listen, setsockopt, socket, sockopt};
use question::{Transport, Uncovered, Verdict};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    os::fd::OwnedFd,
    sync::{Arc, RwLock},
};
use zone::Zone;

/// The time to live of answers about the cluster, in seconds. An instance is removed from DNS first, and draining and stopping it
/// then takes longer than this TTL. A client that respects the TTL therefore never connects to an address that is gone.
pub const TTL: u32 = 1;
/// The listen backlog of each TCP socket.
const BACKLOG: i32 = 128;
/// The number of ports to try when binding to port 0, in search of one that is free for both UDP and TCP.
const PORT_TRIES: usize = 16;

/// The configuration of the DNS server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The addresses to listen on, each over UDP and TCP. They need not be assigned to an interface yet. Port 0 selects a free
    /// port, the same for both protocols.
    pub addresses: Vec<SocketAddr>,
    /// The cluster's DNS domain, such as `internal`.
    pub domain: String,
    /// The address range of the cluster's containers. Reverse lookups in it are never forwarded.
    pub range: ipnet::Ipv4Net,
    /// The upstream resolvers for all other names.
    pub upstreams: Upstreams,
}

/// An error that prevents the DNS server from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configured domain is not a valid DNS name.
    #[error("{domain:?} is not a valid DNS domain: {source}")]
    Domain {
        /// The domain as it was configured.
        domain: String,
        /// The error from parsing the domain.
        source: ProtoError,
    },
    /// A socket cannot be bound to one of the addresses.
    #[error("cannot serve names at {address}: {source}")]
    Bind {
        /// The address that could not be bound.
        address: SocketAddr,
        /// The error from the operating system.
        source: io::Error,
    },
}

/// A handle to a running DNS server, through which its name table is updated. The server stops when the scope that it was started
/// in ends.
#[derive(Clone)]
pub struct DnsServer {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
}

/// The state that all of the DNS server's tasks share.
struct Shared {
    /// The current zone. It is replaced as a whole, and a query holds the lock only to clone the pointer.
    zone: RwLock<Arc<Zone>>,
    forwarder: Forwarder,
    held: HeldQueries,
}

impl serve::QueryHandler for Shared {
    fn handle(&self, question: &[u8], how: Transport, from: IpAddr) -> Verdict {
        answer::handle_client(self.zone(), from, question, how)
    }

    fn hold(&self, uncovered: &Uncovered, from: IpAddr) -> Option<Hold> {
        self.held.hold(self.zone().demand(), uncovered, from)
    }

    fn project_of(&self, from: IpAddr) -> ProjectId {
        self.zone().project_of(from)
    }

    fn forwarder(&self) -> &Forwarder {
        &self.forwarder
    }
}

impl Shared {
    fn zone(&self) -> Arc<Zone> {
        self.zone.read().ignore_poison().clone()
    }
}

impl DnsServer {
    /// Binds the sockets and starts serving. Until a name table is set, queries about the cluster get `SERVFAIL`, which clients
    /// retry. While the table is partial, the keys that queries need are recorded in `demand`.
    #[allow(clippy::unused_async, reason = "sockets are registered with the runtime, so there has to be one")]
    pub async fn bind(options: Options, demand: Arc<NameDemand>, scope: &Scope) -> Result<Self, Error> {
        let Options { addresses, domain, range, upstreams } = options;
        let bad = |source| Error::Domain { domain: domain.clone(), source };
        Name::from_ascii(&domain).map_err(bad)?;
        let sockets: Vec<_> = addresses.iter().map(|address| bind_sockets(*address)).collect::<Result<_, _>>()?;
        let addresses: Vec<_> = sockets.iter().map(|(_, _, at)| *at).collect();
        let zone = RwLock::new(Arc::new(Zone::new(&domain, range).with_demand(demand)));
        let shared =
            Arc::new(Shared { zone, forwarder: Forwarder::new(upstreams, addresses.clone()), held: HeldQueries::default() });
        for (udp, tcp, address) in sockets {
            serve::start(udp, tcp, &shared, scope).map_err(|source| Error::Bind { address, source })?;
        }
        Ok(Self { shared, addresses })
    }

    /// Replaces the name table from which queries are answered.
    pub fn set_names(&self, names: Arc<NameTable>) {
        self.shared.forwarder.set_domains(&names.domains);
        self.shared.forwarder.set_withheld(&names.withheld);
        let mut zone = self.shared.zone.write().ignore_poison();
        *zone = Arc::new(zone.with_names(names));
        drop(zone);
        self.shared.held.new_table.wake();
    }

    /// Sets the addresses of each pod on this server. With a partial name table, they tell which networks a client is in.
    pub fn set_pods(&self, pods: &[Vec<Ipv4Addr>]) {
        let mut zone = self.shared.zone.write().ignore_poison();
        *zone = Arc::new(zone.with_pods(pods));
    }

    /// Returns the addresses that the server listens on, with their actual ports.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// Binds a UDP socket and a TCP listener to an address, which need not be assigned to an interface yet (`IP_FREEBIND`, see
/// ip(7)).
pub(crate) fn bind_sockets(address: SocketAddr) -> Result<(UdpSocket, TcpListener, SocketAddr), Error> {
    let failed = |source: io::Error| Error::Bind { address, source };
    // For port 0 the kernel picks a port that is free for UDP, but that port may be in use for TCP. The UDP socket of each failed
    // attempt is kept open, so that the same port is not picked again.
    let mut unfit = Vec::new();
    loop {
        let udp = UdpSocket::from(bind_socket(address, SockType::Datagram).map_err(failed)?);
        let chosen = udp.local_addr().map_err(failed)?;
        match bind_listener(chosen) {
            Ok(tcp) => return Ok((udp, tcp, chosen)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && address.port() == 0 && unfit.len() + 1 < PORT_TRIES => {
                unfit.push(udp);
            }
            Err(error) => return Err(failed(error)),
        }
    }
}

fn bind_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let tcp = bind_socket(address, SockType::Stream)?;
    listen(&tcp, Backlog::new(BACKLOG)?)?;
    Ok(tcp.into())
}

fn bind_socket(address: SocketAddr, kind: SockType) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let fd = socket(family, kind, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    if address.is_ipv4() {
        setsockopt(&fd, sockopt::IpFreebind, &true)?;
    } else {
        setsockopt(&fd, sockopt::Ipv6V6Only, &true)?;
    }
    if kind == SockType::Stream {
        // Allow listening even if connections of a previous process are still in `TIME_WAIT`.
        setsockopt(&fd, sockopt::ReuseAddr, &true)?;
    }
    bind(std::os::fd::AsRawFd::as_raw_fd(&fd), &SockaddrStorage::from(address))?;
    Ok(fd)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, unshare};

    #[test]
    fn any_free_port_is_free_for_both_protocols_as_root() {
        // The thread gets its own network namespace with eight ephemeral ports. TCP listeners occupy seven of them.
        let chosen = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40007").unwrap();
            let any = |port| SocketAddr::from(([0, 0, 0, 0], port));
            let _taken: Vec<_> = (40000..40007).map(|port| TcpListener::bind(any(port)).unwrap()).collect();
            assert!(matches!(bind_sockets(any(40000)), Err(Error::Bind { address, .. }) if address == any(40000)));
            let ports = [(); 20].map(|()| bind_sockets(any(0)).unwrap().2.port());
            let _last = TcpListener::bind(any(40007)).unwrap();
            assert!(bind_sockets(any(0)).is_err());
            ports
        });
        assert_eq!(chosen.join().unwrap(), [40007; 20]);
    }
}
