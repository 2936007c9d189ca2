//! Rules for a VXLAN tunnel that runs over WireGuard. They ensure that its packets are never sent or accepted unencrypted, even
//! if the WireGuard interface fails. This module does no I/O.

use super::TableConfig;
use model::network::dataplane::{TUNNEL_RANGE, WIREGUARD_INTERFACE};

/// Returns the rule that lets this server relay the tunnel's packets between two servers that are both behind NAT.
pub(super) fn relayed() -> String {
    format!(
        r#"iifname "{WIREGUARD_INTERFACE}" oifname "{WIREGUARD_INTERFACE}" ip saddr {TUNNEL_RANGE} ip daddr {TUNNEL_RANGE} accept"#
    )
}

impl TableConfig {
    /// Renders the chains that keep the tunnel encrypted. The chain `sealed` drops tunnel packets that arrive unencrypted. It
    /// matches on the VNI, because other VXLAN tunnels use the same port. The VNI follows the UDP header and a word of flags (RFC
    /// 7348, section 5). The chain `seal` lets the tunnel send only through WireGuard, and `apart_from_links` lets only servers
    /// send to the tunnel's addresses.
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
