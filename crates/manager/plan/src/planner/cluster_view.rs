//! An indexed view of the cluster state for one planning pass: servers in number order with their reports, and constant-time
//! lookup by name.

use crate::workload::template::template_of;
use api::{
    ClusterState, Name, Span, Timestamp,
    cluster::{
        index::{PlacementIndex, WorkloadSpec},
        server::{Liveness, ServerSpec},
        visits,
    },
    plan::{Placement, Wanted},
    report::{Health, InstanceReport, Phase, Report},
    spec::{JobSpec, PodTemplate, Restart},
};
use std::{cell::OnceCell, collections::HashMap};

/// How long after placement an instance may be missing from its server's report, because the assignment may still be in transit.
/// After that, the instance is assumed never to have started there.
pub(crate) const REPORT_GRACE: Span = Span::seconds(1);

/// The cluster state at one point in time, indexed for repeated lookups of servers and instances.
pub(crate) struct ClusterView<'a> {
    pub state: &'a ClusterState,
    pub now: Timestamp,
    /// All servers, ordered by server number.
    pub servers: Vec<ServerView<'a>>,
    by_name: HashMap<&'a str, usize>,
    placements: OnceCell<PlacementIndex>,
}

/// A server with its liveness and its latest report.
pub(crate) struct ServerView<'a> {
    pub spec: &'a ServerSpec,
    pub liveness: Liveness,
    pub report: Option<&'a Report>,
}

/// The state of an instance, derived from its server's liveness and latest report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObservedState {
    /// The instance's server is no longer in the cluster.
    NoServer,
    /// The instance's server is lost.
    Lost,
    /// The instance is ready, or was ready in the last report of a server that has stopped reporting.
    Serving,
    /// The instance is starting, frozen or stopped in place, or its server is not reporting at the moment.
    Pending,
    /// The instance is running, but its health checks fail.
    Unhealthy,
    /// The instance's process exited or could not be started.
    Ended,
    /// The instance's process exited successfully and will not be restarted.
    Completed,
    /// The instance's server is alive but does not report the instance.
    Absent,
}

/// Joins every server with its liveness and report. The three maps are sorted by the same key, so one merge pass is enough.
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

/// Whether a revision of a job runs to completion, as tasks, persistent jobs and those with the restart policy `on-failure` do.
/// The policy `no` alone does not count: a job created from a container usually inherits it, and must still keep running.
pub(crate) fn runs_to_completion(spec: &JobSpec, revision: u32) -> bool {
    let ends = |template: &PodTemplate| template.containers.first().is_some_and(|main| main.restart == Restart::OnFailure);
    spec.is_task_at(revision) || template_of(spec, revision).is_some_and(|own| own.persistent || ends(own))
}

impl<'a> ClusterView<'a> {
    pub fn new(state: &'a ClusterState, now: Timestamp) -> Self {
        let mut servers = server_views(state);
        servers.sort_by_key(|seen| seen.spec.number);
        Self::with_servers(state, now, servers)
    }

    fn with_servers(state: &'a ClusterState, now: Timestamp, servers: Vec<ServerView<'a>>) -> Self {
        let by_name = servers.iter().enumerate().map(|(index, seen)| (seen.spec.name.as_str(), index)).collect();
        Self { state, now, servers, by_name, placements: OnceCell::new() }
    }

    /// Returns a view that is cheap to build, and answers only questions about the instances of one server.
    pub fn of_server(state: &'a ClusterState, name: &Name) -> Self {
        let (liveness, report) = (state.liveness(name), state.reports.get(name).map(AsRef::as_ref));
        let servers = Vec::from_iter(state.servers.get(name).map(|spec| ServerView { spec, liveness, report }));
        Self::with_servers(state, Timestamp::default(), servers)
    }

    /// Returns the index of the stored placements.
    pub fn placements(&self) -> &PlacementIndex {
        self.placements.get_or_init(|| self.state.index())
    }

    /// Whether the instance is done when its process exits with code 0.
    fn runs_to_completion(&self, placement: &Placement) -> bool {
        let spec = self.placements().get(&placement.server, placement.id).and_then(|placed| placed.spec.as_ref());
        matches!(spec, Some(WorkloadSpec::Job(spec)) if runs_to_completion(spec, placement.revision))
    }

    /// Returns a server's position in `servers`.
    pub fn index(&self, name: &Name) -> Option<usize> {
        self.by_name.get(name.as_str()).copied()
    }

    /// Whether the server is in the cluster and alive.
    pub fn is_up(&self, name: &Name) -> bool {
        self.server(name).is_some_and(|server| server.liveness == Liveness::Alive)
    }

    pub fn server(&self, name: &Name) -> Option<&ServerView<'a>> {
        self.index(name).map(|index| &self.servers[index])
    }

    /// Returns the positions of the named servers, skipping any that are not in the cluster.
    pub fn indexes(&self, names: &[Name]) -> Vec<usize> {
        names.iter().filter_map(|name| self.index(name)).collect()
    }

    /// Returns the instance's entry in its server's latest report.
    pub fn report(&self, placement: &Placement) -> Option<&'a InstanceReport> {
        self.server(&placement.server)?.report?.instances.get(&placement.id)
    }

    /// Derives an instance's state from its server's liveness and latest report.
    pub fn observe(&self, placement: &Placement) -> ObservedState {
        visits::add(1);
        let Some(server) = self.server(&placement.server) else { return ObservedState::NoServer };
        let report = server.report.and_then(|report| report.instances.get(&placement.id));
        match (server.liveness, report) {
            (Liveness::Lost, _) => ObservedState::Lost,
            (_, Some(report))
                if placement.wanted == Wanted::Run && (placement.power.off || placement.power.is_ahead_of(report.asked)) =>
            {
                ObservedState::Pending
            }
            (_, Some(report)) if report.is_ready() => ObservedState::Serving,
            (Liveness::Unknown | Liveness::AgentAway, _) => ObservedState::Pending,
            (Liveness::Alive, Some(report)) if report.has_completed() && self.runs_to_completion(placement) => {
                ObservedState::Completed
            }
            (Liveness::Alive, Some(report)) => Self::observe_on_live_server(report),
            (Liveness::Alive, None) if server.report.is_some() => ObservedState::Absent,
            (Liveness::Alive, None) => ObservedState::Pending,
        }
    }

    /// Whether an instance is ready or presumed ready.
    pub fn is_ready_for_traffic(&self, placement: &Placement) -> bool {
        match self.observe(placement) {
            ObservedState::Serving => true,
            ObservedState::Pending => self.state.is_presumed_ready(placement),
            _ => false,
        }
    }

    fn observe_on_live_server(report: &InstanceReport) -> ObservedState {
        match (report.phase, report.health) {
            (Phase::Failed | Phase::Exited, _) => ObservedState::Ended,
            (Phase::Running, Health::Unhealthy) => ObservedState::Unhealthy,
            _ => ObservedState::Pending,
        }
    }

    /// Returns the next desired state (drain or stop) for an instance that is no longer needed. Returns `None` if the instance is
    /// already gone and its address is free.
    pub fn retire(&self, placement: &Placement) -> Option<Wanted> {
        if self.is_gone(placement, Wanted::Stop) {
            return None;
        }
        // An instance that never ran has no connections to drain.
        let runs = self.report(placement).is_some_and(|report| matches!(report.phase, Phase::Running | Phase::Stopping));
        let held = self.server(&placement.server).is_some_and(|server| server.liveness != Liveness::Alive);
        let next = if runs || held { Wanted::Drain } else { Wanted::Stop };
        Some(next.max(placement.wanted))
    }

    /// Whether the server may not have received the order to run this instance yet. The order has arrived if the server has ever
    /// reported the instance.
    pub fn may_be_in_transit(&self, placement: &Placement) -> bool {
        self.now.since(placement.placed) < REPORT_GRACE && !self.state.departed.contains(&placement.id)
    }

    /// Whether the instance would count as gone if its desired state were `wanted`. The placement of such an instance is removed.
    pub fn is_gone(&self, placement: &Placement, wanted: Wanted) -> bool {
        match self.observe(placement) {
            ObservedState::NoServer => true,
            ObservedState::Lost => wanted != Wanted::Run,
            ObservedState::Absent => wanted != Wanted::Run && !self.may_be_in_transit(placement),
            _ => placement.wanted == Wanted::Stop && self.has_ended_on_failing_disk(placement),
        }
    }

    /// Whether only the files of an instance are left, and its server cannot delete them. The agent deletes them once it can, as
    /// on a lost server that returns.
    fn has_ended_on_failing_disk(&self, placement: &Placement) -> bool {
        let report = self.server(&placement.server).and_then(|server| server.report).filter(|all| all.disk_problem().is_some());
        let own = report.and_then(|all| all.instances.get(&placement.id));
        own.is_some_and(|own| own.phase == Phase::Stopping && own.pid.is_none() && own.exit_code.is_some())
    }
}
