//! Finds firewall rules of other programs that block Roost's traffic. They are reported and never changed.

use crate::{error::Result, firewall::table};
use serde_json::Value;
use std::path::Path;

/// A base chain of another program whose default policy is to drop.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DropChain {
    family: String,
    table: String,
    chain: String,
    hook: String,
}

/// Returns a message for each chain of another program that drops pod or tunnel traffic by default, unless its table mentions
/// Roost's bridge or the tunnel's port.
pub fn find(nft: &Path, bridge: &str, port: u16) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for dropper in drop_chains(&table::run(nft, &["-j", "list", "chains"], "")?) {
        let rules = table::run(nft, &["list", "table", &dropper.family, &dropper.table], "")?;
        if !mentions_roost(&rules, &dropper.hook, bridge, port) {
            problems.push(problem_message(&dropper, bridge, port));
        }
    }
    Ok(problems)
}

/// Returns the base chains of other programs in nft's JSON listing that drop by default.
fn drop_chains(listing: &str) -> Vec<DropChain> {
    let parsed: Value = serde_json::from_str(listing).unwrap_or_default();
    let chains = parsed["nftables"].as_array().into_iter().flatten().filter_map(|object| object.get("chain"));
    let word = |chain: &Value, key: &str| chain[key].as_str().unwrap_or_default().to_owned();
    let drops = chains.filter(|chain| {
        chain["policy"] == "drop"
            && matches!(chain["hook"].as_str(), Some("forward" | "input"))
            && matches!(chain["family"].as_str(), Some("ip" | "inet"))
            && chain["table"] != "roost"
    });
    drops
        .map(|chain| DropChain {
            family: word(chain, "family"),
            table: word(chain, "table"),
            chain: word(chain, "name"),
            hook: word(chain, "hook"),
        })
        .collect()
}

/// Whether the firewall seems to allow Roost's traffic: its rules name the bridge or, for an input chain, the tunnel's port.
fn mentions_roost(rules: &str, hook: &str, bridge: &str, port: u16) -> bool {
    rules.contains(bridge) || (hook == "input" && rules.contains(&format!("dport {port}")))
}

fn problem_message(dropper: &DropChain, bridge: &str, port: u16) -> String {
    let DropChain { family, table, chain, hook } = dropper;
    let remedy = match hook.as_str() {
        "forward" => {
            format!("accept what comes in by or goes out of {bridge} there, or containers reach nothing beyond this server")
        }
        _ => format!("accept UDP port {port} from the other servers and port 53 from {bridge} there"),
    };
    format!("the host's firewall drops by default in table {family} {table}, chain {chain}: {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_chains_that_drop_are_reported() {
        let listing = r#"{"nftables": [{"metainfo": {}},
            {"chain": {"family": "ip", "table": "filter", "name": "FORWARD", "type": "filter", "hook": "forward", "prio": 0, "policy": "drop"}},
            {"chain": {"family": "ip", "table": "filter", "name": "DOCKER"}},
            {"chain": {"family": "ip6", "table": "filter", "name": "FORWARD", "hook": "forward", "policy": "drop"}},
            {"chain": {"family": "inet", "table": "roost", "name": "pass", "hook": "forward", "policy": "drop"}},
            {"chain": {"family": "inet", "table": "fw", "name": "in", "hook": "input", "policy": "drop"}},
            {"chain": {"family": "inet", "table": "fw", "name": "out", "hook": "output", "policy": "drop"}}]}"#;
        let found: Vec<_> = drop_chains(listing).iter().map(|dropper| problem_message(dropper, "roost0", 4789)).collect();
        insta::assert_snapshot!(found.join("\n"), @r"
        the host's firewall drops by default in table ip filter, chain FORWARD: accept what comes in by or goes out of roost0 there, or containers reach nothing beyond this server
        the host's firewall drops by default in table inet fw, chain in: accept UDP port 4789 from the other servers and port 53 from roost0 there
        ");
        assert_eq!(drop_chains("not json"), []);
    }

    #[test]
    fn a_firewall_that_names_us_is_no_problem() {
        assert!(mentions_roost(r#"iifname "roost0" accept"#, "forward", "roost0", 4789));
        assert!(mentions_roost("udp dport 4789 accept", "input", "roost0", 4789));
        assert!(!mentions_roost("udp dport 4789 accept", "forward", "roost0", 4789));
        assert!(!mentions_roost("tcp dport 22 accept", "input", "roost0", 4789));
    }
}
