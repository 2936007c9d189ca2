//! User namespaces, which map root in a container to an unprivileged user on the host.

use crate::{Error, Result, sys};
use nix::errno::Errno;
use std::{
    fs::{self, File},
    os::{
        fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    path::Path,
};

/// The host uid and gid of the container's root. This is the usual start of `/etc/subuid`.
pub const FIRST_HOST_ID: u32 = model::spec::system::MAPPED_ID_FIRST;
/// The number of mapped ids. It covers every id that a distribution's packages use.
pub const COUNT: u32 = model::spec::system::MAPPED_ID_COUNT;

/// Returns the user namespace that owns a network namespace, or `None` if the server's user namespace does. The network driver
/// creates a separate owner for an unprivileged system container, whose root can then administer the network.
pub fn owner_of(netns: &Path) -> Result<Option<OwnedFd>> {
    let failed = |error| Error::io("find the owner of", netns, error);
    let network = File::open(netns).map_err(failed)?;
    // SAFETY: the request takes no argument (ioctl_nsfs(2)).
    let owner = match Errno::result(unsafe { libc::ioctl(network.as_raw_fd(), libc::NS_GET_USERNS) }) {
        // SAFETY: the kernel has just opened this descriptor for us.
        Ok(owner) => unsafe { File::from_raw_fd(owner) },
        // The owning user namespace is an ancestor of ours.
        Err(Errno::EPERM) => return Ok(None),
        Err(errno) => return Err(failed(errno.into())),
    };
    let is_own = owner.metadata().map_err(failed)?.ino() == fs::metadata("/proc/self/ns/user").map_err(failed)?.ino();
    Ok((!is_own).then(|| owner.into()))
}

/// Creates a user namespace with Roost's id mapping, for use in ID-mapped mounts. Only the returned descriptor keeps it alive.
pub fn create_namespace() -> Result<OwnedFd> {
    let (ready_reader, ready_writer) = sys::pipe()?;
    let (wait, hold) = sys::pipe()?;
    // SAFETY: the child makes only system calls before it ends.
    match unsafe { libc::fork() } {
        -1 => Err(Error::errno("fork")),
        0 => {
            drop((ready_reader, hold));
            // SAFETY: these are plain system calls in a single-threaded process, and `_exit` runs none of the parent's
            // destructors.
            unsafe {
                let made = libc::unshare(libc::CLONE_NEWUSER) == 0;
                let _ = nix::unistd::write(&ready_writer, &[u8::from(made)]);
                drop(ready_writer);
                let _ = sys::read_some(&wait, &mut [0]);
                libc::_exit(0)
            }
        }
        child => {
            drop((ready_writer, wait));
            let space = write_maps(child, &ready_reader);
            drop(hold);
            // SAFETY: the pid is our own child's, and the status pointer may be null.
            unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
            space
        }
    }
}

/// Writes the child's uid and gid maps and opens its user namespace.
fn write_maps(child: i32, ready_pipe: &OwnedFd) -> Result<OwnedFd> {
    let mut byte = [0];
    if sys::read_some(ready_pipe, &mut byte).unwrap_or(0) != 1 || byte[0] != 1 {
        return Err(Error::text("this server's kernel does not allow new user namespaces (see user.max_user_namespaces)"));
    }
    for file in ["uid_map", "gid_map"] {
        let path = std::path::PathBuf::from(format!("/proc/{child}/{file}"));
        fs::write(&path, format!("0 {FIRST_HOST_ID} {COUNT}\n")).map_err(|e| Error::io("write", &path, e))?;
    }
    let path = std::path::PathBuf::from(format!("/proc/{child}/ns/user"));
    File::open(&path).map(Into::into).map_err(|e| Error::io("open", &path, e))
}
