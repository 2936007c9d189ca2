//! Creates and removes the containers needed by restores and by backup proofs (test restores).

use super::session::Session;
use crate::{
    Control,
    http::write::{Decision, change},
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, Name, Result,
    backup::{PROOF_LABEL, contents::Workload, session::Order},
    cluster::store_key,
    plan::{Placement, Wanted},
    spec::ContainerSpec,
};
use std::time::Duration;

/// The longest wait for a container to be placed or removed, and for an agent's report.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `condition` is true or [`WAIT_TIMEOUT`] has passed, and returns the cluster state at that time.
pub async fn wait_for_state(control: &Control, condition: impl Fn(&ClusterState) -> bool) -> ClusterState {
    let _ = tokio::time::timeout(WAIT_TIMEOUT, control.cache.subscribe().wait_for(|cached| condition(&cached.state))).await;
    control.cache.current().state
}

pub async fn put(control: &Control, spec: &ContainerSpec) -> Result<()> {
    change(control, false, |cached| Decision::default().put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), spec))
        .await
        .map(drop)
}

/// Creates a stopped container, and installs the fetched files of the original container in it.
pub async fn create(session: &mut Session<'_>, spec: &ContainerSpec, original: &Workload) -> Result<Placement> {
    let control = &session.job.control;
    put(control, spec).await?;
    let placed = |state: &ClusterState| {
        state
            .container_plans
            .get(&spec.name)?
            .placement
            .clone()
            .filter(|at| at.wanted == Wanted::Run && at.belongs_to(spec.created))
    };
    let state = wait_for_state(control, |state| placed(state).is_some()).await;
    let details = state.container_plans.get(&spec.name).map(|plan| plan.waiting.clone()).unwrap_or_default();
    let unplaced = Error::not_placed(format!("the copy of {} has no place on {}", original.name, session.server));
    let at = placed(&state).ok_or(Error { details, ..unplaced })?;
    session.order::<()>(Order::InstallFiles { from: original.name.clone(), to: at.id }).await?;
    Ok(at)
}

/// Removes the throw-away containers of test restores (proofs) for the backups that match `is_selected`, and waits until they are
/// gone.
pub async fn remove_proofs(control: &Control, is_selected: impl Fn(&str) -> bool) -> Result<()> {
    let containers = control.cache.current().state.containers;
    let proofs =
        containers.values().filter(|spec| spec.template.labels.get(PROOF_LABEL).is_some_and(|backup| is_selected(backup)));
    for name in proofs.map(|spec| spec.name.clone()).collect::<Vec<Name>>() {
        change(control, false, |cached: &CachedState| {
            Ok(Decision::default().delete(cached, store_key::for_name(store_key::CONTAINERS, &name)))
        })
        .await?;
        wait_for_state(control, |state| !state.container_plans.contains_key(&name)).await;
    }
    Ok(())
}
