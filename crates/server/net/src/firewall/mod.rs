//! The server's nftables firewall and NAT: renders the rules, applies them, and reports conflicts with other firewalls.

pub mod conflicts;
pub mod projects;
mod removed_backends;
pub mod rules;
pub mod table;
