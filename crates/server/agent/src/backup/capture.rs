//! Captures a consistent copy of data for a backup. Most data is copied while the pods that write it keep running. They are
//! frozen only to copy what has changed meanwhile.

use super::{Session, attach_volume, blocking, hooks, own_files};
use crate::{engine::context::AgentContext, pod::hold::Hold, volumes::mirrors};
use model::{
    Error, InstanceId, Result,
    backup::{
        contents,
        session::{Capture, Task},
    },
    volume::anonymous::Slot,
};
use std::{collections::BTreeMap, sync::Arc};

pub(super) async fn run(session: &mut Session<'_>, capture: Capture) -> Result<()> {
    let (ctx, mut trees) = (session.ctx, BTreeMap::new());
    for name in &capture.volumes {
        trees.insert(contents::volume(name), attach_volume(ctx, name.clone(), capture.storage.get(name).cloned()).await?);
        // The change times of a shared volume are not reliable, so a mirror would not save reading it.
        if capture.storage.get(name).is_none_or(|storage| !storage.driver.capabilities().shared) {
            session.move_mirror(name.clone(), mirrors::lend).await?;
            session.mirrored.push(name.clone());
        }
    }
    for writer in capture.writers.iter().filter(|writer| writer.files) {
        trees.extend(own_files(ctx, writer.id, &writer.name)?);
    }
    let has_converged = session.run_task(Task::Copy(trees)).await?.as_bool().unwrap_or(false);
    let captured = capture_frozen(session, &capture, has_converged).await;
    captured.and(hooks::run_after(ctx, session.directory).await)
}

async fn capture_frozen(session: &mut Session<'_>, capture: &Capture, has_converged: bool) -> Result<()> {
    let (ctx, limit) = (session.ctx, capture.limit);
    // Instances may have been added or removed since the manager listed those that write to the volumes.
    let mut ids: Vec<_> = capture.volumes.iter().flat_map(|name| writers(ctx, name)).collect();
    ids.extend(capture.writers.iter().filter(|writer| writer.files).map(|writer| writer.id));
    ids.extend(anonymous_writers(ctx, capture));
    ids.sort();
    ids.dedup();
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
