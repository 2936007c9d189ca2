//! Rules of a tunnel that goes by encrypted links: nothing of it is taken or sent otherwise, whatever becomes of these links. Pure.

use super::Fixed;
use api::dataplane::{CARRIED, ENCRYPTED};

/// The rule that lets a relay forward the tunnel's packets from one server behind NAT to another.
pub(super) fn relayed() -> String {
    format!(r#"iifname "{ENCRYPTED}" oifname "{ENCRYPTED}" ip saddr {CARRIED} ip daddr {CARRIED} accept"#)
}

impl Fixed {
    /// `sealed` drops packets of the tunnel that came in plain text. Others' tunnels have the same port, so the network's number decides: it
    /// is behind the header of UDP and a word of flags (RFC 7348, section 5). `seal` keeps the tunnel from sending where no link leads, and
    /// nobody but servers sends there.
    pub(super) fn carried(&self) -> String {
        let (Some(vni), port) = (self.carried, self.tunnel_port) else { return String::new() };
        let relayed = relayed();
        format!(
            r#"  chain sealed {{
    type filter hook input priority filter; policy accept;
    iifname != "{ENCRYPTED}" udp dport {port} @th,96,24 {vni:#x} drop
  }}
  chain seal {{
    type filter hook output priority filter; policy accept;
    oifname != {{ "lo", "{ENCRYPTED}" }} ip daddr {CARRIED} drop
  }}
  chain apart_from_links {{
    type filter hook forward priority filter; policy accept;
    {relayed}
    ip daddr {CARRIED} drop
  }}
"#
        )
    }
}
