//! Captures a consistent copy of data for a backup. Most data is copied while the pods that write it keep running. They are
//! frozen only to copy what has changed meanwhile.

use super::{Session, attach_volume, blocking, hooks, on_path, own_files};
use crate::{engine::context::AgentContext, pod::hold::Hold, volumes::mirrors};
use model::{
    Error, InstanceId, Result,
    backup::{
        contents,
        session::{Capture, CaptureFailures, Skipped, Task},
    },
    volume::anonymous::Slot,
};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

/// How often a copy checks that the shares and pools which it reads are available.
const OUTAGE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How many of those checks must fail in a row before the copy is abandoned. A restart of a share's server takes less time.
const OUTAGE_POLLS: u32 = 24;

/// The directories of each item, by their paths in the snapshot.
type Sources = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// Copies all that it can, and returns what has failed. Nothing of a skipped item stays in the scratch directory.
pub(super) async fn run(session: &mut Session<'_>, capture: Capture) -> Result<CaptureFailures> {
    let (sources, mut skipped) = locate(session, &capture).await;
    let items: Vec<String> = sources.keys().cloned().collect();
    if let Err(error) = copy(session, capture, sources, &mut skipped).await {
        // A failed before hook or freeze concerns all data that is captured at the same moment.
        for item in items {
            skipped.entry(item).or_insert_with(|| error.clone());
        }
    }
    let after_hooks = Vec::from_iter(hooks::run_after(session.ctx, session.directory).await.err());
    if let Some(first) = skipped.values().next().cloned() {
        let discard = Task::Discard(skipped.keys().cloned().collect());
        session.run_task(discard).await.map_err(|error| first.detail(error.message))?;
    }
    Ok(CaptureFailures { skipped, after_hooks })
}

/// Finds the directories to copy. Also returns the items that are unavailable.
async fn locate(session: &mut Session<'_>, capture: &Capture) -> (Sources, Skipped) {
    let mut found = Vec::new();
    for name in &capture.volumes {
        let path = locate_volume(session, capture, name).await;
        found.push((contents::volume(name), path.map(|path| BTreeMap::from([(contents::volume(name), path)]))));
    }
    for writer in capture.writers.iter().filter(|writer| writer.files) {
        found.push((contents::container(&writer.name), own_files(session.ctx, writer.id, &writer.name)));
    }
    let (mut sources, mut skipped) = (Sources::new(), Skipped::new());
    for (item, trees) in found {
        match trees {
            Ok(trees) => sources.extend([(item, trees)]),
            Err(error) => skipped.extend([(item, error)]),
        }
    }
    (sources, skipped)
}

async fn locate_volume(session: &mut Session<'_>, capture: &Capture, name: &str) -> Result<PathBuf> {
    let storage = capture.storage.get(name);
    let path = attach_volume(session.ctx, name.to_owned(), storage.cloned()).await?;
    // The change times of a shared volume are not reliable, so a mirror would not save reading it.
    if storage.is_none_or(|storage| !storage.driver.capabilities().shared) {
        if !on_path(&path, |path| path.try_exists()).await.unwrap_or(true) {
            return Err(Error::not_found(format!("volume {name} has vanished")));
        }
        session.move_mirror(name.to_owned(), mirrors::lend).await?;
        session.mirrored.push(name.to_owned());
    }
    Ok(path)
}

async fn copy(session: &mut Session<'_>, capture: Capture, mut sources: Sources, skipped: &mut Skipped) -> Result<()> {
    let mut copied = copy_live(session, &capture, &sources).await;
    if copied.is_err() && sources.len() > 1 {
        // Find the items that fail by themselves. What the others have copied so far is not copied again.
        session.run_task(Task::Discard(Vec::new())).await?;
        for (item, trees) in sources.clone() {
            if let Err(error) = copy_live(session, &capture, &Sources::from([(item.clone(), trees)])).await {
                sources.remove(&item);
                skipped.insert(item.clone(), error);
                session.run_task(Task::Discard(vec![item])).await?;
            }
        }
        copied = copy_live(session, &capture, &sources).await;
    }
    let (has_converged, ctx) = (copied?, session.ctx);
    capture_frozen(session, &without(ctx, capture, skipped), has_converged).await
}

/// Copies data while its writers run, and returns whether the copy has converged. A share or pool that goes down makes the worker
/// hang, so the copy is then abandoned.
async fn copy_live(session: &mut Session<'_>, capture: &Capture, sources: &Sources) -> Result<bool> {
    let (ctx, trees) = (session.ctx, sources.values().flat_map(BTreeMap::clone).collect());
    tokio::select! {
        biased;
        copied = session.run_task(Task::Copy(trees)) => Ok(copied?.as_bool().unwrap_or(false)),
        error = lasting_outage(ctx, capture, sources) => Err(error),
    }
}

/// Returns only when one of the shared volumes among `sources` has been unavailable for [`OUTAGE_POLLS`] checks.
async fn lasting_outage(ctx: &AgentContext, capture: &Capture, sources: &Sources) -> Error {
    let mut failures = 0;
    loop {
        tokio::time::sleep(OUTAGE_POLL_INTERVAL).await;
        match outage(ctx, capture, sources) {
            Some(error) if failures == OUTAGE_POLLS => return error,
            Some(_) => failures += 1,
            None => failures = 0,
        }
    }
}

fn outage(ctx: &AgentContext, capture: &Capture, sources: &Sources) -> Option<Error> {
    let state = ctx.lock();
    capture.storage.iter().filter(|(name, _)| sources.contains_key(&contents::volume(name))).find_map(|(name, storage)| {
        let why = state.gate.unavailable_reason(storage.source.as_ref()?)?;
        Some(Error::not_placed(format!("volume {name} {why}")))
    })
}

/// Returns a capture without the skipped items, and without the instances that write only to those. Such an instance may hang on
/// a share or pool, so that its hooks and its freeze would fail.
fn without(ctx: &AgentContext, mut capture: Capture, skipped: &Skipped) -> Capture {
    if !skipped.is_empty() {
        capture.volumes.retain(|name| !skipped.contains_key(&contents::volume(name)));
        capture.writers.iter_mut().for_each(|writer| writer.files &= !skipped.contains_key(&contents::container(&writer.name)));
        let ids = instances_to_freeze(ctx, &capture);
        capture.writers.retain(|writer| ids.contains(&writer.id));
    }
    capture
}

fn instances_to_freeze(ctx: &AgentContext, capture: &Capture) -> Vec<InstanceId> {
    // Instances may have been added or removed since the manager listed those that write to the volumes.
    let mut ids: Vec<_> = capture.volumes.iter().flat_map(|name| writers(ctx, name)).collect();
    ids.extend(capture.writers.iter().filter(|writer| writer.files).map(|writer| writer.id));
    ids.extend(anonymous_writers(ctx, capture));
    ids.sort();
    ids.dedup();
    ids
}

async fn capture_frozen(session: &mut Session<'_>, capture: &Capture, has_converged: bool) -> Result<()> {
    let (ctx, limit) = (session.ctx, capture.limit);
    let ids = instances_to_freeze(ctx, capture);
    if !ids.is_empty() && !has_converged {
        session.run_task(Task::CatchUp).await?;
    }
    hooks::run_before(ctx, session.directory, capture).await?;
    let freeze = move |ctx: &Arc<AgentContext>| {
        let mut holds = ids.iter().map(|id| Hold::acquire(ctx, *id)).collect::<Result<Vec<_>>>()?;
        holds.iter_mut().try_for_each(Hold::freeze).map(|()| holds)
    };
    let frozen = blocking(ctx, freeze).await?;
    let copied = tokio::time::timeout(limit.duration(), session.run_task(Task::CatchUp)).await;
    base::supervise::Scope::blocking(move || drop(frozen)).await.map_err(Error::failed)?;
    copied.map_err(|_| Error::failed(format!("the last changes were not copied within {limit}: raise --hook-timeout")))?.map(drop)
}

/// Returns the job instances whose anonymous volumes are part of this backup. They need a separate search, because templates do
/// not name anonymous volumes.
fn anonymous_writers(ctx: &AgentContext, capture: &Capture) -> Vec<InstanceId> {
    let (state, slots): (_, Vec<_>) =
        (ctx.lock(), capture.volumes.iter().filter_map(|name| Slot::from_volume_name(name)).collect());
    let owners =
        capture.writers.iter().filter(|writer| Slot::from_instance_name(&writer.name).is_some_and(|slot| slots.contains(&slot)));
    owners.map(|writer| writer.id).filter(|id| state.desired(*id).is_some() && state.pods.contains_key(id)).collect()
}

/// Returns the instances that mount a volume for writing.
fn writers(ctx: &AgentContext, volume: &str) -> Vec<InstanceId> {
    let state = ctx.lock();
    let mounts = |id| state.desired(id).into_iter().flat_map(|told| &told.template.containers).flat_map(|member| &member.mounts);
    state.pods.keys().copied().filter(|id| mounts(*id).any(|mount| mount.source == volume && !mount.read_only)).collect()
}
