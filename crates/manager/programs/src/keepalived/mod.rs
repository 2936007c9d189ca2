//! Generates the configuration of keepalived, which holds a floating IP on one of several servers.

use crate::ConfigDir;
use api::{
    network::request_chain::control_command,
    resource::{Vip, lb::STATISTICS_PORT},
};
use std::net::{IpAddr, Ipv4Addr};

/// The VRRP priority of the preferred server. All priorities are high, because a backup with a lower priority waits longer before
/// it takes over (RFC 3768, 6.1).
const PRIORITY: usize = 250;
/// The amount subtracted from the VRRP priority of a server whose Nginx or HAProxy does not respond. It exceeds the difference
/// between any two servers' priorities.
const UNRESPONSIVE_PENALTY: usize = 100;

/// Generates the files of the keepalived on one server: its configuration, password and control script.
///
/// `servers` are the addresses of all of the floating IP's servers, the preferred one first. `rank` is this server's index in
/// that list, and must be within it. `program` is the address of the Nginx or HAProxy on this server, if it has one.
pub fn config_dir(spec: &Vip, servers: &[IpAddr], rank: usize, program: Option<Ipv4Addr>) -> ConfigDir {
    let mut dir = ConfigDir::new(include_str!("control.sh"));
    dir.add_text("addresses", format!("{} {}\n", spec.address, servers[rank]));
    dir.add_text("keepalived.conf", configuration(spec, servers, rank, program));
    dir.add_secret("password", &spec.password);
    dir
}

/// Generates `keepalived.conf`. It uses VRRP 2, the only version with authentication, whose shortest interval is one second. A
/// backup takes over after two missed advertisements.
///
/// `program` is the address of the Nginx or HAProxy on this server. The kernel accepts connections even for a hung process, so
/// the program must also answer a request. A failure only lowers the priority, so that one server still holds the address when
/// all are slow.
fn configuration(spec: &Vip, servers: &[IpAddr], rank: usize, program: Option<Ipv4Addr>) -> String {
    let (script, own, priority) = (control_command(&[]).concat(), servers[rank], PRIORITY - rank * 10);
    let Vip { address, router, checks, .. } = spec;
    let check = |port| {
        format!(
            "vrrp_script port{port} {{\n    script \"{script} accepts {port}\"\n    interval 1\n    fall 2\n    rise 1\n    init_fail\n}}\n"
        )
    };
    let request = |program| {
        format!(
            "vrrp_script answers {{\n    script \"{script} answers {program} {STATISTICS_PORT}\"\n    interval 2\n    fall 2\n    rise 1\n    weight -{UNRESPONSIVE_PENALTY}\n}}\n"
        )
    };
    let scripts: String = checks.iter().map(check).chain(program.map(request)).collect();
    let tracked =
        block("track_script", checks.iter().map(|port| format!("port{port}")).chain(program.map(|_| "answers".to_owned())));
    let peers = block("unicast_peer", servers.iter().filter(|peer| **peer != own).map(IpAddr::to_string));
    let source = if peers.is_empty() { String::new() } else { format!("    unicast_src_ip {own}\n    check_unicast_src\n") };
    let addresses = addresses(*address, *router);
    format!(
        "global_defs {{
    enable_script_security
    script_user root
    max_auto_priority -1
    vrrp_notify_fifo /dev/shm/changes
    vrrp_notify_fifo_script \"{script} note\"
}}
{scripts}vrrp_instance floating {{
    state BACKUP
    interface $SPEAKS
    virtual_router_id {router}
    priority {priority}
    advert_int 1
    down_timer_adverts 2
    garp_master_delay 1
    garp_master_refresh 30
    higher_prio_send_advert
    authentication {{
        auth_type PASS
        auth_pass $PASSWORD
    }}
{source}{peers}{tracked}{addresses}}}
"
    )
}

/// Generates the blocks with the floating IP. VRRP 2 advertises only IPv4 addresses, and keepalived requires one. An IPv6 address
/// therefore moves together with an advertised address from the loopback range, which changes nothing on the server.
fn addresses(address: IpAddr, router: u8) -> String {
    let one = |name: &str, line: String| block(name, std::iter::once(line));
    if address.is_ipv4() {
        return one("virtual_ipaddress", format!("{address}/32 dev $HOLDS"));
    }
    let advertised = one("virtual_ipaddress", format!("127.255.112.{router}/32 dev lo no_track"));
    advertised + &one("virtual_ipaddress_excluded", format!("{address}/128 dev $HOLDS"))
}

/// Formats a configuration block with one line per entry. Returns an empty string if there are no entries, because keepalived
/// rejects empty blocks.
fn block(name: &str, entries: impl Iterator<Item = String>) -> String {
    let lines: String = entries.map(|entry| format!("        {entry}\n")).collect();
    if lines.is_empty() { lines } else { format!("    {name} {{\n{lines}    }}\n") }
}
