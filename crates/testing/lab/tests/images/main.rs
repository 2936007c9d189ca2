//! Tests of images: their sources, builds and the registry.

#![allow(clippy::unwrap_used, reason = "a test")]

mod build;
mod build_limits;
mod external_registries;
mod platforms;
mod push;
mod registry;
mod sources;
