//! Networking types: a server's kernel network state, additional networks, IPv6 addressing, the WireGuard mesh, and connectivity
//! diagnostics.

pub(crate) mod bgp;
pub mod connectivity;
pub mod dataplane;
pub mod ipv6;
pub mod isolation;
pub mod mesh;
pub(crate) mod network_type;
pub mod policies;
pub mod request_chain;
pub mod request_counters;
pub mod segment;
pub mod wireguard;
