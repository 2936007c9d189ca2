//! Anti-spoofing rules on the bridge: a pod may send only from its own addresses. This module does no I/O.
//!
//! A pod's MAC address is derived from its IP address. All valid pairs are therefore known in advance, and starting a pod changes
//! no rule. The bridge itself ensures that each port uses only its own MAC address (see [`crate::pods`]).

use crate::identifiers::address_mac;
use ipnet::Ipv4Net;
use std::{fmt::Write as _, net::Ipv4Addr};

/// The transaction that deletes the bridge table, whether or not it exists.
pub const CLEAR: &str = "add table bridge roost\ndelete table bridge roost\n";

/// Renders the transaction that replaces the bridge table.
///
/// The table accepts only IPv4 and ARP with the sender's own address, so that a pod cannot impersonate the gateway or a
/// neighbour. Networks with IPv6 add their own rules.
pub fn render(subnet: Ipv4Net, gateway: Ipv4Addr) -> String {
    let mut pods = String::new();
    for address in subnet.hosts().filter(|address| *address != gateway) {
        let _ = write!(pods, "{}{}", if pods.is_empty() { "" } else { ", " }, pair(address));
    }
    format!(
        r#"{CLEAR}table bridge roost {{
  set pods {{
    type ether_addr . ipv4_addr;
    elements = {{ {pods} }}
  }}
  chain hear {{
    type filter hook prerouting priority -300; policy accept;
    iifname "rv*" goto pod
    iifname "rw*" goto pod
  }}
  chain pod {{
    ether saddr . ip saddr @pods accept
    ether saddr . arp saddr ip @pods arp saddr ether . arp saddr ip @pods accept
    drop
  }}
}}
"#
    )
}

/// Formats an address and its derived MAC address as an nft set element.
pub fn pair(address: Ipv4Addr) -> String {
    format!("{} . {address}", address_mac(address).map(|byte| format!("{byte:02x}")).join(":"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_lists_exactly_the_possible_pods() {
        insta::assert_snapshot!(render("10.88.1.0/29".parse().unwrap(), [10, 88, 1, 1].into()));
        let usual = render("10.88.1.0/24".parse().unwrap(), [10, 88, 1, 1].into());
        assert_eq!(usual.matches(" . 10.88.1.").count(), 253);
    }
}
