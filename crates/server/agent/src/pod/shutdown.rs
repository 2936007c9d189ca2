//! Decides in which order the pods stop when their server shuts down, without side effects.
//!
//! A pod stops after the pods that depend on it, and serves them until then. Pods that do not depend on each other stop together.

use crate::pod::desired::workload;
use model::{InstanceId, assignment::Assignment, collections::CollectMap as _, spec::PodTemplate, volume::Role};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How long past its drain timeout and grace period a pod is waited for. One that is stuck on a disk, or held by a backup, must not
/// keep the machine up.
const SLACK: Duration = Duration::from_secs(30);
/// How long the server stays up after its last pod, so that the manager can switch a database's primary to its replica.
const SWITCH_WAIT: Duration = Duration::from_secs(15);

/// For each container and job, the others on this server that it needs.
type Dependencies<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// The progress of a server's shutdown.
pub struct Shutdown {
    /// The assignment at the start of the shutdown.
    before: Option<Arc<Assignment>>,
    /// The pods that are still waited for.
    pending: BTreeMap<InstanceId, PendingStop>,
    /// The pods whose turn to stop has come.
    due: BTreeSet<InstanceId>,
    /// The end of the wait for the switches of databases. It is set once all pods have stopped.
    switch_deadline: Option<Instant>,
}

struct PendingStop {
    /// The pods that stop first.
    dependants: Vec<InstanceId>,
    /// How long the pod may take once its turn has come.
    limit: Duration,
    deadline: Option<Instant>,
}

impl Shutdown {
    /// Plans the stop of the running pods, each of which is given with its grace period.
    pub fn plan(assignment: Option<Arc<Assignment>>, running: &BTreeMap<InstanceId, Duration>) -> Self {
        let pods = assignment.iter().flat_map(|all| all.pods.iter().map(move |(id, pod)| (*id, pod, all)));
        let pods: BTreeMap<_, _> = pods
            .filter_map(|(id, pod, all)| Some((id, (workload(&pod.display), &**all.templates.get(&pod.template)?))))
            .collect_map();
        let needs = transitive(&dependencies(&pods.values().copied().collect()));
        let depends = |one: &str, other: &str| needs.get(one).is_some_and(|needed| needed.contains(other));
        let stop = |(id, grace): (&InstanceId, &Duration)| {
            let own = pods.get(id);
            // Pods that depend on each other in a circle stop together.
            let is_dependant = |other: &str| own.is_some_and(|(name, _)| depends(other, name) && !depends(name, other));
            let dependants = pods.iter().filter(|(_, (other, _))| is_dependant(other)).map(|(id, _)| *id).collect();
            let drain = own.map_or(Duration::ZERO, |(_, template)| template.drain_timeout.duration());
            (*id, PendingStop { dependants, limit: drain + *grace + SLACK, deadline: None })
        };
        let pending = running.iter().map(stop).collect();
        Self { before: assignment, pending, due: BTreeSet::new(), switch_deadline: None }
    }

    /// Forgets the pods that have stopped or run out of time, and returns those whose turn comes now.
    pub fn advance(&mut self, is_running: impl Fn(InstanceId) -> bool, now: Instant) -> Vec<InstanceId> {
        self.pending.retain(|id, stop| is_running(*id) && stop.deadline.is_none_or(|deadline| now < deadline));
        let is_free = |stop: &PendingStop| !stop.dependants.iter().any(|id| self.pending.contains_key(id));
        let next: Vec<_> =
            self.pending.iter().filter(|(_, stop)| stop.deadline.is_none() && is_free(stop)).map(|(id, _)| *id).collect();
        for (_, stop) in self.pending.iter_mut().filter(|(id, _)| next.binary_search(id).is_ok()) {
            stop.deadline = Some(now + stop.limit);
        }
        self.due.extend(&next);
        next
    }

    /// Whether the pod's turn to stop has come.
    pub fn is_due(&self, id: InstanceId) -> bool {
        self.due.contains(&id)
    }

    /// Returns the number of pods that are still waited for.
    pub fn remaining(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of primaries whose replica may still take over. The manager asks this server whether the primary has
    /// stopped, and where its log ends. Without the answers, the replica waits for the lease, and this server needs a fresh copy.
    pub fn awaited_switches(&mut self, assignment: &Assignment, now: Instant) -> usize {
        let leases = assignment.database_volumes().filter_map(|name| assignment.database_lease(name));
        let primaries = leases.filter(|lease| lease.volume.role == Role::Holder && !lease.volume.copies.is_empty());
        if self.pending.is_empty() && now < *self.switch_deadline.get_or_insert(now + SWITCH_WAIT) {
            primaries.count()
        } else {
            0
        }
    }

    /// Returns an assignment as it is to be stored. The manager removes the stopping pods from names and routes, but a server that
    /// boots while the manager is down needs them there.
    pub fn stored_form(&self, assignment: &Assignment) -> Assignment {
        let before = self.before.as_deref().unwrap_or(assignment);
        Assignment { names: Arc::clone(&before.names), routes: Arc::clone(&before.routes), ..assignment.clone() }
    }
}

/// Returns what each workload needs directly: those that it starts after, those before it in the boot order, and the managed
/// databases. Clients do not declare that they use a database.
fn dependencies<'a>(workloads: &BTreeMap<&'a str, &'a PodTemplate>) -> Dependencies<'a> {
    let order = |template: &PodTemplate| template.containers.first().and_then(|first| first.system.autostart_order);
    let ordered: Vec<_> = workloads.iter().filter_map(|(name, template)| Some((*name, order(template)?))).collect();
    let databases: Vec<_> = workloads.iter().filter(|(_, template)| is_database(template)).map(|(name, _)| *name).collect();
    let needs = |template: &'a PodTemplate| {
        let earlier = ordered.iter().filter(|(_, other)| order(template).is_some_and(|own| *other < own)).map(|(name, _)| *name);
        template.after.iter().map(|after| after.name.as_str()).chain(earlier).chain(databases.iter().copied()).collect()
    };
    workloads.iter().map(|(name, template)| (*name, needs(template))).collect_map()
}

fn is_database(template: &PodTemplate) -> bool {
    let mut mounts = template.containers.iter().flat_map(|container| &container.mounts);
    mounts.any(|mount| mount.target == model::path::DATABASE_DIR && mount.source.ends_with(".db"))
}

/// Adds the indirect dependencies, such as one through a task that has completed.
fn transitive<'a>(direct: &Dependencies<'a>) -> Dependencies<'a> {
    let reach = |start: &'a str| {
        let (mut found, mut open) = (BTreeSet::new(), vec![start]);
        while let Some(name) = open.pop() {
            open.extend(direct.get(name).into_iter().flatten().copied().filter(|next| found.insert(*next)));
        }
        found
    };
    direct.keys().map(|name| (*name, reach(name))).collect_map()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use model::{
        assignment::PodAssignment,
        primitives::name::database_volume,
        spec::{Condition, Mount, StartDependency},
    };

    const GRACE: Duration = Duration::from_secs(10);

    fn after(names: &[&str]) -> PodTemplate {
        let after = names.iter().map(|name| StartDependency { name: testing::name(name), is: Condition::Started }).collect();
        PodTemplate { after, ..testing::template() }
    }

    /// Plans the shutdown of these pods, whose ids are their positions. The pod `migrate/1` is not running.
    fn plan(pods: &[(&str, PodTemplate)]) -> Shutdown {
        let (mut assignment, mut running) = (testing::assignment(1), BTreeMap::new());
        for (id, (name, template)) in (0..).map(InstanceId).zip(pods) {
            assignment.pods.insert(id, PodAssignment { template: (*name).to_owned(), ..testing::pod(name, 5) });
            assignment.templates.insert((*name).to_owned(), Arc::new(template.clone()));
            running.extend((*name != "migrate/1").then_some((id, GRACE)));
        }
        Shutdown::plan(Some(Arc::new(assignment)), &running)
    }

    /// Returns the groups of pods that stop together, in order.
    fn rounds(pods: &[(&str, PodTemplate)]) -> Vec<String> {
        let (mut shutdown, mut stopped, mut rounds) = (plan(pods), Vec::new(), Vec::new());
        loop {
            let next = shutdown.advance(|id| !stopped.contains(&id), base::env::timer());
            if next.is_empty() {
                assert_eq!(shutdown.remaining(), 0);
                return rounds;
            }
            rounds.push(next.iter().map(|id| pods[usize::try_from(id.0).unwrap()].0).collect::<Vec<_>>().join(" "));
            stopped.extend(next);
        }
    }

    #[tokio::test]
    async fn dependants_stop_first_also_through_a_completed_task() {
        let (web, migrate) = (after(&["migrate", "elsewhere"]), after(&["cache"]));
        let pods = [("cache", after(&[])), ("migrate/1", migrate), ("web/1", web.clone()), ("web/2", web), ("other", after(&[]))];
        assert_eq!(rounds(&pods), ["web/1 web/2 other", "cache"]);
    }

    #[tokio::test]
    async fn the_boot_order_is_reversed_and_databases_stop_last() {
        let [mut first, mut second, mut database] = [(); 3].map(|()| testing::template());
        (first.containers[0].system.autostart_order, second.containers[0].system.autostart_order) = (Some(1), Some(2));
        let (source, target) = (database_volume(&testing::name("orders")), model::path::DATABASE_DIR.to_owned());
        database.containers[0].mounts.push(Mount { source, target, ..Mount::default() });
        let pods = [("orders", database.clone()), ("users", database), ("first", first), ("second", second)];
        assert_eq!(rounds(&pods), ["second", "first", "orders users"]);
    }

    #[tokio::test]
    async fn a_circle_stops_together() {
        assert_eq!(rounds(&[("a", after(&["b"])), ("b", after(&["a", "c"])), ("c", after(&[]))]), ["a b", "c"]);
    }

    #[tokio::test]
    async fn a_pod_that_does_not_stop_delays_the_others_only_until_its_deadline() {
        let (mut shutdown, now) = (plan(&[("db", after(&[])), ("web", after(&["db"]))]), base::env::timer());
        let limit = testing::template().drain_timeout.duration() + GRACE + SLACK;
        let turns = [now, now + limit - GRACE, now + limit, now + limit * 2].map(|now| shutdown.advance(|_| true, now));
        assert_eq!(turns, [vec![InstanceId(1)], vec![], vec![InstanceId(0)], vec![]]);
        assert_eq!(shutdown.remaining(), 0);
    }
}
