//! A redb storage backend that preallocates disk space for the whole file and for its next growth.
//!
//! If redb hits a full disk during a write, the database is unusable until it is reopened. So whenever the file grows, its blocks
//! are allocated, and those for the following growth are reserved beyond its end. The cluster state can then still change on a
//! full disk, which lets the user remove whatever filled it.

use base::sync::IgnorePoison as _;
use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, fallocate},
};
use redb::StorageBackend;
use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    sync::Mutex,
    time::{Duration, Instant},
};

/// The extra disk space that is reserved for the database file's next growth, in which redb doubles its length. This 1 MiB allows
/// for a large value that is written at that moment.
const EXTRA_RESERVE_BYTES: u64 = 1 << 20;
/// How long to wait before retrying a reservation that failed for lack of space.
const RESERVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A database file with disk space reserved for its growth. The caller must have locked the file.
#[derive(Debug)]
pub(super) struct PreallocatedFile {
    file: File,
    reservation: Mutex<Reservation>,
}

/// The state of the disk space that is reserved beyond the file's end.
#[derive(Debug)]
enum Reservation {
    /// Space is reserved up to this offset.
    UpTo(u64),
    /// The last reservation failed at this time.
    Failed(Instant),
}

impl PreallocatedFile {
    /// Wraps `file` and reserves any missing space. A failed reservation is ignored, so that a store opens even on a full disk.
    pub(super) fn new(file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        if length > 0 {
            // Fill any holes, because an earlier Roost version may have written a sparse file.
            let _ = allocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, length);
        }
        let roomy = Self { file, reservation: Mutex::new(Reservation::UpTo(0)) };
        roomy.reserve_growth(length);
        Ok(roomy)
    }

    fn reserve_growth(&self, length: u64) {
        let wanted = length * 2 + EXTRA_RESERVE_BYTES;
        let mut ahead = self.reservation.lock().ignore_poison();
        let due = match *ahead {
            Reservation::UpTo(up_to) => up_to < wanted,
            Reservation::Failed(at) => at.elapsed() >= RESERVE_RETRY_INTERVAL,
        };
        if due {
            *ahead = match allocate(&self.file, FallocateFlags::FALLOC_FL_KEEP_SIZE, wanted) {
                Ok(()) => Reservation::UpTo(wanted),
                Err(_) => Reservation::Failed(base::env::instant()),
            };
        }
    }
}

/// Allocates the file's blocks up to `length`. A file system without `fallocate` support counts as success.
fn allocate(file: &File, flags: FallocateFlags, length: u64) -> io::Result<()> {
    let length = i64::try_from(length).map_err(io::Error::other)?;
    match fallocate(file, flags, 0, length) {
        Err(Errno::EOPNOTSUPP | Errno::ENOSYS) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl StorageBackend for PreallocatedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        if length > self.len()? {
            allocate(&self.file, FallocateFlags::empty(), length)?;
        } else {
            // Truncating the file also frees the space reserved beyond its end.
            *self.reservation.lock().ignore_poison() = Reservation::UpTo(0);
        }
        self.file.set_len(length)?;
        self.reserve_growth(length);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()?;
        self.reserve_growth(self.len()?);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_file_has_the_blocks_of_its_next_growth() {
        let file = tempfile::tempfile().unwrap();
        let roomy = PreallocatedFile::new(file.try_clone().unwrap()).unwrap();
        for length in [1 << 20, 2 << 20, 5 << 20, 1 << 20] {
            roomy.set_len(length).unwrap();
            let found = file.metadata().unwrap();
            assert_eq!(found.len(), length);
            assert!(found.blocks() * 512 >= length * 2, "{} blocks for {length} bytes", found.blocks());
        }
    }
}
