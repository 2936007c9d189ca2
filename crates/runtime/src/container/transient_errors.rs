//! Starts that failed because something was short. They may work another time, and the library that makes containers does not say so:
//! it tells what it was doing, and often not what the kernel answered.

use nix::errno::Errno;
use std::path::Path;

/// What the kernel answers when there is not enough of something now.
const RESOURCE_ERRNOS: [Errno; 6] = [Errno::ENOSPC, Errno::EDQUOT, Errno::ENOMEM, Errno::EAGAIN, Errno::EMFILE, Errno::ENFILE];
/// What it answers who speaks with a process that was killed: the library tells the new container's first one to go on.
const PEER_GONE_ERRNOS: [Errno; 3] = [Errno::ECONNREFUSED, Errno::ECONNRESET, Errno::EPIPE];
/// A disk with less than this part of it free is as good as full: somebody may just have made a little room.
const MIN_FREE_DIVISOR: u64 = 50;

/// What the library says when a process that was to become the container was killed, by the kernel for want of memory, or by somebody:
/// while it was made, and when it was made and waited to begin.
const KILLED_MESSAGES: [&str; 2] = ["BrokenChannel", "incompatible container status: `Stopped`"];

/// Whether a start that failed with this sentence may work later; `disk` is where its files are.
pub fn is_transient(message: &str, disk: &Path) -> bool {
    let mut passing = RESOURCE_ERRNOS.iter().chain(&PEER_GONE_ERRNOS);
    KILLED_MESSAGES.iter().any(|words| message.contains(words))
        || passing.any(|errno| mentions_errno(message, *errno))
        || is_full(disk)
}

/// Errors of the kernel are printed in two ways, by the standard library and by `nix`.
fn mentions_errno(message: &str, errno: Errno) -> bool {
    message.contains(&format!("(os error {})", errno as i32)) || message.contains(&format!("{errno:?}"))
}

fn is_full(disk: &Path) -> bool {
    nix::sys::statvfs::statvfs(disk).is_ok_and(|disk| {
        // Some file systems do not count files.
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
