//! Commits changes with optimistic concurrency: read the cached state, decide, and commit with guards on what was read. If a
//! guard fails, decide again.

use crate::{
    Control, liveness,
    state_cache::CachedState,
    store_codec::{encode, store_error},
};
use api::{ClusterState, Error, Name, Result, Timestamp, report::Phase, spec::ContainerSpec, view::ChangeSummary};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use store::{Commit, Guard, StoreError, Write};
use tokio::time::timeout;

/// The maximum number of attempts at a change that conflicts with concurrent writes.
const MAX_ATTEMPTS: usize = 20;

/// The longest wait for the state cache to catch up with the store before a change is attempted again.
const CACHE_LAG_TIMEOUT: Duration = Duration::from_millis(200);

/// The longest wait for the planner to process a change. It normally takes milliseconds.
const PLANNER_TIMEOUT: Duration = Duration::from_secs(5);

/// The query parameter for a dry run, on routes whose request body has no such field.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Trying")]
pub struct DryRun {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// The query parameters of a removal that is rejected while the object is in use.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Removal")]
pub struct RemoveQuery {
    /// Remove the object even if it is in use, such as a running container or a server that has containers.
    #[serde(default)]
    pub force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// A change to commit: its writes, their preconditions, and a summary for the user.
#[derive(Default)]
pub struct Decision {
    /// The preconditions that must hold for the commit to succeed.
    pub guards: Vec<Guard>,
    pub writes: Vec<Write>,
    /// The lines that describe the change to the user.
    pub summary: Vec<String>,
    /// Whether the request needs no change, so that nothing is written.
    pub unchanged: bool,
}

impl Decision {
    /// Creates a decision with one summary line and no writes yet.
    pub fn with_summary(line: impl Into<String>) -> Self {
        Self { summary: vec![line.into()], ..Self::default() }
    }

    /// Creates a decision that changes nothing, with one summary line.
    pub fn unchanged(line: impl Into<String>) -> Self {
        Self { unchanged: true, ..Self::with_summary(line) }
    }

    /// Adds a write, on condition that the key has not changed since `cached` was read.
    pub fn put<T: Serialize>(mut self, cached: &CachedState, key: String, value: &T) -> Result<Self> {
        self.guards.push(cached.guard_unchanged(&key));
        self.writes.push(Write::Put { key, value: encode(value)? });
        Ok(self)
    }

    /// Adds the guards and writes of `other`, so that both are applied in one commit. Its summary is dropped.
    pub fn and(mut self, other: Self) -> Self {
        self.guards.extend(other.guards);
        self.writes.extend(other.writes);
        self
    }

    /// Adds a deletion, on condition that the key has not changed since `cached` was read.
    pub fn delete(mut self, cached: &CachedState, key: String) -> Self {
        self.guards.push(cached.guard_unchanged(&key));
        self.writes.push(Write::Delete { key });
        self
    }
}

/// Returns the cluster state once the liveness of all servers is known. A request just after the manager's start could otherwise
/// be rejected because no server is known to be alive.
pub async fn state_with_liveness(control: &Control) -> ClusterState {
    let _ = liveness::wait_until_known(control).await;
    control.cache.current().state
}

/// Waits until the servers have reported after the manager's start. Before that, every container would appear stopped.
pub async fn wait_for_reports(control: &Control) {
    let informed = |cached: &CachedState| plan::has_all_reports(&cached.state);
    let _ = timeout(plan::planner::liveness::START_GRACE.duration(), control.cache.subscribe().wait_for(informed)).await;
}

/// Waits until the planner has processed a new container, so that the user's next command finds it on its server.
pub async fn wait_until_planned(control: &Control, name: &Name) {
    let known = |cached: &CachedState| {
        let plan = cached.state.container_plans.get(name);
        let looked = plan.is_some_and(|plan| plan.placement.is_some() || !plan.waiting.is_empty());
        looked || !cached.state.containers.contains_key(name)
    };
    let _ = timeout(PLANNER_TIMEOUT, control.cache.subscribe().wait_for(known)).await;
}

/// Waits briefly for a name to become free if its container is being removed, either on request or because its program has
/// exited.
pub async fn wait_until_name_free(control: &Control, name: &Name) {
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
    let _ = timeout(PLANNER_TIMEOUT, control.cache.subscribe().wait_for(free)).await;
}

/// Waits until the planner no longer ties a job's slot (numbered replica) to the server with the volumes that the user abandoned
/// at time `at`.
pub async fn wait_until_home_released(control: &Control, name: &Name, slot: u32, at: Timestamp) {
    let known = |cached: &CachedState| {
        let plan = cached.state.job_plans.get(name);
        plan.is_none_or(|plan| !plan.homes.iter().any(|home| home.slot == slot && home.since < at))
    };
    let _ = timeout(PLANNER_TIMEOUT, control.cache.subscribe().wait_for(known)).await;
}

/// Rejects a write to a container or job that the cluster derives from a resource. Derived specs are never stored, and a stored
/// spec under the same name would outlive the resource.
fn check_not_owned(state: &ClusterState, write: &Write) -> Result<()> {
    let (Write::Put { key, .. } | Write::Delete { key }) = write;
    let name = key.strip_prefix(api::cluster::store_key::CONTAINERS).or(key.strip_prefix(api::cluster::store_key::JOBS));
    name.map_or(Ok(()), |name| crate::admit::references::check_not_owned(state, name))
}

/// Rejects writes to a container that is being moved or copied, unless they are a step of the transfer.
fn check_not_transferring(state: &ClusterState, writes: &[Write]) -> Result<()> {
    let keys = || writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key);
    if keys().any(|key| key.starts_with(api::cluster::store_key::TRANSFERS)) {
        return Ok(());
    }
    keys()
        .filter_map(|key| key.strip_prefix(api::cluster::store_key::CONTAINERS))
        .try_for_each(|name| crate::admit::transfer::check_not_transferring(state, name))
}

/// Runs `decide` on the current cached state and commits the result, retrying after a conflicting write. Returns once the change
/// is durable and visible in the state cache.
pub async fn change(
    control: &Control,
    dry_run: bool,
    decide: impl Fn(&CachedState) -> Result<Decision>,
) -> Result<ChangeSummary> {
    let _ = liveness::wait_until_known(control).await;
    for _ in 0..MAX_ATTEMPTS {
        // Changes are serialised because commit guards cover only the written keys, while admission also reads others, for
        // example to find free subnets and ports, or the containers that use a secret.
        let _turn = control.admission_lock.lock().await;
        let cached = control.cache.current();
        let decision = decide(&cached)?;
        decision.writes.iter().try_for_each(|write| check_not_owned(&cached.state, write))?;
        check_not_transferring(&cached.state, &decision.writes)?;
        let summary = decision.summary;
        if dry_run || decision.unchanged {
            return Ok(ChangeSummary { revision: 0, unchanged: decision.unchanged, summary });
        }
        // The store does not notify watchers of a commit that changes nothing, so the wait for the cache would last until the
        // next commit.
        if decision.writes.iter().all(|write| cached.is_noop(write)) {
            return Ok(ChangeSummary { revision: 0, unchanged: true, summary });
        }
        let mut commit = Commit { guards: decision.guards, writes: decision.writes };
        crate::keyring::fence(control, &cached, &mut commit).await?;
        match control.store.commit(commit).await {
            Ok(revision) => {
                control.cache.wait_for_revision(revision).await;
                control.wake_planner.wake();
                return Ok(ChangeSummary { revision, unchanged: false, summary });
            }
            Err(StoreError::Refused { .. }) => {
                let moved = control.cache.wait_for_revision(cached.state.revision + 1);
                let _ = timeout(CACHE_LAG_TIMEOUT, moved).await;
            }
            Err(error) => return Err(store_error(error)),
        }
    }
    Err(Error::conflict("it kept changing while this was tried").hint("repeat the command"))
}
