//! Explains the state of a container or job, for `roost why`.

use crate::{
    infrastructure::agents::Agents,
    storage::{unprotected, volumes::Volumes},
    workloads::autoscale::Autoscalers,
};
use admit::{Actor, Verb};
use api::{
    ClusterState, Name, Result, Target,
    object::ObjectKind,
    problem::Problem,
    project::ProjectScope,
    resource::{Kind, Manifest},
    view::Explanation,
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, clock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// How long an explanation waits for the agents. It is short, because a server that hangs is a common reason to ask.
const DATA_TIMEOUT: Duration = Duration::from_secs(3);

/// The problems that the leader has last measured for its alerts, and that the cluster state does not show. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct MeasuredProblems(Arc<Mutex<Vec<Problem>>>);

impl MeasuredProblems {
    pub(crate) fn replace(&self, problems: Vec<Problem>) {
        *self.0.lock().ignore_poison() = problems;
    }

    /// Returns the problems of the objects with a stored name. An application's stack has the name of its job.
    fn named(&self, name: &Name) -> Vec<Problem> {
        let mut all = self.0.lock().ignore_poison().clone();
        all.retain(|one| {
            one.object.as_ref().is_some_and(|object| object.kind != ObjectKind::Token && object.name == name.as_str())
        });
        all
    }
}

/// Combines the planner's explanation with what the manager knows about storage and load.
#[derive(Clone)]
pub struct Explainer {
    cluster: Cluster,
    volumes: Volumes,
    autoscalers: Autoscalers,
    agents: Agents,
    measured: MeasuredProblems,
}

impl Explainer {
    pub fn new(cluster: &Cluster, volumes: &Volumes, autoscalers: &Autoscalers, agents: &Agents) -> Self {
        let measured = MeasuredProblems::default();
        Self {
            cluster: cluster.clone(),
            volumes: volumes.clone(),
            autoscalers: autoscalers.clone(),
            agents: agents.clone(),
            measured,
        }
    }

    /// Makes explanations include the problems that the alerts have measured.
    pub(crate) fn with_measured(self, measured: &MeasuredProblems) -> Self {
        Self { measured: measured.clone(), ..self }
    }

    /// Like [`Self::why`], but also asks the agents for an application's data outside its volumes.
    pub async fn why_with_data(&self, actor: &Actor, target: &Target) -> Result<Explanation> {
        let (mut explanation, state) = (self.why(actor, target)?, self.cluster.state());
        let lines = tokio::time::timeout(DATA_TIMEOUT, unprotected::describe(&self.agents, &state, &target.name)).await;
        explanation.facts.extend(lines.unwrap_or_default());
        Ok(explanation)
    }

    pub fn why(&self, actor: &Actor, target: &Target) -> Result<Explanation> {
        let state = self.cluster.state();
        // Any other target is a server, a share or a pool, which are the whole cluster's.
        let is_workload = state.containers.contains_key(&target.name) || state.jobs.contains_key(&target.name);
        let wait = manifest_wait(&state, &target.name);
        if let Some(cause) = wait.filter(|_| !is_workload && !state.servers.contains_key(&target.name)) {
            let answer = format!("{} has not been created, because its manifest waits", target.name);
            return Ok(Explanation::new(answer, vec![cause.to_owned()], Some("see: roost manifest list".to_owned())));
        }
        if !is_workload && actor.may(Verb::Inspect).is_err() {
            return Err(admit::target::no_container(&state, target));
        }
        let now = clock::now();
        let mut undone = Vec::from_iter(plan::diagnosis::undone_work(&state, target, now));
        undone.extend(self.measured.named(&target.name));
        let explanation = match plan::storage::shared::explain(&state, target, plan::why(&state, target, now)) {
            // A stack, a channel or a floating IP has no explanation but its problem.
            Err(_) if !is_workload && !undone.is_empty() => Explanation::new(String::new(), Vec::new(), None),
            explained => explained?,
        };
        let mut explanation = self.autoscalers.explain(&state, target, explanation);
        explanation.problem = plan::diagnosis::problem_of(&state, target, now).map(Box::new);
        let mut explanation = plan::with_site_faults(&state, target, explanation);
        explanation.facts.extend(wait.filter(|_| is_workload).map(|cause| format!("a change of its manifest waits: {cause}")));
        Ok(plan::with_problems(self.volumes.add_problems(&state, target, explanation), &target.name, &undone))
    }
}

/// Returns why the manifest that defines a job waits.
fn manifest_wait<'a>(state: &'a ClusterState, job: &Name) -> Option<&'a str> {
    state.records.in_scope(Kind::Manifest, ProjectScope::One(job.project())).find_map(|record| {
        let wait = Manifest::of(record)?.waiting.as_ref()?;
        (wait.job.as_ref()?.0 == *job).then_some(wait.message.as_str())
    })
}
