//! Creates and removes the containers needed by restores and by backup proofs (test restores).

use super::{Backups, SCHEDULER, session::Session};
use api::{
    ClusterState, Error, Name, Result,
    backup::{PROOF_LABEL, contents::Workload, session::Order},
    cluster::store_key,
    plan::{Placement, Wanted},
    spec::ContainerSpec,
};
use cluster::Cluster;
use std::time::Duration;

/// The longest wait for a container to be placed or removed, and for an agent's report.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `condition` is true or [`WAIT_TIMEOUT`] has passed, and returns the cluster state at that time.
pub async fn wait_for_state(cluster: &Cluster, condition: impl Fn(&ClusterState) -> bool) -> ClusterState {
    let _ = tokio::time::timeout(WAIT_TIMEOUT, cluster.wait_for(|cached| condition(&cached.state).then_some(()))).await;
    cluster.state()
}

/// Waits until a new, stopped container is placed, and installs the fetched files of the original container in it.
pub async fn install_files(session: &mut Session, spec: &ContainerSpec, original: &Workload) -> Result<Placement> {
    let cluster = session.job.cluster().clone();
    let placed = |state: &ClusterState| {
        state
            .container_plans
            .get(&spec.name)?
            .placement
            .clone()
            .filter(|at| at.wanted == Wanted::Run && at.belongs_to(spec.created))
    };
    let state = wait_for_state(&cluster, |state| placed(state).is_some()).await;
    let details = state.container_plans.get(&spec.name).map(|plan| plan.waiting.clone()).unwrap_or_default();
    let unplaced = Error::not_placed(format!("the copy of {} has no place on {}", original.name, session.server));
    let at = placed(&state).ok_or(Error { details, ..unplaced })?;
    session.order::<()>(Order::InstallFiles { from: original.name.clone(), to: at.id }).await?;
    Ok(at)
}

impl Backups {
    /// Removes the throw-away containers of test restores (proofs) for the backups that match `is_selected`, and waits until they
    /// are gone.
    pub(super) async fn remove_proofs(&self, is_selected: impl Fn(&str) -> bool) -> Result<()> {
        let is_proof = |spec: &ContainerSpec| spec.template.labels.get(PROOF_LABEL).is_some_and(|backup| is_selected(backup));
        let names: Vec<Name> =
            self.cluster.state().containers.values().filter(|spec| is_proof(spec)).map(|spec| spec.name.clone()).collect();
        for name in names {
            self.cluster.transact(&SCHEDULER, false, |txn| txn.delete(store_key::for_name(store_key::CONTAINERS, &name))).await?;
            wait_for_state(&self.cluster, |state| !state.container_plans.contains_key(&name)).await;
        }
        Ok(())
    }
}
