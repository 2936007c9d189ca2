//! The metrics of jobs, containers and instances. They are counted in one pass, without a view of each instance.

use crate::{state::view, workloads::containers::Selection};
use api::{
    ClusterState, InstanceId, Name,
    plan::{JobPlan, Owner, RolloutState},
    project::ProjectScope,
    view::{InstanceState, JobView},
};
use wire::metrics::Page;

/// The number of instances up to which those that have never restarted have a series of restarts too.
const MAX_LISTED_INSTANCES: usize = 20_000;

const ROLLOUTS: [(RolloutState, &str); 4] = [
    (RolloutState::Running, "running"),
    (RolloutState::Done, "done"),
    (RolloutState::RollingBack, "rolling-back"),
    (RolloutState::RolledBack, "rolled-back"),
];

/// The number of instances in each state.
struct Tally([(InstanceState, usize); InstanceState::ALL.len()]);

impl Tally {
    fn new() -> Self {
        Self(InstanceState::ALL.map(|state| (state, 0)))
    }

    fn add(&mut self, state: InstanceState, more: usize) {
        self.0.iter_mut().filter(|(own, _)| *own == state).for_each(|(_, count)| *count += more);
    }
}

pub(super) fn write_metrics(page: &mut Page, cluster: &ClusterState, scope: ProjectScope) {
    let mut all = Tally::new();
    let standalone = Selection { standalone: true, ..Selection::all(scope) }.list(cluster);
    for one in standalone.iter().filter_map(|one| one.view(cluster)) {
        all.add(one.diagnosed().state, 1);
        one.id.filter(|_| one.phase.is_some()).into_iter().for_each(|id| restarts(page, id, &one.name, one.restarts));
    }
    let unplanned = scope.entries(&cluster.jobs).map(|(name, _)| name).filter(|name| !cluster.job_plans.contains_key(*name));
    for name in scope.entries(&cluster.job_plans).map(|(name, _)| name).chain(unplanned) {
        let own = cluster.job_plans.get(name).map_or_else(Tally::new, |plan| instances(page, cluster, name, plan));
        own.0.iter().for_each(|(state, count)| all.add(*state, *count));
        view::brief_job(cluster, name).iter().for_each(|view| job(page, view, &own));
    }
    for (state, count) in all.0 {
        page.with_labels(&[("state", state.as_str())]).gauge(
            "roost_containers",
            "Containers and instances by state",
            count as f64,
        );
        if state == InstanceState::Waiting {
            page.with_labels(&[]).gauge("roost_placements_waiting", "Containers and instances that have no server", count as f64);
        }
    }
    let placed = cluster.next_instance.saturating_sub(1) as f64;
    page.with_labels(&[]).counter("roost_placements_total", "Instances placed since the cluster was made", placed);
}

/// Writes the restarts of a job's instances, and counts them by state. A slot without a server counts as waiting.
fn instances(page: &mut Page, cluster: &ClusterState, name: &Name, plan: &JobPlan) -> Tally {
    let (mut tally, lists_all) = (Tally::new(), cluster.index().count() <= MAX_LISTED_INSTANCES);
    tally.add(InstanceState::Waiting, plan.waiting.len());
    for (placement, found) in plan::diagnosis::of_instances(cluster, plan, cluster::clock::now()) {
        tally.add(plan::diagnosis::listed::instance(cluster, Owner::Job(name), placement, found.diagnosis).state, 1);
        if let Some(report) = found.report.filter(|report| lists_all || report.restarts > 0) {
            restarts(page, placement.id, &Owner::Job(name).instance_name(placement), report.restarts);
        }
    }
    tally
}

/// Restarts are exported here rather than by the agent, because a container that keeps crashing is rarely running when it is scraped.
fn restarts(page: &mut Page, id: InstanceId, name: &str, count: u32) {
    page.with_labels(&[("id", &id.to_string()), ("name", name)]).counter(
        "roost_container_restarts_total",
        "Starts after the first",
        count,
    );
}

fn job(page: &mut Page, job: &JobView, tally: &Tally) {
    let name = ("name", job.spec.name.as_str());
    let mut own = page.with_labels(&[name]);
    own.gauge("roost_job_instances_wanted", "Instances the job asks for", job.wanted());
    own.gauge("roost_job_instances_healthy", "Instances of the job that are healthy", job.diagnosed().healthy);
    own.gauge("roost_job_instances_completed", "Instances of the job that have done their work", job.completed);
    for (state, count) in tally.0 {
        page.with_labels(&[name, ("state", state.as_str())]).gauge(
            "roost_job_instances",
            "Instances of the job by state",
            count as f64,
        );
    }
    for (state, word) in ROLLOUTS {
        let is_now = job.rollout.as_ref().is_some_and(|rollout| rollout.state == state);
        page.with_labels(&[name, ("state", word)]).gauge(
            "roost_job_rollout",
            "1 for the state of the job's last upgrade",
            is_now,
        );
    }
}
