//! Answers `base`'s questions about clocks, randomness, tasks and the disk for the process that is running.

use super::{DiskFault, ENTROPY, blocking, current};
use base::simulation::{DiskAccess, Environment, ProcessClocks};
use std::{io, path::Path, pin::Pin, sync::Arc, time::Duration};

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
        // Only these accesses hang, because others may come from a task that must not block the simulation's thread.
        let can_hang = access == DiskAccess::Test || (access == DiskAccess::Write && path.ends_with("assignment.journal"));
        while can_hang && machine.disk_fault() == Some(DiskFault::Frozen) {
            base::supervise::block_for(Duration::from_secs(1));
        }
        match access {
            _ if machine.disk_fault() == Some(DiskFault::ReadOnly) => return Err(io::Error::from_raw_os_error(libc::EROFS)),
            DiskAccess::Write if machine.is_disk_full() => return Err(io::Error::from_raw_os_error(libc::ENOSPC)),
            DiskAccess::Write | DiskAccess::Test => {}
            DiskAccess::Sync => machine.record_sync(path),
        }
        Ok(())
    }
}
