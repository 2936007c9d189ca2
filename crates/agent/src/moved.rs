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
pub type Follow = Arc<dyn Fn(SocketAddr) -> Result<()> + Send + Sync>;

/// The manager as this process knows it.
pub struct Manager {
    address: SocketAddr,
    heard: AtomicBool,
    follow: Follow,
}

impl Manager {
    /// At this address, not heard yet.
    pub const fn new(address: SocketAddr, follow: Follow) -> Self {
        Self { address, heard: AtomicBool::new(false), follow }
    }

    /// There is a session with it, or there is none.
    pub fn hear(&self, heard: bool) {
        self.heard.store(heard, Ordering::Relaxed);
    }

    /// A manager says that it is there. Whether this process has to begin anew to find it. As long as one is heard where it was, another
    /// is not believed: it may be its copy.
    pub fn called(&self, from: SocketAddr) -> Result<bool> {
        if from == self.address {
            return Ok(false);
        }
        if self.heard.load(Ordering::Relaxed) {
            return Err(Error::conflict(format!("this server has a manager at {}", self.address)));
        }
        (self.follow)(from).map(|()| true)
    }
}

/// Somebody outside: an address that is reserved for documentation (RFC 5737). Nothing is sent there.
const ANYBODY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);

/// Whether an interface of this server has this address.
pub fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// The address that others shall use: the one that was chosen, for as long as the server has it, else the one that it speaks from. None
/// while it has none.
pub fn present(chosen: IpAddr, manager: SocketAddr) -> Option<IpAddr> {
    // The server was alone when it was made a cluster, without any network.
    if !chosen.is_loopback() && is_own(chosen) {
        return Some(chosen);
    }
    speaks_from(if manager.ip().is_loopback() { ANYBODY } else { manager })
}

/// The source address of connections to `other`. Connecting a UDP socket sends nothing: the kernel only looks its routes up.
pub fn speaks_from(other: SocketAddr) -> Option<IpAddr> {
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
    fn a_manager_is_followed_when_it_is_not_heard_any_more() {
        let followed = Arc::new(AtomicBool::new(false));
        let noted = Arc::clone(&followed);
        let follow = Arc::new(move |_| {
            noted.store(true, Ordering::Relaxed);
            Ok(())
        });
        let (here, there) = ((Ipv4Addr::LOCALHOST, 1).into(), (Ipv4Addr::LOCALHOST, 2).into());
        let manager = Manager::new(here, follow);
        assert!(!manager.called(here).unwrap());
        manager.hear(true);
        assert_eq!(manager.called(there).unwrap_err().kind, api::Kind::Conflict);
        assert!(!followed.load(Ordering::Relaxed));
        manager.hear(false);
        assert!(manager.called(there).unwrap() && followed.load(Ordering::Relaxed));
    }

    #[test]
    fn an_address_is_kept_for_as_long_as_it_is_there() {
        let address = |text: &str| -> IpAddr { text.parse().unwrap() };
        // All of this network is every machine's own.
        let (own, foreign) = (address("127.0.0.9"), address("192.0.2.77"));
        assert!(is_own(own) && !is_own(foreign));
        for chosen in [own, foreign] {
            let found = present(chosen, (Ipv4Addr::LOCALHOST, 7443).into());
            assert!(found.is_none_or(|found| is_own(found) && !found.is_loopback()), "{found:?}");
        }
    }
}
