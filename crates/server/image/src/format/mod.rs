//! The data formats of images: manifests and configurations, digests, compression, and the names in archives.

pub mod compression;
pub mod digest;
pub(crate) mod health_check;
pub(crate) mod history;
pub mod manifest;
pub mod name;
