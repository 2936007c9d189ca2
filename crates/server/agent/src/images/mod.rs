//! Fetches images from other servers, on demand and as redundant copies.

pub mod background_copies;
pub mod peer_blobs;
pub mod pull;
pub mod resumable;
