//! The DNS server on every server: answers for containers and jobs from a value, and forwards the rest.
//!
//! `<name>.<domain>` has A records with a time to live of [`TTL`]; a job's addresses are all in the answer, each time beginning
//! with another. Inside the domain we are the authority: other types are "no data", unknown names do not exist, both with
//! SOA. Addresses of the cluster's range have PTR records, or do not exist. Everything else goes to the server's own resolvers.
//! Every reply carries its question.

pub(crate) mod answer;
pub(crate) mod cname;
mod dead_backends;
pub(crate) mod forward;
pub(crate) mod question;
pub(crate) mod reply;
mod resolver_health;
pub(crate) mod serve;
mod tcp_framing;
mod udp_batch;
mod zone;

pub use forward::Upstreams;

use api::assignment::NameTable;
use base::{supervise::Scope, sync::IgnorePoison as _};
use forward::Forwarder;
use hickory_proto::{ProtoError, rr::Name};
use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, bind, listen, setsockopt, socket, sockopt};
use question::{Transport, Verdict};
use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
    os::fd::OwnedFd,
    sync::{Arc, RwLock},
};
use zone::Zone;

/// Seconds that an answer about the cluster may be kept. An instance leaves the names before its connections are drained and it
/// is stopped, which takes longer than this; so nobody who keeps to it goes to an address that is gone.
pub const TTL: u32 = 1;
/// Connections waiting to be accepted, per address.
const BACKLOG: i32 = 128;
/// How many ports are tried when any free port will do.
const PORT_TRIES: usize = 16;

/// How names are served.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where to listen, UDP and TCP each. They need not be there yet. Port 0: any free one, the same for both.
    pub addresses: Vec<SocketAddr>,
    /// What the cluster's names end in, as in `internal`.
    pub domain: String,
    /// The cluster's containers: their addresses are never asked of other resolvers.
    pub range: ipnet::Ipv4Net,
    /// Who knows the rest.
    pub upstreams: Upstreams,
}

/// Why names cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Not a domain.
    #[error("{domain:?} is not a domain to end names in: {source}")]
    Domain {
        /// As given.
        domain: String,
        /// Why not.
        source: ProtoError,
    },
    /// An address cannot be listened on.
    #[error("cannot serve names at {address}: {source}")]
    Bind {
        /// Where.
        address: SocketAddr,
        /// Why not.
        source: io::Error,
    },
}

/// A running DNS server. It ends with the scope it was started in; this is the handle to tell it names.
#[derive(Clone)]
pub struct DnsServer {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
}

/// What every request needs.
struct Shared {
    /// Replaced as a whole; held only for as long as it takes to clone the pointer.
    zone: RwLock<Arc<Zone>>,
    forwarder: Forwarder,
}

impl serve::QueryHandler for Shared {
    fn handle(&self, question: &[u8], how: Transport, from: IpAddr) -> Verdict {
        answer::handle_query(&self.zone().for_client(from), question, how)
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
    /// Serves names. Until some are set, questions about the cluster are answered by "server failure", which clients ask again.
    #[allow(clippy::unused_async, reason = "sockets are registered with the runtime, so there has to be one")]
    pub async fn bind(options: Options, scope: &Scope) -> Result<Self, Error> {
        let Options { addresses, domain, range, upstreams } = options;
        let bad = |source| Error::Domain { domain: domain.clone(), source };
        Name::from_ascii(&domain).map_err(bad)?;
        let sockets: Vec<_> = addresses.iter().map(|address| bind_sockets(*address)).collect::<Result<_, _>>()?;
        let addresses: Vec<_> = sockets.iter().map(|(_, _, at)| *at).collect();
        let zone = RwLock::new(Arc::new(Zone::new(&domain, range)));
        let shared = Arc::new(Shared { zone, forwarder: Forwarder::new(upstreams, addresses.clone()) });
        for (udp, tcp, address) in sockets {
            serve::start(udp, tcp, &shared, scope).map_err(|source| Error::Bind { address, source })?;
        }
        Ok(Self { shared, addresses })
    }

    /// Answers from this table from now on.
    pub fn set_names(&self, names: Arc<NameTable>) {
        self.shared.forwarder.set_domains(&names.domains);
        self.shared.forwarder.set_withheld(&names.withheld);
        let mut zone = self.shared.zone.write().ignore_poison();
        *zone = Arc::new(zone.with_names(names));
    }

    /// Where it listens.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// Sockets for UDP and TCP at an address that may appear later (`IP_FREEBIND`, ip(7)).
pub(crate) fn bind_sockets(address: SocketAddr) -> Result<(UdpSocket, TcpListener, SocketAddr), Error> {
    let failed = |source: io::Error| Error::Bind { address, source };
    // The kernel picks a port that is free for UDP, and TCP may be using it. Such ports are held, so that none is picked twice.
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
        // Connections of a former process in TIME_WAIT do not keep us from listening.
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
    fn any_free_port_is_free_for_both_protocols() {
        // The thread has a network of its own with eight ports to choose from. TCP uses seven of them.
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
