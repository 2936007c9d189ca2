//! Answers `base`'s questions about clocks, randomness, tasks and the disk for the process that is running.

use super::{ENTROPY, blocking, current};
use base::simulation::{DiskAccess, Environment, ProcessClocks};
use std::{io, path::Path, pin::Pin, sync::Arc};

pub struct Simulated;

impl Environment for Simulated {
    fn wall_millis(&self) -> u64 {
        current().machine.wall_millis()
    }

    fn boot_millis(&self) -> u64 {
        current().machine.boot_millis()
    }

    fn clocks(&self) -> Arc<ProcessClocks> {
        Arc::clone(&current().clocks)
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        ENTROPY.with(|random| random.fill(bytes));
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        current().spawn_boxed(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        current().spawn(blocking::run(work));
    }

    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        blocking::block_on(future);
    }

    fn access_disk(&self, access: DiskAccess, path: &Path) -> io::Result<()> {
        let machine = &current().machine;
        match access {
            DiskAccess::Write if machine.is_disk_full() => return Err(io::Error::from_raw_os_error(libc::ENOSPC)),
            DiskAccess::Write => {}
            DiskAccess::Sync => machine.record_sync(path),
        }
        Ok(())
    }
}
