//! Committing what was admitted: read a world, decide, commit under the guard of what was read; think again when it moved.

use crate::{
    Control, liveness,
    stored::{encode, failed},
    world::World,
};
use api::{Error, Name, Result, Snapshot, Timestamp, report::Phase, spec::ContainerSpec, view::Changed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use store::{Commit, Guard, StoreError, Write};
use tokio::time::timeout;

/// Times a change is thought over again because the store moved under it.
const TRIES: usize = 20;

/// Longest wait for the world to follow the store before a change is thought over again.
const MIRROR_LAG: Duration = Duration::from_millis(200);

/// The planner looks at a change within milliseconds; who waits for that waits no longer than this.
const PLANNED: Duration = Duration::from_secs(5);

/// Query of every change whose request has no place for it.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
pub struct Trying {
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Query of a removal that may be refused because of what is still there.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
pub struct Removal {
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
    pub fn saying(line: impl Into<String>) -> Self {
        Self { summary: vec![line.into()], ..Self::default() }
    }

    /// Nothing has to be done.
    pub fn unchanged(line: impl Into<String>) -> Self {
        Self { unchanged: true, ..Self::saying(line) }
    }

    /// Writes a value, on condition that the key is as in `world`.
    pub fn put<T: Serialize>(mut self, world: &World, key: String, value: &T) -> Result<Self> {
        self.guards.push(world.unchanged(&key));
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
    pub fn delete(mut self, world: &World, key: String) -> Self {
        self.guards.push(world.unchanged(&key));
        self.writes.push(Write::Delete { key });
        self
    }
}

/// The cluster once its servers have had time to be heard after a start, so that nothing is refused for want of news.
pub async fn settled(control: &Control) -> Snapshot {
    let _ = liveness::settled(control).await;
    control.world.now().snapshot
}

/// Waits, after the manager's start, until the servers have said what they run: before that everything would look stopped.
pub async fn heard(control: &Control) {
    let informed = |world: &World| plan::informed(&world.snapshot);
    let _ = timeout(plan::liveness::START_GRACE.duration(), control.world.listen().wait_for(informed)).await;
}

/// Waits until the planner has looked at a container that has just been made: the next command asks for it where it is.
pub async fn planned(control: &Control, name: &Name) {
    let known = |world: &World| {
        let plan = world.snapshot.container_plans.get(name);
        let looked = plan.is_some_and(|plan| plan.placement.is_some() || !plan.waiting.is_empty());
        looked || !world.snapshot.containers.contains_key(name)
    };
    let _ = timeout(PLANNED, control.world.listen().wait_for(known)).await;
}

/// Waits a while until a name is free whose container is just going: removed, or gone by itself when its program ended.
pub async fn vacated(control: &Control, name: &Name) {
    let free = |world: &World| {
        let snapshot = &world.snapshot;
        let ended = |spec: &ContainerSpec| {
            let placement = snapshot.container_plans.get(&spec.name).and_then(|plan| plan.placement.as_ref());
            placement.and_then(|placement| snapshot.report_of(placement)).is_some_and(|report| report.phase == Phase::Exited)
        };
        match snapshot.containers.get(name) {
            Some(spec) => !(spec.remove_on_exit && ended(spec)),
            None => !snapshot.container_plans.contains_key(name),
        }
    };
    let _ = timeout(PLANNED, control.world.listen().wait_for(free)).await;
}

/// Waits until the planner no longer holds a slot to volumes that were given up at this time.
pub async fn given_up(control: &Control, name: &Name, slot: u32, at: Timestamp) {
    let known = |world: &World| {
        let plan = world.snapshot.job_plans.get(name);
        plan.is_none_or(|plan| !plan.homes.iter().any(|home| home.slot == slot && home.since < at))
    };
    let _ = timeout(PLANNED, control.world.listen().wait_for(known)).await;
}

/// What a record comes to is stored nowhere: a spec that was written under its name would outlive the record.
fn unowned(snapshot: &Snapshot, write: &Write) -> Result<()> {
    let (Write::Put { key, .. } | Write::Delete { key }) = write;
    let name = key.strip_prefix(api::key::CONTAINERS).or(key.strip_prefix(api::key::JOBS));
    name.map_or(Ok(()), |name| crate::admit::references::unowned(snapshot, name))
}

/// Only the steps of a transfer change a container that is being moved or copied.
fn unlocked(snapshot: &Snapshot, writes: &[Write]) -> Result<()> {
    let keys = || writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key);
    if keys().any(|key| key.starts_with(api::key::TRANSFERS)) {
        return Ok(());
    }
    keys()
        .filter_map(|key| key.strip_prefix(api::key::CONTAINERS))
        .try_for_each(|name| crate::admit::transfer::unlocked(snapshot, name))
}

/// Decides on the world as it is, and commits; again from the start when somebody was quicker. The answer comes when the change is
/// durable and visible in the world.
pub async fn change(control: &Control, dry_run: bool, decide: impl Fn(&World) -> Result<Decision>) -> Result<Changed> {
    let _ = liveness::settled(control).await;
    for _ in 0..TRIES {
        // A guard covers only the keys that a change writes. Its checks read others: free subnets and ports, the users of a secret.
        let _turn = control.admitting.lock().await;
        let world = control.world.now();
        let decision = decide(&world)?;
        decision.writes.iter().try_for_each(|write| unowned(&world.snapshot, write))?;
        unlocked(&world.snapshot, &decision.writes)?;
        let summary = decision.summary;
        if dry_run || decision.unchanged {
            return Ok(Changed { revision: 0, unchanged: decision.unchanged, summary });
        }
        // Watchers are not told of a commit that changes nothing, so the wait for the world would last until the next one.
        if decision.writes.iter().all(|write| world.is_void(write)) {
            return Ok(Changed { revision: 0, unchanged: true, summary });
        }
        let mut commit = Commit { guards: decision.guards, writes: decision.writes };
        crate::keyring::fence(control, &world, &mut commit).await?;
        match control.store.commit(commit).await {
            Ok(revision) => {
                control.world.reaches(revision).await;
                control.look.wake();
                return Ok(Changed { revision, unchanged: false, summary });
            }
            Err(StoreError::Refused { .. }) => {
                let moved = control.world.reaches(world.snapshot.revision + 1);
                let _ = timeout(MIRROR_LAG, moved).await;
            }
            Err(error) => return Err(failed(error)),
        }
    }
    Err(Error::conflict("it kept changing while this was tried").hint("repeat the command"))
}
