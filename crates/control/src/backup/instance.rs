//! Containers that are made from a backup.

use super::session::Session;
use crate::{
    Control,
    http::write::{Decision, change},
    world::World,
};
use api::{
    Error, Name, Result, Snapshot,
    backup::{PROOF_LABEL, contents::Workload, session::Order},
    key,
    plan::{Placement, Wanted},
    spec::ContainerSpec,
};
use std::time::Duration;

/// Longest wait for a container to be placed or removed, and for a report.
const PATIENCE: Duration = Duration::from_secs(60);

/// The cluster once something holds, or when patience ends.
pub async fn until(control: &Control, holds: impl Fn(&Snapshot) -> bool) -> Snapshot {
    let _ = tokio::time::timeout(PATIENCE, control.world.listen().wait_for(|world| holds(&world.snapshot))).await;
    control.world.now().snapshot
}

pub async fn put(control: &Control, spec: &ContainerSpec) -> Result<()> {
    change(control, false, |world| Decision::default().put(world, key::of(key::CONTAINERS, &spec.name), spec)).await.map(drop)
}

/// Creates a stopped container, and gives it the fetched files of its original.
pub async fn create(session: &mut Session<'_>, spec: &ContainerSpec, original: &Workload) -> Result<Placement> {
    let control = &session.job.control;
    put(control, spec).await?;
    let placed = |snapshot: &Snapshot| {
        snapshot
            .container_plans
            .get(&spec.name)?
            .placement
            .clone()
            .filter(|at| at.wanted == Wanted::Run && at.belongs_to(spec.created))
    };
    let snapshot = until(control, |snapshot| placed(snapshot).is_some()).await;
    let details = snapshot.container_plans.get(&spec.name).map(|plan| plan.waiting.clone()).unwrap_or_default();
    let unplaced = Error::not_placed(format!("the copy of {} has no place on {}", original.name, session.server));
    let at = placed(&snapshot).ok_or(Error { details, ..unplaced })?;
    session.order::<()>(Order::InstallFiles { from: original.name.clone(), to: at.id }).await?;
    Ok(at)
}

/// Removes the throw-away containers of some backups, and waits until they are gone.
pub async fn remove_proofs(control: &Control, of: impl Fn(&str) -> bool) -> Result<()> {
    let containers = control.world.now().snapshot.containers;
    let proofs = containers.values().filter(|spec| spec.template.labels.get(PROOF_LABEL).is_some_and(|backup| of(backup)));
    for name in proofs.map(|spec| spec.name.clone()).collect::<Vec<Name>>() {
        change(control, false, |world: &World| Ok(Decision::default().delete(world, key::of(key::CONTAINERS, &name)))).await?;
        until(control, |snapshot| !snapshot.container_plans.contains_key(&name)).await;
    }
    Ok(())
}
