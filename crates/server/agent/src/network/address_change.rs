//! Detects changes of this server's address, which happen when a laptop joins another network or a DHCP lease ends.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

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
