//! The store's file as the database writes it: with room on the disk for all that is in it, and for its next growth.
//!
//! A database that meets a full disk in the middle of a write can be used no more until it is opened again. So the blocks of the
//! whole file are taken when it grows, and those of the growth after it at the same time: behind the file's end, where they cost
//! nothing but their place. When the disk is full the cluster's state can still change, and what fills the disk can be removed.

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

/// Room kept beyond twice the file, which is what a database grows to: 1 MiB for a large value that comes just then.
const EXTRA_RESERVE_BYTES: u64 = 1 << 20;
/// A disk that had no room is asked again after this time.
const RESERVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A file with room for itself. Who opens it has locked it.
#[derive(Debug)]
pub(super) struct PreallocatedFile {
    file: File,
    reservation: Mutex<Reservation>,
}

/// Room behind the end.
#[derive(Debug)]
enum Reservation {
    /// Up to this byte.
    UpTo(u64),
    /// The disk had none at that time.
    Failed(Instant),
}

impl PreallocatedFile {
    /// Takes the room that is missing. That there is none is no reason not to open a store.
    pub(super) fn new(file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        if length > 0 {
            // One of an earlier version has holes.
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

/// Blocks for everything up to this byte. A file system that cannot do so has given what it can.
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
            // What was taken behind the end goes with the rest.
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
