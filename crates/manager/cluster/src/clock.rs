//! The cluster's clock. The planner uses it to compare requests with plans, for example to tell whether an instance is older than
//! its spec or whether a delay has passed. It therefore runs steadily and never goes back, even if the machine's clock is changed
//! or another manager takes over.

use api::{ClusterState, Timestamp};

/// Returns the current time on the cluster's clock.
pub fn now() -> Timestamp {
    Timestamp(base::env::logical_millis())
}

/// Advances the clock, if necessary, so that it is not earlier than any stored timestamp.
pub fn advance_past_stored(state: &ClusterState) {
    base::env::advance_logical_to(latest_timestamp(state).0);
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
    use crate::sample;

    #[tokio::test]
    async fn the_clock_advances_past_stored_timestamps() {
        let mut state = sample::cluster().await.state();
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
