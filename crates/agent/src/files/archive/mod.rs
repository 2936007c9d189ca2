//! `cp`: parts of a container's root file system as tar, out and in. Blocking.
//!
//! What is in a container is written by strangers, so no path leads out of its root (`base::root`).

mod container_path;
mod copy;
mod mounts;
mod pack;
mod unpack;
pub mod worker;

pub use container_path::ContainerPath;
pub use copy::copy_directory;
pub use pack::{Source, pack};
pub use unpack::unpack;

use api::error::{Error, Reason, Result};
use nix::{errno::Errno, fcntl::OFlag};
use std::{os::fd::OwnedFd, path::Path, time::Duration};
use tarball::xattrs::IdMap;

/// Bytes sent together.
pub const CHUNK_SIZE: usize = 64 * 1024;
/// A copy ends when it has made no progress for so long.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Users and groups a container with a map of its own has.
const MAPPED_IDS: u32 = 65_536;
/// Nobody, as everywhere in Linux.
const OVERFLOW_ID: u32 = 65_534;

/// A container's root file system.
pub struct Root {
    directory: base::rooted_dir::Root,
    /// Who root inside is here.
    root_id: u32,
}

impl Root {
    /// As the host sees it.
    pub fn open(directory: &Path) -> Result<Self> {
        base::rooted_dir::Root::open(directory)
            .map(|directory| Self { directory, root_id: 0 })
            .map_err(|errno| Error::failed(format!("root file system of the container: {}", errno.desc())))
    }

    /// Root inside is this user here, and all others follow.
    pub fn with_root_id(self, root_id: u32) -> Self {
        Self { root_id, ..self }
    }

    /// Who a user or group inside is here.
    fn host_id(&self, inside: u64) -> u32 {
        let inside = u32::try_from(inside).unwrap_or(0);
        if self.root_id > 0 && inside >= MAPPED_IDS { self.root_id + OVERFLOW_ID } else { self.root_id + inside }
    }

    /// Whose files are in it, when that is a matter of its own.
    fn ids(&self) -> Option<IdMap> {
        (self.root_id > 0).then_some(IdMap { first: self.root_id, count: MAPPED_IDS })
    }

    /// A directory in it.
    fn open_directory(&self, path: &Path) -> nix::Result<OwnedFd> {
        self.directory.open_in(path, OFlag::O_PATH | OFlag::O_DIRECTORY)
    }
}

fn path_error(what: &Path, errno: Errno) -> Error {
    let path = Path::new("/").join(what);
    match errno {
        Errno::ENOENT => {
            Error::not_found(format!("{} does not exist in the container", path.display())).with_reason(Reason::NoFile)
        }
        Errno::ENOTDIR => {
            Error::usage(format!("{} is not a directory in the container", path.display())).with_reason(Reason::NotDirectory)
        }
        Errno::ENAMETOOLONG => Error::usage(format!("{} in the container: {}", path.display(), errno.desc())),
        other => Error::failed(format!("{} in the container: {}", path.display(), other.desc())),
    }
}

#[cfg(test)]
mod tests;
