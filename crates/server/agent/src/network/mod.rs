//! The agent's part of networking: the dataplane, pods' DNS settings and address changes.

pub mod address_change;
pub mod dataplane;
pub mod dns_config;
pub mod isolation;
pub mod policies;
pub mod reconciler;
pub mod stack_members;
