//! Stops all pods in order when the server shuts down. The pods' workers do the stopping, and this module tells them when.

use crate::{
    engine::{context::AgentContext, state::State},
    pod::{Pod, shutdown::Shutdown},
};
use model::collections::CollectMap as _;
use std::{sync::Arc, time::Duration};

/// How often the shutdown looks for pods whose turn has come.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Begins the shutdown unless it has begun, and returns the number of pods that have yet to stop or to be replaced by a
/// database's replica. From then on, this agent starts no pod.
pub fn begin(ctx: &Arc<AgentContext>) -> usize {
    let mut state = ctx.lock();
    if let State { shutdown: Some(shutdown), assignment, .. } = &mut *state {
        let switches = assignment.as_ref().map_or(0, |told| shutdown.awaited_switches(told, base::env::timer()));
        return shutdown.remaining() + switches;
    }
    let running = state.pods.iter().filter(|(_, pod)| is_running(pod));
    let grace = |id, pod: &Pod| state.desired(id).map_or(pod.record.grace, |told| told.standing_grace()).duration();
    let shutdown = Shutdown::plan(state.assignment.clone(), &running.map(|(id, pod)| (*id, grace(*id, pod))).collect_map());
    let pods = state.shutdown.insert(shutdown).remaining();
    state.pods.unsettle_all();
    tracing::info!(pods, "the server is shutting down, so its pods are stopped");
    ctx.dirty.wake();
    ctx.scope.critical_job("shutdown", run(Arc::clone(ctx)));
    pods
}

/// Whether a pod has processes, or may be about to get them.
fn is_running(pod: &Pod) -> bool {
    pod.is_up() || pod.acting
}

async fn run(ctx: Arc<AgentContext>) {
    while advance(&ctx) > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Wakes the workers of the pods whose turn has come, and returns the number of pods that have yet to stop.
fn advance(ctx: &Arc<AgentContext>) -> usize {
    let mut state = ctx.lock();
    let State { shutdown: Some(shutdown), pods, .. } = &mut *state else { return 0 };
    let due = shutdown.advance(|id| pods.get(&id).is_some_and(is_running), base::env::timer());
    let remaining = shutdown.remaining();
    pods.unsettle(due.iter().copied());
    drop(state);
    for id in due {
        ctx.wake_worker(id);
        ctx.dirty.wake();
    }
    remaining
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{
        self,
        test_bed::{Agent, POD_ID, TestBed, assignment_with},
    };
    use model::{
        InstanceId,
        assignment::{Assignment, NameTable, PodAssignment},
        report::Phase,
        spec::{Condition, ContainerHook, PodTemplate, Power, Restart, StartDependency},
    };
    use tokio::time::sleep;

    const WEB: InstanceId = InstanceId(2);

    /// Adds `web`, which comes after `c1`. Neither is restarted after an exit.
    fn with_dependant(assignment: &mut Assignment) {
        let mut template = testing::template();
        template.containers[0].restart = Restart::No;
        let after = vec![StartDependency { name: testing::name("c1"), is: Condition::Healthy }];
        assignment.templates.insert("t2".to_owned(), Arc::new(PodTemplate { after, ..template.clone() }));
        assignment.templates.insert("t1".to_owned(), Arc::new(template));
        assignment.pods.insert(WEB, PodAssignment { template: "t2".to_owned(), ..testing::pod("web", 6) });
    }

    async fn shut_down(agent: &Agent) {
        let done = async {
            while begin(&agent.engine.0) > 0 {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), done).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn pods_are_withdrawn_and_stopped_in_order_and_start_in_order_after_the_boot() {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        agent.assign(1, with_dependant).await;
        for id in [POD_ID, WEB] {
            agent.wait_for_phase(id, Phase::Running).await;
        }
        let phases = |agent: &Agent| [POD_ID, WEB].map(|id| agent.instance(id).unwrap().phase);
        let running = || [POD_ID, WEB].map(|id| bed.runtime.pid(id).is_some());
        assert_eq!(begin(&agent.engine.0), 2);
        sleep(Duration::from_secs(1)).await;
        assert_eq!((phases(&agent), running()), ([Phase::Running, Phase::Stopping], [true, true]));
        sleep(Duration::from_secs(1)).await;
        assert_eq!((phases(&agent), running()), ([Phase::Stopping; 2], [true, false]));
        shut_down(&agent).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!((phases(&agent), running()), ([Phase::Stopping; 2], [false, false]));

        drop(agent);
        let agent = bed.agent().await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        sleep(Duration::from_millis(200)).await;
        assert_eq!(running(), [true, false]);
        let web = agent.wait_for_phase(WEB, Phase::Running).await;
        assert_eq!(web.last_crash, None);
        bed.runtime.simulate_exit(WEB, Some(3));
        assert_eq!(agent.wait_for_phase(WEB, Phase::Exited).await.exit_code, Some(3), "a later exit counts again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_exits_with_0_at_the_shutdown_has_not_completed() {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        let task = |assignment: &mut Assignment| {
            assignment.pods.get_mut(&POD_ID).unwrap().once = true;
            let template = Arc::make_mut(assignment.templates.get_mut("t1").unwrap());
            template.containers[0].hooks.pre_stop = Some(ContainerHook::Sleep(model::Span::seconds(4)));
        };
        agent.assign(1, task).await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        shut_down(&agent).await;
        let stops: Vec<_> = bed.runtime.faults.calls().into_iter().filter(|call| call.starts_with("stop")).collect();
        assert_eq!(stops, [format!("stop {POD_ID} 6s")], "the hook has used part of the grace period");
        drop(agent);
        bed.runtime.simulate_exit(POD_ID, Some(0));
        let report = bed.agent().await.wait_for_phase(POD_ID, Phase::Exited).await;
        assert_eq!((report.exit_code, bed.runtime.faults.count("ensure")), (None, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn frozen_pods_return_and_ended_ones_do_not() {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        let frozen = |assignment: &mut Assignment| {
            with_dependant(assignment);
            assignment.pods.get_mut(&POD_ID).unwrap().power = Power::Frozen;
        };
        agent.assign(1, frozen).await;
        agent.wait_for_phase(POD_ID, Phase::Frozen).await;
        agent.wait_for_phase(WEB, Phase::Running).await;
        bed.runtime.simulate_exit(WEB, Some(0));
        agent.wait_for_phase(WEB, Phase::Exited).await;
        shut_down(&agent).await;
        assert_eq!(bed.runtime.pid(POD_ID), None);
        drop(agent);
        let agent = bed.agent().await;
        agent.wait_for_phase(POD_ID, Phase::Frozen).await;
        sleep(Duration::from_secs(200)).await;
        assert!(agent.instance(WEB).unwrap().has_completed());
    }

    #[tokio::test(start_paused = true)]
    async fn during_a_shutdown_nothing_starts_and_the_stored_names_stay() {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        let names = Arc::new(NameTable {
            names: model::OrdMap::unit("c1".to_owned(), vec![[10, 70, 1, 5].into()]),
            ..NameTable::default()
        });
        agent.assign(1, |assignment| assignment.names = Arc::clone(&names)).await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        shut_down(&agent).await;
        agent.assign(2, with_dependant).await;
        sleep(Duration::from_secs(200)).await;
        assert_eq!(bed.runtime.faults.count("ensure"), 1);
        let stored = agent.engine.0.ledger.assignment().unwrap();
        assert_eq!(stored, Some(Assignment { names, ..assignment_with(2, with_dependant) }));
    }
}
