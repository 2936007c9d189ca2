//! Recognises start failures that are caused by a lack of resources and may succeed on a retry. libcontainer does not classify
//! its errors: it reports what it was doing, and often omits the errno.

use nix::errno::Errno;
use std::path::Path;

/// The errnos for a temporary lack of resources.
const RESOURCE_ERRNOS: [Errno; 6] = [Errno::ENOSPC, Errno::EDQUOT, Errno::ENOMEM, Errno::EAGAIN, Errno::EMFILE, Errno::ENFILE];
/// The errnos from writing to a killed process, as when libcontainer signals a new container's first process to continue.
const PEER_GONE_ERRNOS: [Errno; 3] = [Errno::ECONNREFUSED, Errno::ECONNRESET, Errno::EPIPE];
/// A disk with less than 1/50 free counts as full, because a little space may have been freed since the failure.
const MIN_FREE_DIVISOR: u64 = 50;

/// libcontainer's messages when the container's process was killed, by the OOM killer or otherwise. The first appears during
/// creation, and the second between creation and start.
const KILLED_MESSAGES: [&str; 2] = ["BrokenChannel", "incompatible container status: `Stopped`"];

/// Whether a start that failed with this message may succeed later. `disk` is a path on the file system of the container's files.
pub fn is_transient(message: &str, disk: &Path) -> bool {
    let mut passing = RESOURCE_ERRNOS.iter().chain(&PEER_GONE_ERRNOS);
    KILLED_MESSAGES.iter().any(|words| message.contains(words))
        || passing.any(|errno| mentions_errno(message, *errno))
        || is_full(disk)
}

/// Whether the message contains the errno, in the format of either the standard library or `nix`.
fn mentions_errno(message: &str, errno: Errno) -> bool {
    message.contains(&format!("(os error {})", errno as i32)) || message.contains(&format!("{errno:?}"))
}

fn is_full(disk: &Path) -> bool {
    nix::sys::statvfs::statvfs(disk).is_ok_and(|disk| {
        // Some file systems report no inode counts, and so never count as out of inodes.
        disk.blocks_available() < disk.blocks().div_ceil(MIN_FREE_DIVISOR)
            || disk.files_available() < disk.files() / MIN_FREE_DIVISOR
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errnos_are_recognised_in_both_formats() {
        let disk = tempfile::tempdir().unwrap();
        for errno in RESOURCE_ERRNOS.into_iter().chain(PEER_GONE_ERRNOS) {
            assert!(is_transient(&format!("cannot mount it: {errno}"), disk.path()), "{errno}");
            assert!(is_transient(&format!("cannot mount it: {}", std::io::Error::from(errno)), disk.path()), "{errno}");
        }
        for errno in [Errno::EINVAL, Errno::ENOENT, Errno::ENOTDIR, Errno::EPERM] {
            assert!(!is_transient(&format!("cannot mount it: {errno}"), disk.path()), "{errno}");
        }
    }
}
