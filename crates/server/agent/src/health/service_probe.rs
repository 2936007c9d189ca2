//! Runs the health checks of the services that pods register for discovery. Each check has its own task, which lasts while the
//! check is assigned and its pod is running.

use crate::{
    engine::{context::AgentContext, state::State},
    health::{
        probe::{self, Target},
        service_status::ServiceCheckKey,
    },
    network::dns_config,
};
use model::{collections::CollectMap as _, primitives::name::Name, spec::HealthCheck};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Starts and stops service checks as the pods and the assignment change, until shutdown.
pub async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    let mut changes = ctx.dirty.listen();
    loop {
        let begun = {
            let mut state = ctx.lock();
            let wanted = desired_checks(&state);
            state.service_checks.set_desired(wanted)
        };
        for key in begun {
            ctx.scope.critical_job("check of a service", run_check(Arc::clone(&ctx), key));
        }
        changes.changed().await.map_err(|error| error.to_string())?;
    }
}

/// Returns the service checks of all running pods, each with the container in which command checks run.
fn desired_checks(state: &State) -> BTreeMap<ServiceCheckKey, (Name, HealthCheck)> {
    let Some(assignment) = &state.assignment else { return BTreeMap::new() };
    let checked = state.with_service_checks.iter().filter_map(|id| assignment.pods.get_key_value(id));
    let running = checked.filter_map(|(id, told)| Some((*id, told, state.pods.get(id).filter(|pod| pod.is_up())?.run)));
    let all = running.filter_map(|(id, pod, run)| {
        let container = &state.desired(id)?.template.containers.first()?.name;
        let key = move |name: &Name| ServiceCheckKey { id, run, name: name.clone() };
        Some(pod.checks.iter().map(move |(name, check)| (key(name), (container.clone(), check.clone()))))
    });
    all.flatten().collect_map()
}

async fn run_check(ctx: Arc<AgentContext>, key: ServiceCheckKey) {
    while let Some((target, _)) = next_attempt(&ctx, &key) {
        let result = probe::attempt(&ctx, key.id, &target).await;
        let news = {
            let mut state = ctx.lock();
            let age = pod_age(&state, &key);
            state.service_checks.record(&key, result, age)
        };
        if news {
            ctx.dirty.wake();
        }
        let Some((_, pause)) = next_attempt(&ctx, &key) else { break };
        tokio::time::sleep(pause).await;
    }
}

fn pod_age(state: &State, key: &ServiceCheckKey) -> Duration {
    state.pods.get(&key.id).map_or(Duration::ZERO, |pod| pod.age(base::env::timer()))
}

/// Returns the next probe's target and the delay that follows it, or `None` once the check has been removed.
fn next_attempt(ctx: &AgentContext, key: &ServiceCheckKey) -> Option<(Target, Duration)> {
    let state = ctx.lock();
    let tracker = state.service_checks.get(key)?;
    let (told, network) = (state.desired(key.id)?, &state.assignment.as_ref()?.network);
    let address = dns_config::address(told.template, told.pod.address, network);
    let target = Target {
        address,
        container: tracker.container.clone(),
        check: tracker.check.clone(),
        is_patient: false,
        is_urgent: false,
    };
    Some((target, tracker.next_delay(pod_age(&state, key))))
}
