//! The snapshot as one look sees it: servers by number with their reports, found by name in constant time.

use crate::workload::template::template_of;
use api::{
    ClusterState, InstanceId, Name, Span, Timestamp,
    cluster::server::{Liveness, ServerSpec},
    plan::{Placement, Wanted},
    report::{Health, InstanceReport, Phase, Report},
    spec::{JobSpec, PodTemplate, Restart},
};
use std::collections::{HashMap, HashSet};

/// An instance that its server has not named this long after it was placed was never begun there. Before that, the
/// assignment that names it may still be under way.
pub(crate) const REPORT_GRACE: Span = Span::seconds(1);

/// A snapshot prepared for many questions.
pub(crate) struct ClusterView<'a> {
    pub state: &'a ClusterState,
    pub now: Timestamp,
    /// In order of their numbers.
    pub servers: Vec<ServerView<'a>>,
    by_name: HashMap<&'a str, usize>,
    /// Instances whose work is done when their program ends well.
    run_to_completion: HashSet<InstanceId>,
}

/// A server, and what is known of it.
pub(crate) struct ServerView<'a> {
    pub spec: &'a ServerSpec,
    pub liveness: Liveness,
    pub report: Option<&'a Report>,
}

/// How an instance looks from here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObservedState {
    /// Its server is no longer in the cluster.
    NoServer,
    /// Its server is lost.
    Lost,
    /// It answers, or did when its silent server was last heard of.
    Serving,
    /// On its way, held still, or on a server that says nothing at the moment.
    Pending,
    /// Runs, and its checks fail.
    Unhealthy,
    /// Its program ended or could not be started.
    Ended,
    /// Its program ended well, and is not started again.
    Completed,
    /// Its server is there and does not know of it.
    Absent,
}

/// Every server with what is known of it. The three maps are in the same order, so they are gone through side by side.
fn server_views(state: &ClusterState) -> Vec<ServerView<'_>> {
    let mut liveness = state.liveness.iter().peekable();
    let mut reports = state.reports.iter().peekable();
    let mut servers = Vec::with_capacity(state.servers.len());
    for (name, spec) in &state.servers {
        while liveness.next_if(|(other, _)| *other < name).is_some() {}
        while reports.next_if(|(other, _)| *other < name).is_some() {}
        let known = liveness.next_if(|(other, _)| *other == name).map(|(_, liveness)| *liveness);
        let report = reports.next_if(|(other, _)| *other == name).map(|(_, report)| report.as_ref());
        servers.push(ServerView { spec, liveness: known.unwrap_or(Liveness::Unknown), report });
    }
    servers
}

/// Instances of jobs that run to completion, which `on-failure` says. A job made of a container has that container's policy, mostly `no`, and
/// is to go on all the same.
fn run_to_completion_instances(state: &ClusterState) -> HashSet<InstanceId> {
    let ends = |template: &PodTemplate| template.containers.first().is_some_and(|main| main.restart == Restart::OnFailure);
    let may_end = |spec: &JobSpec| ends(&spec.template) || spec.history.iter().any(|past| ends(&past.template));
    let plans = state.job_plans.iter().filter_map(|(job, plan)| Some((state.jobs.get(job)?, plan)));
    let ones =
        plans.filter(|(spec, _)| may_end(spec)).flat_map(|(spec, plan)| plan.placements.iter().map(move |one| (spec, one)));
    ones.filter(|(spec, one)| template_of(spec, one.revision).is_some_and(|template| ends(template)))
        .map(|(_, one)| one.id)
        .collect()
}

impl<'a> ClusterView<'a> {
    pub fn new(state: &'a ClusterState, now: Timestamp) -> Self {
        let mut servers = server_views(state);
        servers.sort_by_key(|seen| seen.spec.number);
        let by_name = servers.iter().enumerate().map(|(index, seen)| (seen.spec.name.as_str(), index)).collect();
        Self { state, now, servers, by_name, run_to_completion: run_to_completion_instances(state) }
    }

    /// Where a server stands in `servers`.
    pub fn index(&self, name: &Name) -> Option<usize> {
        self.by_name.get(name.as_str()).copied()
    }

    /// Is this server there, and answers?
    pub fn is_up(&self, name: &Name) -> bool {
        self.server(name).is_some_and(|server| server.liveness == Liveness::Alive)
    }

    /// A server by name.
    pub fn server(&self, name: &Name) -> Option<&ServerView<'a>> {
        self.index(name).map(|index| &self.servers[index])
    }

    /// The positions of those of these servers that are in the cluster.
    pub fn indexes(&self, names: &[Name]) -> Vec<usize> {
        names.iter().filter_map(|name| self.index(name)).collect()
    }

    /// What its server says about an instance.
    pub fn report(&self, placement: &Placement) -> Option<&'a InstanceReport> {
        self.server(&placement.server)?.report?.instances.get(&placement.id)
    }

    /// How an instance looks.
    pub fn observe(&self, placement: &Placement) -> ObservedState {
        let Some(server) = self.server(&placement.server) else { return ObservedState::NoServer };
        let report = server.report.and_then(|report| report.instances.get(&placement.id));
        match (server.liveness, report) {
            (Liveness::Lost, _) => ObservedState::Lost,
            (_, Some(report)) if report.is_ready() => ObservedState::Serving,
            (Liveness::Unknown | Liveness::AgentAway, _) => ObservedState::Pending,
            (Liveness::Alive, Some(report)) if report.has_completed() && self.run_to_completion.contains(&placement.id) => {
                ObservedState::Completed
            }
            (Liveness::Alive, Some(report)) => Self::observe_on_live_server(report),
            (Liveness::Alive, None) if server.report.is_some() => ObservedState::Absent,
            (Liveness::Alive, None) => ObservedState::Pending,
        }
    }

    fn observe_on_live_server(report: &InstanceReport) -> ObservedState {
        match (report.phase, report.health) {
            (Phase::Failed | Phase::Exited, _) => ObservedState::Ended,
            (Phase::Running, Health::Unhealthy) => ObservedState::Unhealthy,
            _ => ObservedState::Pending,
        }
    }

    /// What an instance that is no longer wanted becomes. None: it is gone already, and its address is free.
    pub fn retire(&self, placement: &Placement) -> Option<Wanted> {
        if self.is_gone(placement, Wanted::Stop) {
            return None;
        }
        // One that never ran has no connections to wait for.
        let runs = self.report(placement).is_some_and(|report| matches!(report.phase, Phase::Running | Phase::Stopping));
        let held = self.server(&placement.server).is_some_and(|server| server.liveness != Liveness::Alive);
        let next = if runs || held { Wanted::Drain } else { Wanted::Stop };
        Some(next.max(placement.wanted))
    }

    /// Whether its server may not have been told of it yet. It was, if it has named it.
    pub fn may_be_in_transit(&self, placement: &Placement) -> bool {
        self.now.since(placement.placed) < REPORT_GRACE && !self.state.departed.contains(&placement.id)
    }

    /// Would an instance with this order be gone? Then its placement is dropped.
    pub fn is_gone(&self, placement: &Placement, wanted: Wanted) -> bool {
        match self.observe(placement) {
            ObservedState::NoServer => true,
            ObservedState::Lost => wanted != Wanted::Run,
            ObservedState::Absent => wanted != Wanted::Run && !self.may_be_in_transit(placement),
            _ => false,
        }
    }
}
