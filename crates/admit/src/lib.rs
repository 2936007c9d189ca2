//! Admission: authorisation, defaults, validation and trial placement.
//!
//! *Invariant:* everything here is a pure function of the cluster state and a request. Validation errors are reported together.

pub mod access;
pub mod address;
pub mod audit;
pub mod backends;
pub mod committed_image;
pub mod container;
pub mod https;
pub mod identity;
pub mod image;
pub mod job;
pub mod limits;
pub mod managers;
pub mod manifests;
mod mounts;
pub mod network_attach;
pub mod project;
pub mod published_ports;
pub mod rate_limit;
pub mod references;
pub mod resource;
pub mod resource_rights;
pub mod secret_values;
pub mod server;
pub mod shared_capacity;
pub mod site_limits;
pub mod sites;
pub mod snapshot;
pub mod target;
#[cfg(test)]
mod tests;
pub mod transfer;
mod trial_placement;
pub mod volume;
pub mod worker;

pub use access::{Actor, Verb};
pub use trial_placement::{Trial, place, predict_servers};
