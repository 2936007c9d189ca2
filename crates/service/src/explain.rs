//! Explains the state of a container or job, for `roost why`.

use crate::{autoscale::Autoscalers, volumes::Volumes};
use admit::{Actor, Verb};
use api::{Result, Target, view::Explanation};
use cluster::{Cluster, clock};

/// Combines the planner's explanation with what the manager knows about storage and load.
#[derive(Clone)]
pub struct Explainer {
    cluster: Cluster,
    volumes: Volumes,
    autoscalers: Autoscalers,
}

impl Explainer {
    pub fn new(cluster: &Cluster, volumes: &Volumes, autoscalers: &Autoscalers) -> Self {
        Self { cluster: cluster.clone(), volumes: volumes.clone(), autoscalers: autoscalers.clone() }
    }

    pub fn why(&self, actor: &Actor, target: &Target) -> Result<Explanation> {
        let state = self.cluster.state();
        // Any other target is a server, a share or a pool, which are the whole cluster's.
        let is_workload = state.containers.contains_key(&target.name) || state.jobs.contains_key(&target.name);
        if !is_workload && actor.may(Verb::Inspect).is_err() {
            return Err(admit::target::no_container(&state, target));
        }
        let explanation = plan::storage::shared::explain(&state, target, plan::why(&state, target, clock::now()))?;
        let explanation = self.autoscalers.explain(&state, target, explanation);
        Ok(self.volumes.add_problems(&state, target, explanation))
    }
}
