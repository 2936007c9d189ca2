//! The planner's part of networking: address and subnet allocation, DNS names, published ports, routes and the WireGuard mesh.

pub(crate) mod address;
pub(crate) mod address_change;
pub(crate) mod changed_slots;
pub(crate) mod compose;
pub(crate) mod dns_names;
pub(crate) mod ipv6;
pub mod isolation;
pub(crate) mod job_vip;
pub(crate) mod kept_addresses;
pub mod key_rotation;
pub(crate) mod lan;
pub(crate) mod lease;
pub(crate) mod mesh;
pub mod paths;
pub mod policies;
pub(crate) mod pools;
pub mod port_ranges;
pub(crate) mod presumed_ready;
pub(crate) mod published_ports;
pub(crate) mod routes;
pub(crate) mod services;
pub(crate) mod subnet;
pub(crate) mod subsets;
pub mod switch;
pub mod vservices;
