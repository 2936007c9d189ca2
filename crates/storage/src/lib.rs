//! Storage drivers: where the data of volumes is kept.
//!
//! *Invariant:* a driver never puts an empty directory in the place of data that it cannot reach.

mod btrfs;
mod dir;
pub mod shared;

use driver::volume::Volumes;
use std::sync::Arc;

/// The drivers for a server's own disks.
pub fn local() -> Vec<Arc<dyn Volumes>> {
    vec![Arc::new(dir::Dir), Arc::new(btrfs::Btrfs)]
}
