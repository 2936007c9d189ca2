//! Tests a directory of the host that a pod mounts, with a file that has no name.
//!
//! *Invariant:* only a directory that has passed a test can have a fault. One that was read-only from the start has none, and
//! neither has a socket, a single file, or a file system without such files.

use nix::{errno::Errno, fcntl::OFlag};
use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

/// The directories that hold no data on a disk.
const SYSTEM_DIRECTORIES: [&str; 4] = ["/proc", "/sys", "/dev", "/run"];
/// The size of a test's file. A smaller one could be stored in its inode.
const TEST_BYTES: usize = 4_096;

/// What the earlier tests have shown about a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum History {
    #[default]
    Unknown,
    /// A test has passed on the file system with this device number.
    Passed(u64),
    /// The directory cannot be tested, or the test of the state directory covers it.
    Skipped,
}

impl History {
    /// Tests the directory, and returns the new history and the fault. It blocks for as long as the disk hangs.
    pub fn test(self, directory: &Path, state_dir: &Path) -> (Self, Option<String>) {
        self.write(directory, state_dir).map_or_else(|error| self.after_error(&error), |next| (next, None))
    }

    fn write(self, directory: &Path, state_dir: &Path) -> io::Result<Self> {
        let directory = directory.canonicalize()?;
        let found = directory.metadata()?;
        let is_system = SYSTEM_DIRECTORIES.iter().any(|top| directory.starts_with(top));
        // After another mount at this path, the pods still have the earlier file system.
        let is_replaced = matches!(self, Self::Passed(device) if device != found.dev());
        if is_system || is_replaced || !found.is_dir() || state_dir.metadata().is_ok_and(|own| own.dev() == found.dev()) {
            return Ok(Self::Skipped);
        }
        let mut file = File::options().write(true).mode(0o600).custom_flags(OFlag::O_TMPFILE.bits()).open(&directory)?;
        file.write_all(&[1; TEST_BYTES])?;
        file.sync_data()?;
        Ok(Self::Passed(found.dev()))
    }

    fn after_error(self, error: &io::Error) -> (Self, Option<String>) {
        match (self, error.raw_os_error().map(Errno::from_raw)) {
            (Self::Passed(_), Some(Errno::EROFS)) => (self, Some("the file system is read-only".to_owned())),
            (Self::Passed(_), Some(Errno::EIO)) => (self, Some(error.to_string())),
            (_, Some(Errno::EOPNOTSUPP)) => (Self::Skipped, None),
            _ => (self, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_that_has_passed_has_a_fault() {
        let is_fault = |history: History, number: Errno| history.after_error(&io::Error::from(number)).1.is_some();
        let errors = [Errno::EROFS, Errno::EIO, Errno::ENOSPC, Errno::EACCES];
        assert_eq!(errors.map(|number| is_fault(History::Passed(1), number)), [true, true, false, false]);
        assert_eq!(errors.map(|number| is_fault(History::Unknown, number)), [false; 4]);
    }

    #[test]
    fn a_file_the_state_disk_and_a_replaced_file_system_are_skipped() {
        let top = tempfile::tempdir().unwrap();
        let (file, elsewhere) = (top.path().join("file"), top.path().join("missing"));
        std::fs::write(&file, "").unwrap();
        assert_eq!(History::Unknown.test(&file, &elsewhere), (History::Skipped, None));
        assert_eq!(History::Unknown.test(top.path(), top.path()), (History::Skipped, None));
        assert_eq!(History::Passed(u64::MAX).test(top.path(), &elsewhere), (History::Skipped, None));
    }
}
