//! The interface through which a simulation replaces the clocks, randomness, task spawning and disk faults of one thread.
//!
//! Nothing is installed in production, where each use costs one read of a thread-local variable.

use std::{
    cell::Cell,
    future::Future,
    io,
    path::Path,
    pin::Pin,
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Instant,
};

/// A simulated operating system. Each method refers to the simulated process that is running when it is called.
pub trait Environment {
    /// Returns the wall-clock time in milliseconds since the Unix epoch.
    fn wall_millis(&self) -> u64;
    /// Returns the milliseconds since the machine booted.
    fn boot_millis(&self) -> u64;
    /// Returns the clock state that a real process keeps in a static variable.
    fn clocks(&self) -> Arc<ProcessClocks>;
    /// Fills a buffer with random bytes.
    fn fill_random(&self, bytes: &mut [u8]);
    /// Starts a task of the process.
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>);
    /// Starts work that may call [`Environment::block_on`].
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);
    /// Suspends the calling blocking work until the future has finished.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>);
    /// Reports an access to a file before it happens. An error takes the place of the access.
    fn access_disk(&self, access: DiskAccess, path: &Path) -> io::Result<()>;
}

/// The origins and offsets of one process's clocks.
#[derive(Default)]
pub struct ProcessClocks {
    /// The first reading of the steady clock: the monotonic time, and the wall-clock time in milliseconds.
    pub(crate) steady_origin: OnceLock<(Instant, u64)>,
    /// The time from which periodic ticks are counted.
    pub(crate) tick_origin: OnceLock<tokio::time::Instant>,
    /// How far the logical clock is ahead of the steady clock, in milliseconds.
    pub(crate) logical_offset: AtomicU64,
}

/// An access to a file that a simulation can refuse or needs to know about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskAccess {
    /// Data is written.
    Write,
    /// The file's content is flushed, so that it survives a power cut.
    Sync,
    /// The disk of a directory is tested. A simulation decides the outcome, and nothing is written.
    Test,
}

thread_local! {
    static INSTALLED: Cell<Option<&'static dyn Environment>> = const { Cell::new(None) };
}

/// Makes the calling thread use a simulated environment from now on.
pub fn install(environment: &'static dyn Environment) {
    INSTALLED.set(Some(environment));
}

/// Returns the calling thread's simulated environment, if it has one.
pub(crate) fn installed() -> Option<&'static dyn Environment> {
    INSTALLED.get()
}
