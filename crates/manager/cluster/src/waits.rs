//! Bounded waits for the cached state to catch up with the servers and the planner.

use crate::{CachedState, Cluster};
use api::{ClusterState, Name, Timestamp, cluster::server::Liveness, report::Phase, spec::ContainerSpec};
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for the planner to process a change. It normally takes milliseconds.
const PLANNER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the liveness of all servers after the manager's start.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(6);

impl Cluster {
    /// Waits until `find` returns a value for the cached state. This wait has no limit of its own.
    pub async fn wait_for<T>(&self, mut find: impl FnMut(&CachedState) -> Option<T>) -> T {
        let mut updates = self.subscribe();
        loop {
            let cached = updates.borrow_and_update().clone();
            match find(&cached) {
                Some(found) => return found,
                // The channel cannot close, because its sender lives as long as `self`.
                None => drop(updates.changed().await),
            }
        }
    }

    /// Waits until the liveness of every server is known, except for those that were already silent at a takeover.
    pub async fn wait_for_liveness(&self) {
        let known = |cached: &CachedState| {
            cached.state.servers.keys().all(|name| cached.state.liveness(name) != Liveness::Unknown || self.was_silent(name))
        };
        let _ = timeout(LIVENESS_TIMEOUT, self.subscribe().wait_for(known)).await;
    }

    /// Returns the cluster state once the liveness of all servers is known. A request just after the manager's start could otherwise
    /// be rejected because no server is known to be alive.
    pub async fn state_with_liveness(&self) -> ClusterState {
        self.wait_for_liveness().await;
        self.state()
    }

    /// Waits until the servers have reported after the manager's start. Before that, every container would appear stopped.
    pub async fn wait_for_reports(&self) {
        let informed = |cached: &CachedState| plan::has_all_reports(&cached.state);
        let grace = plan::planner::liveness::report_grace(self.state().servers.len());
        let _ = timeout(grace.duration(), self.subscribe().wait_for(informed)).await;
    }

    /// Waits until the planner has processed a new container, so that the user's next command finds it on its server.
    pub async fn wait_until_planned(&self, name: &Name) {
        let known = |cached: &CachedState| {
            let plan = cached.state.container_plans.get(name);
            let looked = plan.is_some_and(|plan| plan.placement.is_some() || !plan.waiting.is_empty());
            looked || !cached.state.containers.contains_key(name)
        };
        let _ = timeout(PLANNER_TIMEOUT, self.subscribe().wait_for(known)).await;
    }

    /// Waits until the planner has processed every change that was committed before the call. The addresses and placements that
    /// follow from a change exist only then.
    pub async fn wait_for_planner(&self) {
        let (revision, mut planned) = (self.cached().state.revision, self.cache().planned.subscribe());
        let _ = timeout(PLANNER_TIMEOUT, planned.wait_for(|planned| planned.is_none_or(|planned| planned >= revision))).await;
    }

    /// Waits briefly for a name to become free if its container is being removed, either on request or because its program has
    /// exited.
    pub async fn wait_until_name_free(&self, name: &Name) {
        let free = |cached: &CachedState| {
            let state = &cached.state;
            let ended = |spec: &ContainerSpec| {
                let placement = state.container_plans.get(&spec.name).and_then(|plan| plan.placement.as_ref());
                placement.and_then(|placement| state.report_of(placement)).is_some_and(|report| report.phase == Phase::Exited)
            };
            match state.containers.get(name) {
                Some(spec) => !(spec.remove_on_exit && ended(spec)),
                None => !state.container_plans.contains_key(name),
            }
        };
        let _ = timeout(PLANNER_TIMEOUT, self.subscribe().wait_for(free)).await;
    }

    /// Waits until the planner no longer ties a job's slot (numbered replica) to the server with the volumes that the user abandoned
    /// at time `at`.
    pub async fn wait_until_home_released(&self, name: &Name, slot: u32, at: Timestamp) {
        let known = |cached: &CachedState| {
            let plan = cached.state.job_plans.get(name);
            plan.is_none_or(|plan| !plan.homes.iter().any(|home| home.slot == slot && home.since < at))
        };
        let _ = timeout(PLANNER_TIMEOUT, self.subscribe().wait_for(known)).await;
    }
}
