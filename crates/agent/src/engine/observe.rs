//! Observes the actual state of pods: at start-up, whenever a runtime reports a change, and periodically.

use crate::{
    engine::{context::AgentContext, ledger::PodRecord, runtime_events::ChangedReceiver, section::Section, state::State},
    health::{self, probe},
    pod::{Pod, containers::down_container, desired::Desired},
};
use base::{backoff::Backoff, supervise::Scope};
use driver::runtime::{PodState, PodStatus};
use model::{
    primitives::{
        name::{InstanceId, Name},
        quantity::Timestamp,
    },
    spec::ContainerKind,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// The longest interval between observations. It is only a safety net for lost change notifications.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest interval between observations, so that many exits at once cause only a few observations.
const MIN_INTERVAL: Duration = Duration::from_millis(5);

type Observed = BTreeMap<InstanceId, (ContainerKind, PodStatus)>;

/// Lets each section recover and reads the status of all pods from the runtimes, retrying until that succeeds. Otherwise the
/// agent would treat running pods as missing.
pub async fn observe_at_startup(ctx: &Arc<AgentContext>, sections: &[Box<dyn Section>]) -> Result<(), String> {
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
    loop {
        match observe_all(ctx, sections).await {
            Ok(()) => return Ok(()),
            Err(why) => tracing::error!(why, "cannot list this server's pods yet"),
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

async fn observe_all(ctx: &Arc<AgentContext>, sections: &[Box<dyn Section>]) -> Result<(), String> {
    for section in sections {
        section.recover(ctx).await?;
    }
    let network = Arc::clone(&ctx.drivers.network);
    let links = Scope::blocking(move || network.observe_pods()).await?.map_err(|e| format!("network: {e}"))?;
    let observed = observe(ctx).await?;
    let mut state = ctx.lock();
    for id in links {
        state.pods.entry(id).or_insert_with(|| Pod::new(PodRecord::new(id.to_string(), ContainerKind::App))).linked = true;
    }
    drop(state);
    apply(ctx, observed, None);
    Ok(())
}

async fn observe(ctx: &Arc<AgentContext>) -> Result<Observed, String> {
    let mut observed = Observed::new();
    for (kind, runtime) in ctx.runtimes.clone() {
        let pods = Scope::blocking(move || runtime.observe()).await?.map_err(|e| format!("{kind:?} containers: {e}"))?;
        observed.extend(pods.into_iter().map(|status| (status.id, (kind, status))));
    }
    Ok(observed)
}

/// Observes the pods after each change notification, and periodically, until shutdown.
pub async fn run(ctx: Arc<AgentContext>, changed: ChangedReceiver) -> Result<(), String> {
    let mut wakes = changed.listen();
    let mut again = !changed.take_changed().is_empty();
    loop {
        if !again {
            tokio::select! {
                woken = wakes.changed() => woken.map_err(|_| "the channel for pod change notifications is closed".to_owned())?,
                () = tokio::time::sleep(RESYNC_INTERVAL) => {}
            }
        }
        changed.take_changed();
        let epochs = ctx.lock().epochs();
        again = match observe(&ctx).await {
            Ok(observed) => {
                ctx.set_problem("observe", None);
                capture_exit_logs(&ctx, &observed).await;
                apply(&ctx, observed, Some(&epochs))
            }
            Err(why) => {
                ctx.set_problem("observe", Some(why));
                true
            }
        };
        tokio::time::sleep(if again { MIN_INTERVAL * 4 } else { MIN_INTERVAL }).await;
    }
}

/// Records the last log lines of pods and containers that have just exited with an error, before the exit is reported.
async fn capture_exit_logs(ctx: &Arc<AgentContext>, observed: &Observed) {
    let ended: Vec<(InstanceId, Name, bool)> = {
        let state = ctx.lock();
        let is_news = |id: &InstanceId, status: &PodStatus| {
            let differs = |pod: &Pod| !pod.record.interrupted && pod.status.as_ref() != Some(status);
            (status.state == PodState::Stopped || down_container(status).is_some()) && state.pods.get(id).is_some_and(differs)
        };
        let news = observed.iter().filter(|(id, (_, status))| is_news(id, status));
        let first = |id: InstanceId| Some(state.desired(id)?.template.containers.first()?.name.clone());
        let exit = |id: InstanceId, status: &PodStatus| match down_container(status) {
            Some((container, code)) => Some((id, container.clone(), code != 0)),
            None => Some((id, first(id)?, status.exit_code.is_some_and(|code| code != 0))),
        };
        news.filter_map(|(id, (_, status))| exit(*id, status)).collect()
    };
    if ended.is_empty() {
        return;
    }
    let reading = Arc::clone(ctx);
    let read = move |(id, container, badly): (InstanceId, Name, bool)| {
        (id, if badly { reading.last_lines(id, &container) } else { Vec::new() })
    };
    let captured = Scope::blocking(move || ended.into_iter().map(read).collect::<Vec<_>>()).await.unwrap_or_default();
    let mut state = ctx.lock();
    for (id, lines) in captured {
        if let Some(pod) = state.pods.get_mut(&id) {
            pod.exit_lines = lines;
        }
    }
}

/// Updates the agent's state with the pod statuses that the runtimes reported. A pod is skipped if its worker has changed it
/// meanwhile. Returns true if any pod was skipped.
fn apply(ctx: &Arc<AgentContext>, mut observed: Observed, epochs: Option<&BTreeMap<InstanceId, u64>>) -> bool {
    let now = base::env::timer();
    let mut state = ctx.lock();
    for (id, (kind, _)) in &observed {
        if state.pods.get(id).is_none_or(|pod| pod.record.kind != *kind) {
            state.pods.entry(*id).or_insert_with(|| Pod::new(PodRecord::new(id.to_string(), *kind))).record.kind = *kind;
        }
    }
    // A pod that was assigned during the observation began with epoch 0, and may have been started since.
    let stale =
        |id: &InstanceId, pod: &Pod| pod.acting || epochs.is_some_and(|epochs| epochs.get(id).copied().unwrap_or(0) != pod.epoch);
    let ids: Vec<InstanceId> = state.pods.iter().filter(|(id, pod)| !stale(id, pod)).map(|(id, _)| *id).collect();
    let skipped = ids.len() < state.pods.len();
    let mut touched = BTreeMap::new();
    for id in ids {
        let status = observed.remove(&id).map(|(_, status)| status);
        if let Some(begun) = update(&mut state, id, status, now) {
            touched.insert(id, begun);
        }
    }
    state.track_assigned_pods(|id| touched.contains_key(&id));
    drop(state);
    for (id, (run, checks)) in touched {
        probe::start(ctx, id, run, checks);
        probe::start_renewed(ctx, id);
        ctx.dirty.wake();
        if epochs.is_some() {
            ctx.wake_worker(id);
        }
    }
    skipped
}

/// Applies one pod's observed status. If the status changed, returns the pod's run number (a count of its starts) and the number
/// of health checks to start.
fn update(state: &mut State, id: InstanceId, status: Option<PodStatus>, now: Instant) -> Option<(u64, usize)> {
    let status = state.pods.get(&id)?.record.mask_exit(status);
    state.pods.get(&id).filter(|pod| pod.status != status)?;
    let checks = state.desired(id).map(|told| new_trackers(&told, state, id)).unwrap_or_default();
    let pod = state.pods.get_mut(&id)?;
    let was = pod.is_up();
    let started = status.as_ref().and_then(|status| status.started);
    pod.update_status(status, now);
    if !pod.is_up() || was {
        return Some((pod.run, 0));
    }
    pod.adopt();
    let count = checks.len();
    let age = started.map_or(Duration::ZERO, |started| Timestamp(base::env::now_millis()).since(started).duration());
    pod.start_run(checks, now, age);
    Some((pod.run, count))
}

fn new_trackers(told: &Desired<'_>, state: &State, id: InstanceId) -> Vec<health::Tracker> {
    let healthy = state.pods.get(&id).is_some_and(|pod| pod.was_healthy_before_adoption());
    health::trackers(told.template, healthy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_bed::{POD_ID, TestBed};
    use model::report::Phase;

    #[tokio::test(start_paused = true)]
    async fn a_pod_that_was_assigned_and_started_during_an_observation_stays_up() {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        let ctx = &agent.engine.0;
        let epochs = ctx.lock().epochs();
        let observed = observe(ctx).await.unwrap();
        agent.assign(1, |_| ()).await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        assert!(apply(ctx, observed, Some(&epochs)), "the pod is skipped");
        assert!(ctx.lock().pods[&POD_ID].is_up());
    }
}
