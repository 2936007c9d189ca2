//! The image store of one server. It imports images from other servers, archives, registries, pushes and distribution packages,
//! verifies all content on import, and exports and pushes images.
//!
//! *Invariants:* content becomes visible atomically, by rename, or not at all. Archives are unpacked by a confined process
//! ([`unpack`]) that cannot reach any path outside the layer's directory. Memory use does not grow with image size.
//!
//! The parsers of untrusted input have no side effects and are public ([`tarball`], [`format::name`], [`format::compression`],
//! [`format::manifest`], [`reference()`]), so that the `fuzz` crate can test them.

mod apt;
mod bootstrap;
mod commit;
mod error;
pub mod format;
mod import;
mod registry;
mod store;
mod transfer;
pub mod unpack;

pub use error::Error;
pub use registry::options::RegistryOptions;
pub use store::{ContentStore, Options};
pub use tarball;
pub use transfer::pull::reference;
