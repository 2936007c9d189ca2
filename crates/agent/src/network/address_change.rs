//! The address at which others reach this server, when it becomes another: laptops come into other networks, and DHCP lends addresses for a
//! time only. And the manager's, which calls the servers that look for it where it was.

use api::{Error, Result};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Remembers another address of the manager, which the next process begins with.
pub type OnManagerMoved = Arc<dyn Fn(SocketAddr) -> Result<()> + Send + Sync>;

/// The manager as this process knows it.
pub struct ManagerLocation {
    address: SocketAddr,
    connected: AtomicBool,
    follow: OnManagerMoved,
}

impl ManagerLocation {
    /// At this address, not heard yet.
    pub const fn new(address: SocketAddr, follow: OnManagerMoved) -> Self {
        Self { address, connected: AtomicBool::new(false), follow }
    }

    /// There is a session with it, or there is none.
    pub fn set_connected(&self, connected: bool) {
        self.connected.store(connected, Ordering::Relaxed);
    }

    /// A manager says that it is there. Whether this process has to begin anew to find it. As long as one is heard where it was, another
    /// is not believed: it may be its copy.
    pub fn handle_announcement(&self, from: SocketAddr) -> Result<bool> {
        if from == self.address {
            return Ok(false);
        }
        if self.connected.load(Ordering::Relaxed) {
            return Err(Error::conflict(format!("this server has a manager at {}", self.address)));
        }
        (self.follow)(from).map(|()| true)
    }
}

/// Somebody outside: an address that is reserved for documentation (RFC 5737). Nothing is sent there.
const ROUTE_LOOKUP_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);

/// Whether an interface of this server has this address.
pub fn is_local_address(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// The address that others shall use: the one that was chosen, for as long as the server has it, else the one that it speaks from. None
/// while it has none.
pub fn current_address(chosen: IpAddr, manager: SocketAddr) -> Option<IpAddr> {
    // The server was alone when it was made a cluster, without any network.
    if !chosen.is_loopback() && is_local_address(chosen) {
        return Some(chosen);
    }
    source_address(if manager.ip().is_loopback() { ROUTE_LOOKUP_ADDRESS } else { manager })
}

/// The source address of connections to `other`. Connecting a UDP socket sends nothing: the kernel only looks its routes up.
pub fn source_address(other: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { std::net::Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(other).ok()?;
    let own = socket.local_addr().ok()?.ip();
    (!own.is_unspecified() && !own.is_loopback()).then_some(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_manager_address_is_accepted_only_when_disconnected() {
        let followed = Arc::new(AtomicBool::new(false));
        let noted = Arc::clone(&followed);
        let follow = Arc::new(move |_| {
            noted.store(true, Ordering::Relaxed);
            Ok(())
        });
        let (here, there) = ((Ipv4Addr::LOCALHOST, 1).into(), (Ipv4Addr::LOCALHOST, 2).into());
        let manager = ManagerLocation::new(here, follow);
        assert!(!manager.handle_announcement(here).unwrap());
        manager.set_connected(true);
        assert_eq!(manager.handle_announcement(there).unwrap_err().kind, api::Kind::Conflict);
        assert!(!followed.load(Ordering::Relaxed));
        manager.set_connected(false);
        assert!(manager.handle_announcement(there).unwrap() && followed.load(Ordering::Relaxed));
    }

    #[test]
    fn an_address_is_kept_for_as_long_as_it_is_there() {
        let address = |text: &str| -> IpAddr { text.parse().unwrap() };
        // All of this network is every machine's own.
        let (own, foreign) = (address("127.0.0.9"), address("192.0.2.77"));
        assert!(is_local_address(own) && !is_local_address(foreign));
        for chosen in [own, foreign] {
            let found = current_address(chosen, (Ipv4Addr::LOCALHOST, 7443).into());
            assert!(found.is_none_or(|found| is_local_address(found) && !found.is_loopback()), "{found:?}");
        }
    }
}
