//! The cluster's time. What people ask for and what is planned are compared by it (is this instance older than the wish for another? has
//! this pause passed?), so it goes on steadily and never back, whatever is done to the machine's clock, and in the next manager too.

use api::{ClusterState, Timestamp};
use std::sync::atomic::{AtomicU64, Ordering};

/// How much the cluster's time is ahead of this process's clock: not at all, unless that was put back since something was stored.
static OFFSET_MILLIS: AtomicU64 = AtomicU64::new(0);

/// The time by which the cluster is planned.
pub fn now() -> Timestamp {
    Timestamp(base::env::steady_millis().saturating_add(OFFSET_MILLIS.load(Ordering::Relaxed)))
}

/// Goes on behind everything that is stored.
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
