//! The seeded run: a random workload under random faults, after which the cluster must come to rest.

pub mod convergence;
pub mod database_failover;
mod expectations;
mod faults;
mod managers;
mod requests;
pub mod rollback;
mod workload;

use crate::{
    cluster::Cluster,
    os::{self, Trace},
    random::Random,
};
use std::{io, ops::RangeInclusive, time::Duration};

/// The size of a run.
struct Size {
    requests: RangeInclusive<u64>,
    faults: RangeInclusive<u64>,
    /// The time within which the requests are sent and the faults begin.
    period: Duration,
}

/// Most runs are small, because a run's cost grows faster than its number of objects, and short traces are easier to read.
const SMALL: Size = Size { requests: 4..=10, faults: 1..=4, period: Duration::from_secs(2) };
const LARGE: Size = Size { requests: 15..=30, faults: 3..=8, period: Duration::from_secs(10) };
const LARGE_PERCENT: u64 = 5;
/// With one manager, every seed that is a multiple of this number plays a [`rollback::Case`].
const ROLLBACK_SEEDS: u64 = 8;
/// How long after the faults an upgrade to a broken version has to be rolled back, before the workload replaces that version.
const ROLLBACK_TIME: Duration = Duration::from_secs(40);

/// Runs the scenario of one seed, on a cluster with this many managers. The run has passed if the trace has no failures.
///
/// Only the first run in a program can be repeated exactly, because Tokio mixes a global counter into its random choices.
pub fn run(seed: u64, managers: u8) -> io::Result<Trace> {
    let ((), trace) = os::simulate(seed, async || play(seed, managers).await.unwrap_or_else(|error| os::fail(error.message)))?;
    Ok(trace)
}

async fn play(seed: u64, managers: u8) -> api::Result<()> {
    // Separate streams keep the faults of a seed the same when the workload changes, and the other way round.
    let seeds = Random::new(!seed);
    if managers == 1 && seed.is_multiple_of(ROLLBACK_SEEDS) {
        return rollback::Case::choose(&seeds).run(&Cluster::start(3).await?).await.map(drop);
    }
    let (requests, faults) = (Random::new(seeds.bits()), Random::new(seeds.bits()));
    let changes = Random::new(seed.rotate_left(32));
    let servers = managers.max(2) + seeds.within(0..=1) as u8;
    let cluster = Cluster::start_with_managers(servers, managers).await?;
    let size = if seeds.chance(LARGE_PERCENT) { LARGE } else { SMALL };
    tokio::join!(
        workload::run(&cluster, &requests, seeds.within(size.requests), size.period),
        faults::run(&cluster, &faults, seeds.within(size.faults), size.period),
        managers::inject(&cluster, &changes, size.period),
    );
    os::note("the faults have ended");
    let repairs_from = os::elapsed() + ROLLBACK_TIME;
    let is_at_rest = async || {
        if os::elapsed() >= repairs_from {
            workload::repair_broken_jobs(&cluster).await?;
        }
        if managers > 1 {
            convergence::check_managers(&cluster).await?;
        }
        convergence::check(&cluster).await
    };
    let converged = async {
        cluster.wait_until(&is_at_rest).await?;
        if managers > 1 && changes.chance(50) {
            managers::recover_during_change(&cluster, &changes).await?;
            cluster.wait_until(&is_at_rest).await?;
        }
        Ok::<(), api::Error>(())
    };
    match converged.await {
        Ok(()) => cluster.check_volume_data(),
        Err(_) if os::has_failed() => {}
        Err(error) => os::fail(format!("the cluster does not converge: {}", error.message)),
    }
    if managers > 1 && os::has_failed() {
        cluster.note_status().await;
    }
    Ok(())
}
