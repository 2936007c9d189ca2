//! Measures how late the agent's timers are and which pods their CPU limits hold back, and reports what is overloaded.

use super::evidence::Shortage;
use crate::{
    engine::{context::AgentContext, state::State},
    pod::desired,
};
use base::{
    env::{next_tick, timer},
    supervise::Scope,
};
use driver::counters::Reading;
use model::{
    Cpu, InstanceId, Name,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    report::Health,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep_until;

/// The period of the timer whose lateness is measured.
const TICK: Duration = Duration::from_secs(1);
/// A timer that is later than this is evidence that the server is overloaded.
const VERY_LATE: Duration = Duration::from_millis(500);
/// The time between two readings of the containers that have a CPU limit.
const QUOTA_PERIOD: Duration = Duration::from_secs(5);

/// Starts the measurements, which run until shutdown.
pub fn start(ctx: &Arc<AgentContext>) {
    ctx.scope.component("lateness", watch_timers(Arc::clone(ctx)));
    ctx.scope.component("quotas", watch_quotas(Arc::clone(ctx)));
}

/// Records that work of the agent was very late. `suspect` is the shortage if the kernel names none.
pub fn record_late(ctx: &AgentContext, suspect: Shortage) {
    let waits = ctx.drivers.inspect.waits(None);
    ctx.lock().overload.record_late(timer(), waits, suspect);
}

async fn watch_timers(ctx: Arc<AgentContext>) -> Result<(), String> {
    loop {
        let due = next_tick(TICK);
        sleep_until(due).await;
        let late = due.elapsed();
        if late >= VERY_LATE {
            record_late(&ctx, Shortage::Stalls);
        }
        let mut state = ctx.lock();
        state.overload.record_delay(late);
        let problems = problems(&mut state, &ctx.server);
        if problems != state.overload.problems {
            state.overload.problems = problems;
            ctx.dirty.wake();
        }
    }
}

async fn watch_quotas(ctx: Arc<AgentContext>) -> Result<(), String> {
    let mut before: BTreeMap<(InstanceId, Name), Reading> = BTreeMap::new();
    loop {
        sleep_until(next_tick(QUOTA_PERIOD)).await;
        let (limited, inspect) = (limited_containers(&ctx.lock()), Arc::clone(&ctx.drivers.inspect));
        let earlier = std::mem::take(&mut before);
        if limited.is_empty() {
            continue;
        }
        let read = move |(id, name, limit): (InstanceId, Name, Cpu)| Some((inspect.reading(id, &name).ok()?, (id, name), limit));
        for (reading, key, limit) in Scope::blocking(move || Vec::from_iter(limited.into_iter().filter_map(read))).await? {
            if let Some(shortage) = earlier.get(&key).and_then(|earlier| Shortage::of_quota(earlier, &reading, limit)) {
                ctx.lock().overload.record_pod(timer(), key.0, shortage);
            }
            before.insert(key, reading);
        }
    }
}

/// Returns the containers that have a CPU limit and a check, in the pods that have finished their start. A container without a
/// check may be meant to compute as fast as its limit allows.
fn limited_containers(state: &State) -> Vec<(InstanceId, Name, Cpu)> {
    let mut all = Vec::new();
    for (id, pod) in
        state.pods.iter().filter(|(_, pod)| !pod.checks.is_empty() && pod.is_up() && pod.health() != Health::Starting)
    {
        let containers = state.desired(*id).into_iter().flat_map(|told| &told.template.containers);
        let checked = containers.filter(|container| pod.checks.iter().any(|check| check.container == container.name));
        all.extend(checked.filter_map(|container| Some((*id, container.name.clone(), container.limits.cpu?))));
    }
    all
}

/// Returns the server's problem, and one for each overloaded job or container.
fn problems(state: &mut State, server: &Name) -> Vec<Problem> {
    let ((own, pods), mut workloads) = (state.overload.shortages(timer()), BTreeMap::new());
    for (id, shortage) in pods {
        let Some(display) = state.pods.get(&id).filter(|pod| pod.is_up()).map(|pod| &pod.record.display) else { continue };
        let kind = if desired::is_job(display) { ObjectKind::Job } else { ObjectKind::Container };
        workloads.entry(ObjectRef::new(kind, desired::workload(display))).or_insert(shortage);
    }
    let of_workload = |(object, shortage): (ObjectRef, Shortage)| {
        let problem = Problem::new(ProblemCode::Overloaded).with_fact("workload", &object.name).with_fact("server", server);
        let problem = if let Shortage::CpuLimit(limit) = shortage { problem.with_fact("cpu_limit", limit) } else { problem };
        problem.with_fact("shortage", shortage).with_remedy(format!("roost stats {}", object.name)).with_object(object)
    };
    let own = own.map(|shortage| Problem::new(ProblemCode::ServerOverloaded).with_fact("shortage", shortage));
    own.into_iter().chain(workloads.into_iter().map(of_workload)).collect()
}
