//! Reconciles this server's shares and pools with its assignment. Each has its own task, so that one that hangs does not block
//! the others.

use crate::{
    engine::{context::AgentContext, state::State},
    volumes,
};
use base::{
    backoff::Backoff,
    supervise::{Scope, Signal},
};
use driver::shared_storage::SharedStorage;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use model::{
    InstanceId, Name,
    plan::Wanted,
    spec::Power,
    volume::shared_storage::{MountState, SourceReport},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How often a healthy share or pool is reconciled.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// The initial and maximum delay between attempts while a share or pool is unhealthy.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_millis(150), Duration::from_secs(1));

/// Runs one reconcile task for each share or pool that is assigned or already present. It is idle while there are none.
/// `changes` is signalled when the assigned shares or pools have changed.
pub async fn run(ctx: Arc<AgentContext>, driver: Arc<dyn SharedStorage>, changes: Arc<Signal>) -> Result<(), String> {
    let (mut wakes, mut running, mut tasks, own) =
        (changes.listen(), BTreeSet::new(), FuturesUnordered::new(), Arc::clone(&driver));
    let mut names = Scope::blocking(move || own.present()).await?;
    loop {
        let assignment = ctx.lock().assignment.clone();
        // Remove nothing before the first assignment, because it is not yet known which shares and pools are wanted.
        if let Some(assignment) = assignment {
            names.extend(assignment.shared.keys().cloned());
            for name in std::mem::take(&mut names) {
                if running.insert(name.clone()) {
                    tasks.push(run_source(Arc::clone(&ctx), Arc::clone(&driver), &changes, name));
                }
            }
        }
        tokio::select! {
            changed = wakes.changed() => changed.map_err(|error| error.to_string())?,
            Some(name) = tasks.next() => drop(running.remove(&name?)),
        }
    }
}

/// Reconciles one share or pool in a loop. Returns its name once it has been removed completely.
async fn run_source(
    ctx: Arc<AgentContext>,
    driver: Arc<dyn SharedStorage>,
    changes: &Signal,
    name: Name,
) -> Result<Name, String> {
    let (mut wakes, mut backoff) = (changes.listen(), Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1));
    loop {
        let (own, driver, source) = (Arc::clone(&ctx), Arc::clone(&driver), name.clone());
        let Some(report) = Scope::blocking(move || reconcile_source(&own, driver.as_ref(), &source)).await? else {
            return Ok(name);
        };
        let is_well = report.is_steady();
        let pause = if is_well { RECONCILE_INTERVAL } else { backoff.next_delay() };
        if tokio::time::timeout(pause, wakes.changed()).await.is_ok() || is_well {
            backoff.reset();
        }
    }
}

fn reconcile_source(ctx: &Arc<AgentContext>, driver: &dyn SharedStorage, name: &Name) -> Option<SourceReport> {
    let state = ctx.lock();
    state.assignment.iter().for_each(|assignment| driver.assign(&ctx.server, &assignment.shared));
    let in_use = !pods_using(&state, name).is_empty();
    drop(state);
    let report = driver.ensure(name, in_use).or_else(|| {
        let error = driver.remove(name).err()?;
        tracing::warn!(source = %name, %error, "cannot be removed yet");
        Some(SourceReport { mount: MountState::Failed(error.to_string()), ..SourceReport::default() })
    });
    let mut stale = pods_using(&ctx.lock(), name);
    stale.retain(|(_, pid)| driver.predates_mount(name, *pid));
    publish(ctx, name, report.clone(), &stale);
    report
}

/// Returns the running pods that mount a volume of this share or pool and are meant to keep running, each with its pid.
fn pods_using(state: &State, name: &Name) -> Vec<(InstanceId, u32)> {
    let is_inside = |volume: &str| state.volume(volume).is_some_and(|volume| volume.storage.source.as_ref() == Some(name));
    let uses = |id| {
        state.desired(id).is_some_and(|told| {
            told.pod.wanted == Wanted::Run && told.pod.power != Power::Off && told.template.volumes().any(is_inside)
        })
    };
    state.pods.iter().filter(|(id, _)| uses(**id)).filter_map(|(id, pod)| Some((*id, pod.status.as_ref()?.pid?))).collect()
}

fn publish(ctx: &Arc<AgentContext>, name: &Name, report: Option<SourceReport>, stale: &[(InstanceId, u32)]) {
    let present = volumes::names(&ctx.volumes);
    let mut state = ctx.lock();
    let (is_news, was_swept) = (state.gate.sources.get(name) != report.as_ref(), state.usage.volumes != present);
    match report {
        Some(report) => state.gate.sources.insert(name.clone(), report),
        None => state.gate.sources.remove(name),
    };
    for (id, pid) in stale {
        state.pods.entry(*id).and_modify(|pod| pod.stale_mount_pid = Some(*pid));
    }
    drop(state);
    if was_swept {
        volumes::report(ctx);
    }
    if is_news || !stale.is_empty() {
        ctx.wake_all_workers();
        ctx.dirty.wake();
    }
}
