//! Admission: defaults, validation, and a trial placement. Pure functions of a snapshot and a request; all complaints at once.

pub mod address;
pub mod attach;
pub mod backends;
pub mod container;
pub mod https;
pub mod image;
pub mod job;
mod mounts;
pub mod noun;
pub mod publish;
pub mod references;
pub mod site;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod transfer;
mod trial;
pub mod volume;

pub use trial::{place, predict_servers};
