//! Expands a floating IP into a keepalived container on each of its servers, in the host network.

use super::instances;
use crate::resource::{Expansion, config_dir::ConfigDir, container_spec, part_name};
use api::{
    ClusterState, Error, Name, Result,
    network::request_chain::control_command,
    resource::{Record, Vip, lb::STATISTICS_PORT},
    spec::{ContainerSpec, NetworkMode, PodTemplate},
};
use std::net::{IpAddr, Ipv4Addr};

/// The VRRP priority of the preferred server. All priorities are high, because a backup with a lower priority waits longer before
/// it takes over (RFC 3768, 6.1).
const PRIORITY: usize = 250;
/// The amount subtracted from the VRRP priority of a server whose Nginx or HAProxy does not respond. It exceeds the difference
/// between any two servers' priorities.
const UNRESPONSIVE_PENALTY: usize = 100;

/// Rejects a floating IP whose address is already in use or has changed, and chooses its VRRP virtual router id.
pub fn admit(state: &ClusterState, name: &Name, spec: Vip, before: Option<&Vip>) -> Result<Vip> {
    spec.servers.iter().try_for_each(|server| container_name(name, server).map(drop))?;
    if before.is_some_and(|before| before.address != spec.address) {
        return Err(Error::usage(format!("{name} cannot change its address")).hint("delete it, and create it again"));
    }
    let others = state.records.all().filter(|record| before.is_none() || record.name != *name);
    let others: Vec<_> = others.filter_map(|record| Some((&record.name, record.spec.floating_ip()?))).collect();
    if let Some((other, _)) = others.iter().find(|(_, other)| other.address == spec.address) {
        return Err(Error::conflict(format!("{} is the floating IP of {other} already", spec.address)));
    }
    let is_near = |other: &Vip| other.servers.iter().any(|server| spec.servers.contains(server));
    // The floating IP keeps its router id, unless another floating IP has that id on one of the new servers.
    let mut ids = before.map(|before| before.router).into_iter().chain(1..=u8::MAX);
    let router = ids.find(|id| !others.iter().any(|(_, other)| other.router == *id && is_near(other)));
    let router = router.ok_or_else(|| Error::conflict("these servers have 255 floating IPs, which is the maximum for VRRP"))?;
    Ok(Vip { router, ..spec })
}

fn container_name(name: &Name, server: &Name) -> Result<Name> {
    part_name(name, format_args!("vrrp-{server}"))
}

/// Expands a floating IP into its keepalived containers. A server that has left the cluster gets no container, and a draining
/// server gets the lowest priority.
pub fn expand(state: &ClusterState, record: &Record, spec: &Vip) -> Expansion {
    let mut out = Expansion::default();
    let mut servers: Vec<_> = spec.servers.iter().filter_map(|server| state.servers.get(server)).collect();
    servers.sort_by_key(|server| server.draining);
    let addresses: Vec<IpAddr> = servers.iter().map(|server| server.address).collect();
    for (rank, server) in servers.into_iter().enumerate() {
        let Ok(name) = container_name(&record.name, &server.name) else { continue };
        let mut dir = ConfigDir::new(include_str!("control.sh"));
        dir.add_text("addresses", format!("{} {}\n", spec.address, server.address));
        dir.add_text("keepalived.conf", configuration(spec, &addresses, rank, instances::address(state, record, &server.name)));
        dir.add_secret("password", &spec.password);
        let mut main = dir.into_container(&name, &spec.image, &mut out);
        main.rights.add = vec!["NET_ADMIN".to_owned(), "NET_RAW".to_owned()];
        let template = PodTemplate { network: NetworkMode::Host, ..PodTemplate::new(main) };
        out.containers.push(ContainerSpec { name, server: Some(server.name.clone()), ..container_spec(record, template) });
    }
    out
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
{source}{peers}{tracked}    virtual_ipaddress {{
        {address}/32 dev $HOLDS
    }}
}}
"
    )
}

/// Formats a configuration block with one line per entry. Returns an empty string if there are no entries, because keepalived
/// rejects empty blocks.
fn block(name: &str, entries: impl Iterator<Item = String>) -> String {
    let lines: String = entries.map(|entry| format!("        {entry}\n")).collect();
    if lines.is_empty() { lines } else { format!("    {name} {{\n{lines}    }}\n") }
}
