//! A simulated machine's clocks and disk. Its files are real files below the run's directory.

use super::{START_MILLIS, choose, elapsed};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

/// The value of the boot clock when the first program starts, in milliseconds.
const BOOT_MILLIS: u64 = 5_000;

/// A way in which a simulated disk fails writes although it is not full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    ReadOnly,
    Frozen,
}

/// A machine with one network address.
pub struct Machine {
    /// The first address, which identifies the machine even after [`super::network::set_address`].
    pub address: Ipv4Addr,
    /// How far the wall clock is ahead of the true time, in milliseconds.
    skew: Cell<i64>,
    booted: Cell<Duration>,
    disk_full: Cell<bool>,
    disk_used: Cell<f64>,
    disk_fault: Cell<Option<DiskFault>>,
    flush_time: Cell<Duration>,
    /// The content that each file had when it was last flushed.
    synced: RefCell<BTreeMap<PathBuf, Vec<u8>>>,
}

impl Machine {
    pub fn new(address: Ipv4Addr) -> Rc<Self> {
        let (booted, flush_time) = (Cell::new(elapsed()), Cell::new(Duration::from_millis(1)));
        Rc::new(Self {
            address,
            skew: Cell::new(0),
            booted,
            disk_full: Cell::new(false),
            disk_used: Cell::new(0.5),
            disk_fault: Cell::new(None),
            flush_time,
            synced: RefCell::default(),
        })
    }

    /// Returns the wall-clock time in milliseconds since the Unix epoch.
    pub fn wall_millis(&self) -> u64 {
        (START_MILLIS + elapsed().as_millis() as u64).saturating_add_signed(self.skew.get())
    }

    /// Returns the milliseconds since the machine booted.
    pub fn boot_millis(&self) -> u64 {
        BOOT_MILLIS + (elapsed() - self.booted.get()).as_millis() as u64
    }

    /// Sets the wall clock to the true time plus `millis`.
    pub fn set_clock_skew(&self, millis: i64) {
        self.skew.set(millis);
    }

    /// Restarts the boot clock.
    pub(crate) fn boot(&self) {
        self.booted.set(elapsed());
    }

    /// Makes the disk full, or frees it. A full disk reports no free space, and refuses the writes of the store and the ledger.
    pub fn set_disk_full(&self, full: bool) {
        self.disk_full.set(full);
    }

    /// Sets the used part of the disk, from 0 to 1. It starts at a half. Writes succeed whatever it is.
    pub fn set_disk_used(&self, part: f64) {
        self.disk_used.set(part);
    }

    pub fn disk_used(&self) -> f64 {
        if self.is_disk_full() { 1.0 } else { self.disk_used.get() }
    }

    pub fn is_disk_full(&self) -> bool {
        self.disk_full.get()
    }

    /// Makes the agent's test writes and those of its ledger fail or hang, or repairs the disk.
    pub fn set_disk_fault(&self, fault: Option<DiskFault>) {
        self.disk_fault.set(fault);
    }

    pub fn disk_fault(&self) -> Option<DiskFault> {
        self.disk_fault.get()
    }

    /// Sets how long the disk takes to flush a write of etcd or of its preflight.
    pub fn set_flush_time(&self, time: Duration) {
        self.flush_time.set(time);
    }

    pub fn flush_time(&self) -> Duration {
        self.flush_time.get()
    }

    pub(super) fn record_sync(&self, path: &Path) {
        if let Ok(content) = fs::read(path) {
            self.synced.borrow_mut().insert(path.to_owned(), content);
        }
    }

    /// Counts every file below a directory as flushed.
    pub(crate) fn record_sync_below(&self, directory: &Path) {
        for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if path.is_dir() { self.record_sync_below(&path) } else { self.record_sync(&path) }
        }
    }

    /// Does to the files below a directory what a power cut does. A file that has changed since it was last flushed keeps its
    /// content, returns to the flushed content, or becomes empty.
    pub(crate) fn lose_unsynced_writes(&self, directory: &Path) -> io::Result<()> {
        let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
        paths.sort();
        for path in paths {
            if path.is_dir() {
                self.lose_unsynced_writes(&path)?;
                continue;
            }
            let synced = self.synced.borrow().get(&path).cloned();
            if synced == Some(fs::read(&path)?) {
                continue;
            }
            match (choose(|random| random.within(0..=2)), synced) {
                (0, Some(content)) => fs::write(&path, content)?,
                (0, None) => fs::remove_file(&path)?,
                (1, _) => fs::write(&path, "")?,
                _ => {}
            }
            self.record_sync(&path);
        }
        Ok(())
    }
}
