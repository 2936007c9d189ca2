//! The storage drivers, which hold the data of volumes.
//!
//! *Invariant:* a driver never substitutes an empty directory for data that it cannot reach.

mod btrfs;
mod dir;
pub mod shared;

pub use btrfs::delete_subvolumes_below;
use driver::volume::Volumes;
use std::sync::Arc;

/// Returns the drivers for volumes on a server's own disks.
pub fn local() -> Vec<Arc<dyn Volumes>> {
    vec![Arc::new(dir::Dir), Arc::new(btrfs::Btrfs)]
}
