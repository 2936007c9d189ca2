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

use futures_util::FutureExt as _;
use std::panic::{AssertUnwindSafe, resume_unwind};

/// Runs a test on a new cluster of `servers` servers.
///
/// # Panics
/// If the test panics, or if the cluster breaks an invariant. The end of the trace is printed.
pub fn test(servers: u8, body: impl AsyncFnOnce(&Cluster) + Send) {
    run_test(servers, 1, body);
}

/// Like [`test()`], on a cluster whose first `managers` servers are managers. The trace of a failure ends with the status that each
/// manager reports.
pub fn test_with_managers(servers: u8, managers: u8, body: impl AsyncFnOnce(&Cluster) + Send) {
    run_test(servers, managers, async move |cluster: &Cluster| {
        let ended = AssertUnwindSafe(body(cluster)).catch_unwind().await;
        if ended.is_err() || os::has_failed() {
            os::note("the test has failed");
            cluster.note_status().await;
        }
        ended.unwrap_or_else(|panic| resume_unwind(panic));
    });
}

fn run_test(servers: u8, managers: u8, body: impl AsyncFnOnce(&Cluster) + Send) {
    let ran = os::simulate(0, async || match Cluster::start_with_managers(servers, managers).await {
        Ok(cluster) => body(&cluster).await,
        Err(error) => os::fail(format!("the cluster does not start: {error}")),
    });
    let ((), trace) = ran.unwrap_or_else(|error| panic!("the simulation cannot start: {error}"));
    assert!(trace.failures.is_empty(), "{}\n\n{}", trace.tail(), trace.failures.join("\n"));
}
