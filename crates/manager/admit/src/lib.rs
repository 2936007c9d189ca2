//! Admission: authorisation, defaults, validation and trial placement.
//!
//! *Invariant:* everything here is a pure function of the cluster state and a request. Validation errors are reported together.

pub mod access;
pub mod custom;
mod frontend;
pub mod project;
pub mod resource;
pub mod server;
#[cfg(test)]
mod tests;
mod workload;

pub use access::{Actor, Verb, audit, identity, rate_limit};
pub use frontend::{backends, https, site_limits, sites};
pub use resource::{manifests, resource_rights, secret_values, shared_capacity, webhooks};
pub use server::{limits, managers, worker};
use workload::mounts;
pub use workload::{
    address, committed_image, container, image, job, network_attach, published_ports, references, snapshot, target, transfer,
    trial_placement::{Trial, place, predict_servers},
    volume,
};
