//! The network services that Roost offers to pods and external clients: DNS, and a Consul-compatible service discovery endpoint.
//!
//! *Invariant:* this crate does not depend on the store or the planner. The data that it serves is passed in as values.

pub mod consul;
pub mod dns;
