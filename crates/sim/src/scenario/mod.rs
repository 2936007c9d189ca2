//! The seeded run: a random workload under random faults, after which the cluster must come to rest.

pub mod convergence;
mod expectations;
mod faults;
mod requests;
mod workload;

use crate::{
    cluster::Cluster,
    os::{self, Trace},
    random::Random,
};
use std::{io, time::Duration};

/// The time within which the requests are sent and the faults begin.
const ACTIVE_PERIOD: Duration = Duration::from_secs(10);

/// Runs the scenario of one seed. The run has passed if the trace has no failures.
///
/// Only the first run in a program can be repeated exactly, because Tokio mixes a global counter into its random choices.
pub fn run(seed: u64) -> io::Result<Trace> {
    let ((), trace) = os::simulate(seed, async || play(seed).await.unwrap_or_else(|error| os::fail(error.message)))?;
    Ok(trace)
}

async fn play(seed: u64) -> api::Result<()> {
    // Separate streams keep the faults of a seed the same when the workload changes, and the other way round.
    let seeds = Random::new(!seed);
    let (requests, faults) = (Random::new(seeds.bits()), Random::new(seeds.bits()));
    let cluster = Cluster::start(seeds.within(2..=3) as u8).await?;
    tokio::join!(
        workload::run(&cluster, &requests, seeds.within(10..=30), ACTIVE_PERIOD),
        faults::run(&cluster, &faults, seeds.within(1..=6), ACTIVE_PERIOD),
    );
    os::note("the faults have ended");
    match cluster.wait_until(async || convergence::check(&cluster).await).await {
        Ok(()) => cluster.check_volume_data(),
        Err(_) if os::has_failed() => {}
        Err(error) => os::fail(format!("the cluster does not converge: {}", error.message)),
    }
    Ok(())
}
