//! Decides whether a cluster is at rest: every operation has finished, and the servers run exactly what was asked for.

use crate::cluster::Cluster;
use api::{
    Error, InstanceId, Name, Result,
    cluster::{
        managers::{MemberRole, status::ClusterStatus},
        store_key,
    },
    operation::{self, OperationView},
    path,
    plan::{ContainerPlan, Placement, PlanPiece, RolloutState, Wanted},
    spec::{ContainerSpec, JobSpec, PodTemplate, Power},
    view::JobView,
    volume::{Volume, request::VolumeDetails},
};
use std::collections::BTreeSet;

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::failed(otherwise())) }
}

/// Returns an error that names the first thing that is not at rest.
pub async fn check(cluster: &Cluster) -> Result<()> {
    check_pods(cluster)?;
    cluster.all_alive().await?;
    for operation in cluster.root.get::<Vec<OperationView>>(operation::PATH).await? {
        require(operation.state.is_finished(), || format!("an operation has not finished: {operation:?}"))?;
    }
    for job in cluster.root.get::<Vec<JobView>>(path::JOBS).await? {
        check_job(&job)?;
    }
    let conflicts = cluster.get(path::CLUSTER_CONFLICTS).await?;
    require(conflicts.as_array().is_some_and(Vec::is_empty), || format!("data is in conflict: {conflicts}"))?;
    for key in cluster.store.keys(store_key::VOLUMES) {
        // A deletion that was interrupted stays marked until the user repeats it.
        let Some(Volume { name, moving, deleting: false, .. }) = cluster.store.get(&key) else { continue };
        require(moving.is_none(), || format!("volume {name} is still being moved"))?;
        let details: VolumeDetails = cluster.root.get(&format!("{}/{name}", path::VOLUMES)).await?;
        require(details.ready, || format!("volume {name} is not ready: {:?}", details.problems))?;
    }
    check_pods(cluster)
}

/// Fails unless all managers follow one leader, every member works, and no other server runs a manager.
pub async fn check_managers(cluster: &Cluster) -> Result<()> {
    for number in cluster.managers() {
        let status: ClusterStatus = cluster.client(number).get(path::CLUSTER_STATUS).await?;
        let is_settled = status.leader.as_ref() == Some(&cluster.server(cluster.leader()).name)
            && status.has_reached(&cluster.server(number).name, Some(MemberRole::Manager))
            && status.members.iter().all(|member| status.has_reached(&member.server, Some(member.role)));
        require(is_settled, || format!("the managers are not at rest, according to s{number}: {status:?}"))?;
    }
    Ok(())
}

fn check_job(job: &JobView) -> Result<()> {
    let (name, count) = (&job.spec.name, job.spec.count);
    let is_rolling =
        job.rollout.as_ref().is_some_and(|rollout| matches!(rollout.state, RolloutState::Running | RolloutState::RollingBack));
    require(!job.deleting, || format!("job {name} is still being deleted"))?;
    require(!is_rolling, || format!("job {name} is still being upgraded: {:?}", job.rollout))?;
    require(job.healthy == count && job.instances.len() == count as usize, || {
        format!(
            "job {name} has {} healthy instances of {}, and needs {count}: {:?}",
            job.healthy,
            job.instances.len(),
            job.waiting
        )
    })
}

/// Compares the pods in the fake runtimes with the plans in the store.
fn check_pods(cluster: &Cluster) -> Result<()> {
    let mut planned: Vec<(Placement, bool)> = Vec::new();
    for key in cluster.store.keys(store_key::JOB_PLAN_PIECES) {
        planned.extend(
            cluster.store.get::<PlanPiece>(&key).unwrap_or_default().0.placements.into_iter().map(|placed| (placed, true)),
        );
    }
    for (plans, specs) in [(store_key::CONTAINER_PLANS, store_key::CONTAINERS), (store_key::JOB_PLANS, store_key::JOBS)] {
        let specs_now = cluster.store.keys(specs);
        for key in cluster.store.keys(plans) {
            require(specs_now.contains(&key.replacen(plans, specs, 1)), || format!("{key} has outlived its spec"))?;
        }
    }
    for key in cluster.store.keys(store_key::CONTAINERS) {
        let Some(ContainerSpec { name, power, template, .. }) = cluster.store.get(&key) else { continue };
        let plan: ContainerPlan = cluster.store.get(&store_key::for_name(store_key::CONTAINER_PLANS, &name)).unwrap_or_default();
        let is_settled = plan.placement.is_some() || lost_port_in_failover(cluster, &name, &template, &plan.waiting);
        require(is_settled, || format!("container {name} is not placed: {:?}", plan.waiting))?;
        planned.extend(plan.placement.map(|placed| (placed, power == Power::On)));
    }
    if let Some((placed, _)) = planned.iter().find(|(placed, _)| placed.wanted != Wanted::Run) {
        return Err(Error::failed(format!("instance {} on {} is still being stopped", placed.id, placed.server)));
    }
    for server in &cluster.servers {
        let (runtime, name) = (&server.fakes.runtime, &server.name);
        let existing: BTreeSet<_> = runtime.pods().into_keys().chain(server.fakes.network.links().into_keys()).collect();
        let running: BTreeSet<_> = existing.iter().copied().filter(|id| runtime.pid(*id).is_some()).collect();
        let wanted = ids_on(name, planned.iter().filter(|(_, runs)| *runs));
        require(running == wanted, || format!("{name} runs {running:?}, and should run {wanted:?}"))?;
        require(existing.is_subset(&ids_on(name, planned.iter())), || format!("{name} has leftovers among {existing:?}"))?;
    }
    Ok(())
}

/// Whether a container waits for a port on the server that its volume has failed over to, for the sake of another user of that volume.
/// Only an operator can resolve that.
fn lost_port_in_failover(cluster: &Cluster, name: &Name, template: &PodTemplate, waiting: &[String]) -> bool {
    let store = &cluster.store;
    let containers = store.keys(store_key::CONTAINERS).into_iter().filter_map(|key| store.get::<ContainerSpec>(&key));
    let jobs = store.keys(store_key::JOBS).into_iter().filter_map(|key| store.get::<JobSpec>(&key));
    let others = containers.filter(|other| other.name != *name).map(|other| other.template);
    let others: Vec<_> = others.chain(jobs.map(|job| job.template)).collect();
    let failed_over_for_another = |volume: &str| {
        store.get::<Volume>(&format!("{}{volume}", store_key::VOLUMES)).is_some_and(|record| record.failed_over)
            && others.iter().any(|other| other.volumes().any(|mounted| mounted == volume))
    };
    waiting.iter().any(|reason| reason.contains(" taken by ")) && template.volumes().any(failed_over_for_another)
}

fn ids_on<'a>(server: &Name, planned: impl Iterator<Item = &'a (Placement, bool)>) -> BTreeSet<InstanceId> {
    planned.filter(|(placed, _)| placed.server == *server).map(|(placed, _)| placed.id).collect()
}
