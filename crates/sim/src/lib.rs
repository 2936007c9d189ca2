//! Deterministic simulation: the real manager and real agents with fake drivers, in one process and on one thread.
//!
//! [`os`] replaces the clock, randomness, network and disk. [`cluster`] builds a cluster on it, for ordinary tests ([`test`]) and
//! for the seeded runs of [`scenario`].
//!
//! *Invariant:* a run depends only on its seed. It uses no real network, and no files outside temporary directories.

pub mod cluster;
pub mod os;
pub mod random;
pub mod scenario;
pub mod stand_ins;

pub use cluster::{Cluster, IMAGE, KillPoint};

/// Runs a test on a new cluster of `servers` servers.
///
/// # Panics
/// If the test panics, or if the cluster breaks an invariant. The end of the trace is printed.
pub fn test(servers: u8, body: impl AsyncFnOnce(&Cluster) + Send) {
    let ran = os::simulate(0, async || match Cluster::start(servers).await {
        Ok(cluster) => body(&cluster).await,
        Err(error) => os::fail(format!("the cluster does not start: {error}")),
    });
    let ((), trace) = ran.unwrap_or_else(|error| panic!("the simulation cannot start: {error}"));
    assert!(trace.failures.is_empty(), "{}\n\n{}", trace.tail(), trace.failures.join("\n"));
}
