//! The driver's interface to the kernel's networking: netlink sockets, queries, change requests, change notifications and
//! sysctls.

pub mod events;
mod half_open;
pub mod ipv6;
pub mod nat_table;
pub mod netfilter;
pub mod netlink;
pub mod queries;
pub mod raw_netlink;
pub mod requests;
pub mod resets;
pub mod sockets;
pub mod sysctl;
