//! Moves images into and out of the store: fetches from other servers, registry pulls and pushes, and exports to archives.

pub mod export;
pub mod fetch;
pub mod pull;
pub mod push;
