//! Admission: defaults, validation and a trial placement. These are pure functions of the cluster state and a request. Validation
//! errors are reported together.

pub mod address;
pub mod backends;
pub mod container;
pub mod https;
pub mod image;
pub mod job;
mod mounts;
pub mod network_attach;
pub mod published_ports;
pub mod references;
pub mod resource;
pub mod secret_values;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod transfer;
mod trial_placement;
pub mod volume;

pub use trial_placement::{place, predict_servers};
