//! Handles address changes of this server and of the manager. A server's address changes when a laptop joins another network or a
//! DHCP lease ends. A manager whose address has changed announces the new one to the other servers.

use api::{Error, Result};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// A callback that stores the manager's new address for the next agent process.
pub type OnManagerMoved = Arc<dyn Fn(SocketAddr) -> Result<()> + Send + Sync>;

/// The manager's address that this process uses, and whether a session with the manager is open.
pub struct ManagerLocation {
    address: SocketAddr,
    connected: AtomicBool,
    follow: OnManagerMoved,
}

impl ManagerLocation {
    /// Creates the value for a manager at `address`, initially not connected.
    pub const fn new(address: SocketAddr, follow: OnManagerMoved) -> Self {
        Self { address, connected: AtomicBool::new(false), follow }
    }

    /// Records whether a session with the manager is open.
    pub fn set_connected(&self, connected: bool) {
        self.connected.store(connected, Ordering::Relaxed);
    }

    /// Handles a manager's announcement of its address, and returns whether this process must restart to connect there. A new
    /// address is rejected while the session at the old address is open, because the announcement may come from a copy of the
    /// manager.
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

/// An external address for route lookups, from the range reserved for documentation (RFC 5737). Nothing is sent to it.
const ROUTE_LOOKUP_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);

/// Whether an interface of this server has this address.
pub fn is_local_address(address: IpAddr) -> bool {
    wire::transport::is_local_address(address)
}

/// Returns the address at which other servers should reach this one: `chosen` while the server still has it, otherwise the source
/// address of its outgoing connections. Returns `None` while the server has no address.
pub fn current_address(chosen: IpAddr, manager: SocketAddr) -> Option<IpAddr> {
    // A loopback address means that the cluster was created on a server without a network.
    if !chosen.is_loopback() && is_local_address(chosen) {
        return Some(chosen);
    }
    source_address(if manager.ip().is_loopback() { ROUTE_LOOKUP_ADDRESS } else { manager })
}

/// Returns the source address of connections to `other`, unless it is a loopback address.
pub fn source_address(other: SocketAddr) -> Option<IpAddr> {
    let own = wire::transport::source_address(other).ok()?;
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
        // Every address in 127.0.0.0/8 is local.
        let (own, foreign) = (address("127.0.0.9"), address("192.0.2.77"));
        assert!(is_local_address(own) && !is_local_address(foreign));
        for chosen in [own, foreign] {
            let found = current_address(chosen, (Ipv4Addr::LOCALHOST, 7443).into());
            assert!(found.is_none_or(|found| is_local_address(found) && !found.is_loopback()), "{found:?}");
        }
    }
}
