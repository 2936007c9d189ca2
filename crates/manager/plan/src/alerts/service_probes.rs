//! Chooses the databases and floating IPs that the leader tests, and turns their answers into problems.

use crate::diagnosis::unwritable_data;
use api::{
    ClusterState, InstanceId, Name, Span, Timestamp,
    cluster::server::Liveness,
    network::request_chain::{Status, Vrrp},
    object::ObjectRef,
    plan::Placement,
    problem::{Problem, ProblemCode},
    resource::{Kind, Record, Spec, Vip},
};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The shortest time between two tests of a database that can commit. It is just below two rounds of the alerts.
const COMMIT_INTERVAL: Span = Span::seconds(25);

/// The problems that the leader has found by asking, or by looking at what is not part of the cluster state.
#[derive(Debug, Default)]
pub struct Measured {
    pub problems: Vec<Problem>,
    /// The databases and floating IPs about which there is no evidence.
    pub unknown: BTreeSet<ObjectRef>,
}

/// What a database's control script prints for `test_commit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitOutcome {
    Committed,
    ReadOnly,
    Full,
    Hangs,
    Failed,
}

impl CommitOutcome {
    const fn fault(self) -> Option<&'static str> {
        match self {
            Self::Committed => None,
            Self::ReadOnly => Some("it is set to read-only"),
            Self::Full => Some("all its connections are in use, so it refuses new clients"),
            Self::Hangs => Some("a test transaction does not finish"),
            Self::Failed => Some("a test transaction fails"),
        }
    }
}

/// Identifies one run of a primary with one version of its spec. Evidence about another one is void.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Subject {
    generation: u64,
    instance: InstanceId,
    started: Option<Timestamp>,
}

struct CommitTest {
    subject: Subject,
    tried: Timestamp,
    outcome: Option<CommitOutcome>,
}

/// The latest test of each database's primary, by the name of the database and of the primary's container.
#[derive(Default)]
pub struct CommitTests(BTreeMap<Name, CommitTest>);

/// Returns the databases that should accept writes.
fn running_databases(state: &ClusterState) -> impl Iterator<Item = &Record> {
    let all = state.records.of_kind(Kind::Db).map(AsRef::<Record>::as_ref);
    all.filter(|record| matches!(&record.spec, Spec::Db(db) if !db.stopped && db.upgrades.active().is_none()))
}

/// Returns a container's placement, if it is ready and its agent can be asked.
fn ready_placement<'a>(state: &'a ClusterState, container: &Name) -> Option<&'a Placement> {
    let placement = state.container_plans.get(container)?.placement.as_ref()?;
    (state.is_ready(placement) && state.liveness(&placement.server) == Liveness::Alive).then_some(placement)
}

impl CommitTests {
    /// Returns the databases to test in this round: those that have failed, and on each server the one that has waited longest. A
    /// server's cost thus does not grow with its databases. One whose disk is known to fail is left to that problem.
    pub fn start_round(&mut self, state: &ClusterState, now: Timestamp) -> Vec<Name> {
        let (mut before, mut waiting) = (std::mem::take(&mut self.0), BTreeSet::new());
        for record in running_databases(state).filter(|record| unwritable_data(state, &record.name, None).is_none()) {
            let Some(at) = ready_placement(state, &record.name) else { continue };
            let started = state.report_of(at).and_then(|report| report.started);
            let subject = Subject { generation: record.generation, instance: at.id, started };
            let known = before.remove(&record.name).filter(|test| test.subject == subject);
            let test = known.unwrap_or(CommitTest { subject, tried: Timestamp(0), outcome: None });
            waiting.insert((test.tried, &record.name, &at.server));
            self.0.insert(record.name.clone(), test);
        }
        let (mut servers, mut due) = (BTreeSet::new(), Vec::new());
        for (tried, name, server) in waiting {
            let Some(test) = self.0.get_mut(name) else { continue };
            if test.outcome.and_then(CommitOutcome::fault).is_some()
                || (now.since(tried) >= COMMIT_INTERVAL && servers.insert(server))
            {
                test.tried = now;
                due.push(name.clone());
            }
        }
        due
    }

    /// Notes the outcome of a test.
    pub fn record(&mut self, database: &Name, outcome: CommitOutcome) {
        if let Some(test) = self.0.get_mut(database) {
            test.outcome = Some(outcome);
        }
    }

    /// Adds the databases that cannot commit, and those without an outcome.
    pub fn report(&self, state: &ClusterState, measured: &mut Measured) {
        for Record { name, .. } in running_databases(state) {
            let object = ObjectRef::new(Kind::Db, name);
            let Some(outcome) = self.0.get(name).and_then(|test| test.outcome) else {
                measured.unknown.insert(object);
                continue;
            };
            let problem =
                Problem::new(ProblemCode::DatabaseUnwritable).with_object(object).with_remedy(format!("roost logs {name}"));
            measured.problems.extend(outcome.fault().map(|fault| problem.with_fact("fault", fault)));
        }
    }
}

/// Returns the resources with a floating IP that keepalived moves. A provider routes an address to only one server.
fn vrrp_addresses(state: &ClusterState) -> impl Iterator<Item = (&Record, &Vip)> {
    let all = Kind::MANAGED.into_iter().flat_map(move |kind| state.records.of_kind(kind)).map(AsRef::<Record>::as_ref);
    all.filter_map(|record| Some((record, record.spec.floating_ip().filter(|vip| vip.provider.is_none())?)))
}

/// Returns a floating IP's keepalived containers that can be asked, by server.
fn routers<'a>(state: &'a ClusterState, record: &Record, vip: &'a Vip) -> BTreeMap<&'a Name, &'a Name> {
    let all = vip.servers.iter().filter_map(|server| {
        let container = state.containers.get(format!("{}-{}-{server}", record.name, vip.container_part()).as_str())?;
        ready_placement(state, &container.name).map(|_| (server, &container.name))
    });
    all.collect()
}

/// Returns the keepalived containers, whose statuses show which servers hold the floating IPs.
pub fn vrrp_containers(state: &ClusterState) -> Vec<Name> {
    vrrp_addresses(state).flat_map(|(record, vip)| routers(state, record, vip).into_values()).cloned().collect()
}

/// Adds the floating IPs that several servers hold, and those for which a status is missing.
pub fn report_split_addresses(state: &ClusterState, statuses: &BTreeMap<Name, Status>, measured: &mut Measured) {
    for (record, vip) in vrrp_addresses(state) {
        let (routers, object) = (routers(state, record, vip), ObjectRef::new(record.spec.kind(), &record.name));
        let holds = |container: &Name| statuses.get(container).is_some_and(|status| status.vrrp == Some(Vrrp::Master));
        let holders: Vec<&str> =
            routers.iter().filter(|(_, container)| holds(container)).map(|(server, _)| server.as_str()).collect();
        if holders.len() > 1 {
            let problem = Problem::new(ProblemCode::AddressSplit).with_fact("address", vip.address).with_object(object);
            let problem = problem.with_fact("servers", holders.join(" and "));
            measured.problems.push(problem.with_remedy(format!("roost show {}", record.name)));
        } else if routers.values().any(|container| !statuses.contains_key(*container)) {
            measured.unknown.insert(object);
        }
    }
}
