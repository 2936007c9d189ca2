//! The kernel's network in terms of our values: netlink messages are made and read here, nowhere else.

pub mod events;
pub mod ipv6;
pub mod netfilter;
pub mod netlink;
pub mod queries;
pub mod raw_netlink;
pub mod requests;
pub mod sysctl;
