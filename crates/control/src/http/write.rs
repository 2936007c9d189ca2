//! Committing what was admitted: read a world, decide, commit under the guard of what was read; think again when it moved.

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

/// Times a change is thought over again because the store moved under it.
const MAX_ATTEMPTS: usize = 20;

/// Longest wait for the world to follow the store before a change is thought over again.
const CACHE_LAG_TIMEOUT: Duration = Duration::from_millis(200);

/// The planner looks at a change within milliseconds; who waits for that waits no longer than this.
const PLANNER_TIMEOUT: Duration = Duration::from_secs(5);

/// Query of every change whose request has no place for it.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Trying")]
pub struct DryRun {
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Query of a removal that may be refused because of what is still there.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Removal")]
pub struct RemoveQuery {
    /// Remove it even so: a container that runs, a server that holds containers.
    #[serde(default)]
    pub force: bool,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a decision comes to.
#[derive(Default)]
pub struct Decision {
    /// What it rests on.
    pub guards: Vec<Guard>,
    /// What to write.
    pub writes: Vec<Write>,
    /// For people, a line each.
    pub summary: Vec<String>,
    /// Nothing has to be written after all.
    pub unchanged: bool,
}

impl Decision {
    /// A decision with this to say.
    pub fn with_summary(line: impl Into<String>) -> Self {
        Self { summary: vec![line.into()], ..Self::default() }
    }

    /// Nothing has to be done.
    pub fn unchanged(line: impl Into<String>) -> Self {
        Self { unchanged: true, ..Self::with_summary(line) }
    }

    /// Writes a value, on condition that the key is as in `world`.
    pub fn put<T: Serialize>(mut self, cached: &CachedState, key: String, value: &T) -> Result<Self> {
        self.guards.push(cached.guard_unchanged(&key));
        self.writes.push(Write::Put { key, value: encode(value)? });
        Ok(self)
    }

    /// Both decisions in one commit.
    pub fn and(mut self, other: Self) -> Self {
        self.guards.extend(other.guards);
        self.writes.extend(other.writes);
        self
    }

    /// Deletes a key, on condition that it is as in `world`.
    pub fn delete(mut self, cached: &CachedState, key: String) -> Self {
        self.guards.push(cached.guard_unchanged(&key));
        self.writes.push(Write::Delete { key });
        self
    }
}

/// The cluster once its servers have had time to be heard after a start, so that nothing is refused for want of news.
pub async fn state_with_liveness(control: &Control) -> ClusterState {
    let _ = liveness::wait_until_known(control).await;
    control.cache.current().state
}

/// Waits, after the manager's start, until the servers have said what they run: before that everything would look stopped.
pub async fn wait_for_reports(control: &Control) {
    let informed = |cached: &CachedState| plan::has_all_reports(&cached.state);
    let _ = timeout(plan::planner::liveness::START_GRACE.duration(), control.cache.subscribe().wait_for(informed)).await;
}

/// Waits until the planner has looked at a container that has just been made: the next command asks for it where it is.
pub async fn wait_until_planned(control: &Control, name: &Name) {
    let known = |cached: &CachedState| {
        let plan = cached.state.container_plans.get(name);
        let looked = plan.is_some_and(|plan| plan.placement.is_some() || !plan.waiting.is_empty());
        looked || !cached.state.containers.contains_key(name)
    };
    let _ = timeout(PLANNER_TIMEOUT, control.cache.subscribe().wait_for(known)).await;
}

/// Waits a while until a name is free whose container is just going: removed, or gone by itself when its program ended.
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

/// Waits until the planner no longer holds a slot to volumes that were given up at this time.
pub async fn wait_until_home_released(control: &Control, name: &Name, slot: u32, at: Timestamp) {
    let known = |cached: &CachedState| {
        let plan = cached.state.job_plans.get(name);
        plan.is_none_or(|plan| !plan.homes.iter().any(|home| home.slot == slot && home.since < at))
    };
    let _ = timeout(PLANNER_TIMEOUT, control.cache.subscribe().wait_for(known)).await;
}

/// What a record comes to is stored nowhere: a spec that was written under its name would outlive the record.
fn check_not_owned(state: &ClusterState, write: &Write) -> Result<()> {
    let (Write::Put { key, .. } | Write::Delete { key }) = write;
    let name = key.strip_prefix(api::cluster::store_key::CONTAINERS).or(key.strip_prefix(api::cluster::store_key::JOBS));
    name.map_or(Ok(()), |name| crate::admit::references::check_not_owned(state, name))
}

/// Only the steps of a transfer change a container that is being moved or copied.
fn check_not_transferring(state: &ClusterState, writes: &[Write]) -> Result<()> {
    let keys = || writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key);
    if keys().any(|key| key.starts_with(api::cluster::store_key::TRANSFERS)) {
        return Ok(());
    }
    keys()
        .filter_map(|key| key.strip_prefix(api::cluster::store_key::CONTAINERS))
        .try_for_each(|name| crate::admit::transfer::check_not_transferring(state, name))
}

/// Decides on the world as it is, and commits; again from the start when somebody was quicker. The answer comes when the change is
/// durable and visible in the world.
pub async fn change(
    control: &Control,
    dry_run: bool,
    decide: impl Fn(&CachedState) -> Result<Decision>,
) -> Result<ChangeSummary> {
    let _ = liveness::wait_until_known(control).await;
    for _ in 0..MAX_ATTEMPTS {
        // A guard covers only the keys that a change writes. Its checks read others: free subnets and ports, the users of a secret.
        let _turn = control.admission_lock.lock().await;
        let cached = control.cache.current();
        let decision = decide(&cached)?;
        decision.writes.iter().try_for_each(|write| check_not_owned(&cached.state, write))?;
        check_not_transferring(&cached.state, &decision.writes)?;
        let summary = decision.summary;
        if dry_run || decision.unchanged {
            return Ok(ChangeSummary { revision: 0, unchanged: decision.unchanged, summary });
        }
        // Watchers are not told of a commit that changes nothing, so the wait for the world would last until the next one.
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
