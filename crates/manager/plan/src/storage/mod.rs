//! Decisions about stored data: volumes, shared storage, keeping instances with their data, and replicating images.

pub mod conflicts;
pub(crate) mod image_copies;
pub mod locality;
pub mod shared;
pub mod volume;
