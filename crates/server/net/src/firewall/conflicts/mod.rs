//! Finds firewalls of other programs that block Roost's traffic. They are reported and never changed.
//!
//! Packets that the server's networks need are traced through the listing of each foreign table. Nothing is sent.

mod listing;
mod packets;
mod rule;
#[cfg(test)]
mod tests;

pub use packets::{Need, needs};

use crate::{error::Result, firewall::table};
use listing::Listing;
use packets::{Hook, Packet};
use serde_json::Value;
use std::{collections::BTreeSet, path::Path};

/// Returns a message for each chain of another program that drops by default, and makes no exception for one of `needs`.
pub fn find(nft: &Path, needs: &[Need]) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for (family, name) in foreign_tables(&table::run(nft, &["-j", "list", "chains"], "")?) {
        // The terse listing omits the elements of named sets, of which a block list can have millions.
        let text = table::run(nft, &["--stateless", "--terse", "list", "table", &family, &name], "")?;
        problems.extend(table_problems(&format!("{family} {name}"), &text, needs));
    }
    Ok(problems)
}

/// Returns the family and name of the other programs' tables that filter IPv4 input or forwarding, from nft's JSON list of chains.
fn foreign_tables(chains: &str) -> BTreeSet<(String, String)> {
    let parsed: Value = model::json::from_str(chains).unwrap_or_default();
    let chains = parsed["nftables"].as_array().into_iter().flatten().map(|object| &object["chain"]);
    chains
        .filter(|chain| matches!(chain["hook"].as_str(), Some("forward" | "input")) && chain["type"] == "filter")
        .filter_map(|chain| Some((chain["family"].as_str()?.to_owned(), chain["table"].as_str()?.to_owned())))
        .filter(|(family, table)| matches!(family.as_str(), "ip" | "inet") && !table.starts_with("roost"))
        .collect()
}

fn table_problems(table: &str, text: &str, needs: &[Need]) -> Vec<String> {
    let listing = Listing::parse(text);
    // A chain that lets unrelated traffic pass drops only what its administrator has singled out.
    let strict = listing.base_chains().filter(|(chain, hook)| listing.blocks(chain, &Packet::unrelated(*hook)));
    let problems = strict.filter_map(|(chain, hook)| {
        let mut missing: Vec<&str> = Vec::new();
        for Need { packet, remedy } in needs {
            if packet.hook == hook && !missing.contains(&remedy.as_str()) && listing.blocks(chain, packet) {
                missing.push(remedy);
            }
        }
        let program = program(table, &listing, hook).map(|name| format!(" ({name})")).unwrap_or_default();
        let place = format!("table {table}, chain {chain}{program}");
        (!missing.is_empty()).then(|| {
            let missing = missing.join(", and ");
            format!("the host's firewall drops by default in {place}: accept {missing}, as in docs/reference/firewall.md")
        })
    });
    problems.collect()
}

/// Returns the program that manages a table. ufw leaves empty chains behind when it is turned off.
fn program(table: &str, listing: &Listing, hook: Hook) -> Option<&'static str> {
    if table.ends_with(" firewalld") {
        Some("firewalld")
    } else if listing.has_rules_in("ufw-") {
        Some("ufw")
    } else {
        (hook == Hook::Forward && listing.has_rules_in("DOCKER")).then_some("Docker")
    }
}
