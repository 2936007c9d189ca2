//! The cluster's clock. The planner uses it to compare requests with plans, for example to tell whether an instance is older than
//! its spec or whether a delay has passed. It therefore runs steadily and never goes back, even if the machine's clock is changed
//! or another manager takes over.

use api::{ClusterState, Timestamp};
use std::sync::atomic::{AtomicU64, Ordering};

/// The offset of the cluster's clock from this process's clock, in milliseconds. Zero unless the machine's clock was set back
/// after a timestamp was stored.
static OFFSET_MILLIS: AtomicU64 = AtomicU64::new(0);

/// Returns the current time on the cluster's clock.
pub fn now() -> Timestamp {
    Timestamp(base::env::steady_millis().saturating_add(OFFSET_MILLIS.load(Ordering::Relaxed)))
}

/// Advances the clock, if necessary, so that it is not earlier than any stored timestamp.
pub fn advance_past_stored(state: &ClusterState) {
    let behind = latest_timestamp(state).0.saturating_sub(base::env::steady_millis());
    OFFSET_MILLIS.fetch_max(behind, Ordering::Relaxed);
}

fn latest_timestamp(state: &ClusterState) -> Timestamp {
    let asked = state.jobs.values().map(|job| job.created).chain(state.containers.values().map(|one| one.created));
    let plans = || state.job_plans.values();
    let failed = plans().flat_map(|plan| plan.failures.iter().map(|failures| failures.last));
    let rolled = plans().filter_map(|plan| plan.rollout.as_ref()).map(|rollout| rollout.last_batch.max(rollout.started));
    let placed = state.placements().map(|(_, placement)| placement.placed);
    let copied = state.volumes.values().flat_map(|volume| volume.copies.values().flatten().copied());
    asked.chain(failed).chain(copied).chain(rolled).chain(placed).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::sample;

    #[tokio::test]
    async fn the_clock_advances_past_stored_timestamps() {
        let mut state = sample::control().await.cache.current().state;
        assert_eq!(latest_timestamp(&state), Timestamp(1000));
        advance_past_stored(&state);
        assert!(now().0.abs_diff(base::env::now_millis()) < 60_000, "an old time changes nothing");
        let (name, job) = state.jobs.iter().next().map(|(name, job)| (name.clone(), job.as_ref().clone())).unwrap();
        let hour = Timestamp(base::env::now_millis() + 3_600_000);
        state.jobs.insert(name, std::sync::Arc::new(api::spec::JobSpec { created: hour, ..job }));
        advance_past_stored(&state);
        let first = now();
        assert!(first >= hour && now() >= first);
    }
}
