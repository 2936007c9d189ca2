//! Rules of a tunnel that goes by encrypted links: nothing of it is taken or sent otherwise, whatever becomes of these links. Pure.

use super::TableConfig;
use api::network::dataplane::{TUNNEL_RANGE, WIREGUARD_INTERFACE};

/// The rule that lets a relay forward the tunnel's packets from one server behind NAT to another.
pub(super) fn relayed() -> String {
    format!(
        r#"iifname "{WIREGUARD_INTERFACE}" oifname "{WIREGUARD_INTERFACE}" ip saddr {TUNNEL_RANGE} ip daddr {TUNNEL_RANGE} accept"#
    )
}

impl TableConfig {
    /// `sealed` drops packets of the tunnel that came in plain text. Others' tunnels have the same port, so the network's number decides: it
    /// is behind the header of UDP and a word of flags (RFC 7348, section 5). `seal` keeps the tunnel from sending where no link leads, and
    /// nobody but servers sends there.
    pub(super) fn encrypted_tunnel_chains(&self) -> String {
        let (Some(vni), port) = (self.encrypted_vni, self.tunnel_port) else { return String::new() };
        let relayed = relayed();
        format!(
            r#"  chain sealed {{
    type filter hook input priority filter; policy accept;
    iifname != "{WIREGUARD_INTERFACE}" udp dport {port} @th,96,24 {vni:#x} drop
  }}
  chain seal {{
    type filter hook output priority filter; policy accept;
    oifname != {{ "lo", "{WIREGUARD_INTERFACE}" }} ip daddr {TUNNEL_RANGE} drop
  }}
  chain apart_from_links {{
    type filter hook forward priority filter; policy accept;
    {relayed}
    ip daddr {TUNNEL_RANGE} drop
  }}
"#
        )
    }
}
