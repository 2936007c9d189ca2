//! Decisions about stored data: its inventory, volumes, shared storage, keeping instances with their data, and replicating images.

pub mod conflicts;
pub mod data_images;
pub(crate) mod image_copies;
pub mod inventory;
pub mod locality;
pub mod shared;
pub mod trash;
pub mod volume;
