//! Applies a template's groups and lifecycle rules to a pod, and runs its pre-stop hooks. Post-start hooks run as checks.

use crate::{
    engine::context::AgentContext,
    health::probe::{self, Target},
    network::dns_config,
    pod::desired::Desired,
};
use base::supervise::Scope;
use driver::{
    DriverError,
    runtime::{Lifecycle, PodRun},
};
use futures_util::future::join_all;
use model::{
    InstanceId, Name, Span,
    collections::CollectMap as _,
    spec::{ContainerHook, ContainerTemplate, PodTemplate, Restart},
};
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// The time that a program gets to handle its stop signal when hooks have used up the grace period, as in Kubernetes.
const MIN_GRACE: Span = Span::seconds(2);

/// Sets the groups and lifecycle rules of a pod's containers.
pub fn configure(run: &mut PodRun, told: Desired<'_>) -> Result<(), DriverError> {
    for (container, template) in run.containers.iter_mut().zip(&told.template.containers) {
        if !template.slot_mounts.is_empty() && (!told.is_job() || told.pod.run_of.is_some()) {
            return Err(DriverError::fatal("only a job's instance has a slot: use mounts instead of slot_mounts"));
        }
        container.lifecycle = Lifecycle {
            sidecar: template.sidecar,
            wait_for_all: told.template.wait_for_all,
            non_root: template.non_root,
            temporary_volumes: template.temporary_volumes,
            temporary_root: template.temporary_root,
            stop_grace: Some(told.standing_grace()),
            restart: told.template.independent_containers.then(|| own_policy(told, template)),
            termination_log: template.termination_log.clone(),
            pid_namespace: None,
        };
        if let Some(group) = template.group {
            container.user = format!("{}:{group}", container.user.split(':').next().unwrap_or_default());
        }
        container.rights.groups.extend(told.template.volume_group.map(|group| group.to_string()));
    }
    Ok(())
}

/// Returns the restart policy of an independent container. The planner retries a task, and does so with a new instance.
fn own_policy(told: Desired<'_>, container: &ContainerTemplate) -> Restart {
    match told.restart() {
        _ if container.sidecar => Restart::Always,
        _ if told.pod.once => Restart::No,
        _ if told.template.has_separate_services() && !told.template.ends_early(container) => container.restart,
        Restart::Always if told.template.ends_early(container) => Restart::OnFailure,
        policy => policy,
    }
}

/// Returns a template's pre-stop hooks, by container.
pub fn pre_stop_hooks(template: &PodTemplate) -> BTreeMap<Name, ContainerHook> {
    template.containers.iter().filter_map(|one| Some((one.name.clone(), one.hooks.pre_stop.clone()?))).collect_map()
}

/// Runs the pre-stop hooks of a pod's running containers in parallel, or that of `only` one. Returns what is left of the grace
/// period.
pub async fn before_stop(ctx: &Arc<AgentContext>, id: InstanceId, only: Option<&Name>, grace: Span) -> Span {
    let Some(hooks) = due_hooks(ctx, id, only).filter(|hooks| !hooks.is_empty() && grace.0 > 0) else { return grace };
    let began = base::env::timer();
    let Some(address) = address(ctx, id).await else { return grace };
    let mut runs = Vec::new();
    for (container, hook) in hooks {
        runs.push(run_hook(
            ctx,
            id,
            Target { address, container, check: hook.to_check(), is_patient: false, is_urgent: false },
            hook,
        ));
    }
    if tokio::time::timeout(grace.duration(), join_all(runs)).await.is_err() {
        tracing::warn!(%id, "a pre-stop hook did not end within the grace period");
    }
    let used = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    Span(grace.0.saturating_sub(used)).max(MIN_GRACE.min(grace))
}

async fn run_hook(ctx: &Arc<AgentContext>, id: InstanceId, target: Target, hook: ContainerHook) {
    tokio::time::sleep(target.check.initial_delay.duration()).await;
    if let Err(why) = probe::run_hook(ctx, id, &target, hook.commands()).await {
        tracing::warn!(%id, container = %target.container, why, "a pre-stop hook failed");
    }
}

fn due_hooks(ctx: &AgentContext, id: InstanceId, only: Option<&Name>) -> Option<BTreeMap<Name, ContainerHook>> {
    let state = ctx.lock();
    let pod = state.pods.get(&id)?;
    let (status, mut hooks) = (pod.status.as_ref()?, pod.record.pre_stop.clone());
    hooks.retain(|name, _| only.is_none_or(|only| only == name) && status.has_started(name) && !status.has_ended(name));
    Some(hooks)
}

/// Returns the pod's address. The runtime still knows that of a pod that has left the assignment.
async fn address(ctx: &AgentContext, id: InstanceId) -> Option<Ipv4Addr> {
    if let Some(address) = assigned_address(ctx, id) {
        return Some(address);
    }
    let runtime = ctx.runtime_of(id)?;
    Scope::blocking(move || runtime.last_run(id).map(|run| run.address)).await.ok()?
}

fn assigned_address(ctx: &AgentContext, id: InstanceId) -> Option<Ipv4Addr> {
    let state = ctx.lock();
    let (told, assignment) = state.desired(id).zip(state.assignment.as_ref())?;
    Some(dns_config::address(told.template, told.pod.address, &assignment.network))
}
