//! Keeps the shares and pools of this server as assigned, each by a task of its own, so that one that hangs holds up no other.

use crate::{inner::Inner, state::State, volumes};
use api::{
    InstanceId, Name,
    plan::Wanted,
    shared::{MountState, SourceReport},
    spec::Power,
};
use base::{backoff::Backoff, supervise::Scope};
use driver::shared::SharedStorage;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Time between two looks at a source that is well.
const PERIOD: Duration = Duration::from_secs(5);
/// First and longest pause while it is not.
const RETRY: (Duration, Duration) = (Duration::from_millis(150), Duration::from_secs(1));

/// Sleeps while the cluster has no share and no pool.
pub async fn run(inner: Arc<Inner>, driver: Arc<dyn SharedStorage>) -> Result<(), String> {
    let (mut wakes, mut kept, mut tasks, own) =
        (inner.shared.listen(), BTreeSet::new(), FuturesUnordered::new(), Arc::clone(&driver));
    let mut names = Scope::blocking(move || own.present()).await?;
    loop {
        let told = inner.lock().told.clone();
        // Before the first assignment nothing is known to be unwanted.
        if let Some(told) = told {
            names.extend(told.shared.keys().cloned());
            for name in std::mem::take(&mut names) {
                if kept.insert(name.clone()) {
                    tasks.push(keep(Arc::clone(&inner), Arc::clone(&driver), name));
                }
            }
        }
        tokio::select! {
            changed = wakes.changed() => changed.map_err(|error| error.to_string())?,
            Some(name) = tasks.next() => drop(kept.remove(&name?)),
        }
    }
}

/// Returns the source's name when nothing is left of it.
async fn keep(inner: Arc<Inner>, driver: Arc<dyn SharedStorage>, name: Name) -> Result<Name, String> {
    let (mut wakes, mut backoff) = (inner.shared.listen(), Backoff::new(RETRY.0, RETRY.1));
    loop {
        let (own, driver, source) = (Arc::clone(&inner), Arc::clone(&driver), name.clone());
        let Some(report) = Scope::blocking(move || look(&own, driver.as_ref(), &source)).await? else { return Ok(name) };
        let is_well = !matches!(report.mount, MountState::Failed(_))
            && report.parts.iter().all(|part| part.fault.is_none() && part.orphaned.is_none() && part.pending == 0);
        let pause = if is_well { PERIOD } else { backoff.pause() };
        if tokio::time::timeout(pause, wakes.changed()).await.is_ok() || is_well {
            backoff.reset();
        }
    }
}

fn look(inner: &Arc<Inner>, driver: &dyn SharedStorage, name: &Name) -> Option<SourceReport> {
    let state = inner.lock();
    state.told.iter().for_each(|told| driver.assign(&inner.server, &told.shared));
    let in_use = !users(&state, name).is_empty();
    drop(state);
    let report = driver.ensure(name, in_use).or_else(|| {
        let error = driver.remove(name).err()?;
        tracing::warn!(source = %name, %error, "cannot be removed yet");
        Some(SourceReport { mount: MountState::Failed(error.to_string()), ..SourceReport::default() })
    });
    let mut stale = users(&inner.lock(), name);
    stale.retain(|(_, pid)| driver.predates_mount(name, *pid));
    publish(inner, name, report.clone(), &stale);
    report
}

/// The pods that run with a volume of this source and are to go on, each with its process.
fn users(state: &State, name: &Name) -> Vec<(InstanceId, u32)> {
    let is_inside = |volume: &str| state.volume(volume).is_some_and(|volume| volume.storage.source.as_ref() == Some(name));
    let uses = |id| {
        state.told(id).is_some_and(|told| {
            told.pod.wanted == Wanted::Run && told.pod.power != Power::Off && told.template.volumes().any(is_inside)
        })
    };
    state.pods.iter().filter(|(id, _)| uses(**id)).filter_map(|(id, pod)| Some((*id, pod.seen.as_ref()?.pid?))).collect()
}

fn publish(inner: &Arc<Inner>, name: &Name, report: Option<SourceReport>, stale: &[(InstanceId, u32)]) {
    let present = volumes::names(&inner.volumes);
    let mut state = inner.lock();
    let (is_news, was_swept) = (state.gate.sources.get(name) != report.as_ref(), state.usage.volumes != present);
    match report {
        Some(report) => state.gate.sources.insert(name.clone(), report),
        None => state.gate.sources.remove(name),
    };
    for (id, pid) in stale {
        state.pods.entry(*id).and_modify(|pod| pod.stale = Some(*pid));
    }
    drop(state);
    if was_swept {
        volumes::report(inner);
    }
    if is_news || !stale.is_empty() {
        inner.kick_all();
        inner.dirty.wake();
    }
}
