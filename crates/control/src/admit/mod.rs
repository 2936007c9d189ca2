//! Admission: defaults, validation, and a trial placement. Pure functions of a snapshot and a request; all complaints at once.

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
