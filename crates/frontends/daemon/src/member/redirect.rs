//! Redirects this server's connections to other members from their old addresses to their new ones.
//!
//! etcd changes a member's address only with a quorum. With the redirect, the members reach each other under the addresses that
//! their data and certificates still name.

use api::{Error, Result, cluster::managers::host::Redirects, path::STORE_PORT};
use std::process::Command;

const TABLE: &str = "ip roost-moved";
/// How long the kernel keeps a redirect, in seconds. This ends the redirects of a command that was interrupted.
const LIFETIME_SECONDS: u32 = 600;

/// Replaces the redirects atomically. Without any, it removes their table.
pub fn apply(redirects: &Redirects) -> Result<()> {
    let output = Command::new("nft").arg(script(redirects)).output();
    let output = output.map_err(|error| Error::failed(format!("cannot run nft: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::failed(format!("cannot change the table {TABLE}: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

fn script(redirects: &Redirects) -> String {
    let remove = format!("add table {TABLE}; delete table {TABLE}");
    if redirects.is_empty() {
        return remove;
    }
    let elements = redirects.iter().map(|(old, new)| format!("{old} : {new}")).collect::<Vec<_>>().join(", ");
    // The source address was chosen for the route to the old address, so `masquerade` chooses it again.
    format!(
        "{remove}; table {TABLE} {{ map moved {{ type ipv4_addr : ipv4_addr; timeout {LIFETIME_SECONDS}s; }}; \
         chain output {{ type nat hook output priority -101; tcp dport {STORE_PORT} dnat to ip daddr map @moved; }}; \
         chain postrouting {{ type nat hook postrouting priority 99; \
         tcp dport {STORE_PORT} ct status dnat fib saddr type local masquerade; }}; }}; \
         add element {TABLE} moved {{ {elements} }}"
    )
}
