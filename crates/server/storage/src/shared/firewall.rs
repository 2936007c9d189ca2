//! The firewall rules that protect a share or pool. The storage protocols trust the identity that a client claims, so only root
//! on the cluster's servers may connect.

use super::{
    context::{self, Context, TOOLS_ADDRESS, joined, write_if_changed},
    subprocess::run,
};
use model::{Name, volume::shared_storage::Source};
use std::{collections::BTreeSet, io, process::Command};

fn table(name: &Name) -> String {
    format!("roost-shared-{name}")
}

fn delete_table_script(name: &Name) -> String {
    format!("add table inet {0}\ndelete table inet {0}\n", table(name))
}

/// Loads the rules if they have changed, or if a reload of the host's firewall has removed them.
pub fn ensure(here: Context<'_>) -> io::Result<()> {
    let file = here.file("fence.nft");
    let stands = || {
        run(Command::new("nft").args(["list", "table", "inet", &table(here.name)])).is_ok_and(|rules| rules.contains("reject"))
    };
    if write_if_changed(&file, &rules(here))? || !stands() {
        run(Command::new("nft").arg("-f").arg(&file)).inspect_err(|_| drop(context::remove(&file)))?;
    }
    Ok(())
}

pub fn remove(name: &Name) -> io::Result<()> {
    run(Command::new("nft").arg(delete_table_script(name))).map(drop)
}

/// Renders the nftables rules for a share or pool. Containers are blocked in the forward chain of the server that they run on,
/// because their packets have that server's source address once they leave it.
fn rules(here: Context<'_>) -> String {
    const REFUSE: &str = "reject with tcp reset";
    let source = &here.assigned.source;
    let hosts: BTreeSet<_> = source.directories().iter().filter_map(|place| here.address(place.server).ok()).collect();
    let ports = format!("tcp dport {{ {} }}", joined(source.ports(), ", "));
    let (mut input, mut forward) = (String::new(), String::new());
    let mut output = format!("ip daddr {TOOLS_ADDRESS} meta l4proto tcp meta skuid != 0 {REFUSE};");
    if !hosts.is_empty() {
        let daemons = format!("ip daddr {{ {} }} {ports}", joined(&hosts, ", "));
        forward = format!("{daemons} {REFUSE};");
        output += &format!(" {daemons} meta skuid != 0 {REFUSE};");
    }
    if let Some(own) = here.address(here.server).ok().filter(|own| hosts.contains(own)) {
        let servers = format!("ip saddr {{ {} }}", joined(here.assigned.addresses.values(), ", "));
        // The kernel's NFS server may have other exports, so do not block clients outside the cluster. Its own export list keeps
        // them away from this share.
        let others = if matches!(source, Source::Share(share) if share.export.kernel) { servers.as_str() } else { "" };
        input = format!("{servers} ip daddr {own} {ports} accept; {others} {ports} {REFUSE};");
    }
    let chains = [("input", input), ("forward", forward), ("output", output)];
    let chains = chains.map(|(hook, rules)| format!("chain {hook} {{ type filter hook {hook} priority filter; {rules} }}\n"));
    format!("{}table inet {} {{\n{}}}\n", delete_table_script(here.name), table(here.name), chains.concat())
}
