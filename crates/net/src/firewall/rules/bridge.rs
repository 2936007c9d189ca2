//! What pods may say on the bridge: what comes from themselves, and nothing else. Pure.
//!
//! A pod's link address follows from its address, so that all the pairs there can be are known beforehand, and starting a pod changes no
//! rule. Which of them a port may use is the bridge's own matter (see [`crate::pods`]): it takes a frame from a port only if the link
//! address it comes from is that port's.

use crate::identifiers::address_mac;
use ipnet::Ipv4Net;
use std::{fmt::Write as _, net::Ipv4Addr};

/// Takes the table away, whether it is there or not.
pub const CLEAR: &str = "add table bridge roost\ndelete table bridge roost\n";

/// The transaction that puts the table in place of whatever was there.
///
/// Whatever is no IPv4 with the sender's own address, nor a word of ARP about it, is dropped: so nobody poses as the gateway or as a
/// neighbour. Networks with IPv6 add rules of their own.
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

/// The link address of an address, and itself.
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
