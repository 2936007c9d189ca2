//! Computes the API's views of containers, jobs and servers from the cluster state. Does no I/O.

use crate::{
    jobs::{Census, Listed},
    recovery::{Expectation, expectation},
};
use api::{
    ClusterState, Name,
    cluster::server::{Liveness, ServerSpec},
    object::{ObjectKind, ObjectRef},
    plan::{Owner, Placement, Wanted},
    primitives::quantity::Bytes,
    report::{Health, InstanceReport, Phase},
    resource::{Record, ResourceContainer},
    spec::{ContainerSpec, JobSpec, PodTemplate, Power},
    view::{ContainerDetail, ContainerView, InstanceState, JobView, ServerView},
};
use std::sync::Arc;

/// Returns the view of a standalone container, which may have been deleted and still be on its server.
pub(crate) fn standalone(state: &ClusterState, name: &Name) -> Option<ContainerView> {
    if let Some(spec) = state.containers.get(name) {
        return Some(container(state, spec));
    }
    let mut view = ContainerView { name: name.to_string(), ..empty_view() };
    apply_placement(state, &mut view, state.container_plans.get(name)?.placement.as_ref()?, Expectation::Idle);
    Some(ContainerView { state: InstanceState::Removing, ..view })
}

/// Returns the view of the container or instance that has this placement.
pub fn of_placement(state: &ClusterState, owner: Owner<'_>, placement: &Placement) -> Option<ContainerView> {
    match owner {
        Owner::Container(name) => standalone(state, name),
        Owner::Job(name) => Some(instance(state, name, state.jobs.get(name), placement)),
    }
}

/// Counts the instances of these jobs, including those of a deleted job that are still being removed.
pub fn instance_count(state: &ClusterState, jobs: &[Name]) -> usize {
    jobs.iter().filter_map(|job| state.job_plans.get(job)).map(|plan| plan.placements.len()).sum()
}

/// Returns the view of a standalone container.
pub fn container(state: &ClusterState, spec: &ContainerSpec) -> ContainerView {
    let plan = state.container_plans.get(&spec.name);
    let placement = plan.and_then(|plan| plan.placement.as_ref());
    let mut view = view_from_template(spec.name.to_string(), &spec.template);
    view.created = Some(spec.created);
    view.server = spec.server.clone();
    view.metadata = state.metadata_of(&ObjectRef::new(ObjectKind::Container, &spec.name));
    match placement {
        Some(placement) => {
            let expected = if spec.power == Power::On { Expectation::Run } else { Expectation::Idle };
            apply_placement(state, &mut view, placement, expected);
            view.address = plan::address(state, &spec.template, placement);
            view.ipv6 = plan::ipv6_addresses(state, placement, spec.template.network);
            let asked = state.report_of(placement).and_then(|report| report.asked);
            if spec.power == Power::On && asked.is_some_and(|asked| asked < spec.restarts) {
                mark_restart_pending(&mut view);
            }
        }
        None => {
            view.message = plan.map(|plan| plan.waiting.join("; ")).filter(|why| !why.is_empty());
            view.stuck = view.message.is_some() && plan::is_stuck(state, &spec.template);
        }
    }
    if spec.power == Power::Off && !view.is_server_lost() && matches!(view.phase, None | Some(Phase::Exited)) {
        view.state = InstanceState::Stopped;
    }
    view
}

/// Shows an exited or failed container as pending, because its server has not begun the requested restart yet. The outcome of the
/// previous run no longer applies.
fn mark_restart_pending(view: &mut ContainerView) {
    if matches!(view.phase, Some(Phase::Exited | Phase::Failed | Phase::BackOff)) && !view.is_server_lost() {
        (view.phase, view.state) = (Some(Phase::Pending), InstanceState::Pending);
        (view.message, view.exit_code, view.last_lines) = (None, None, Vec::new());
    }
}

/// Returns the status of each container that the cluster runs for a resource. A job of the resource is represented by one
/// instance, a healthy one if possible.
pub fn record_containers(state: &ClusterState, record: &Record) -> Vec<ResourceContainer> {
    let own = state.owners.iter().filter(|(_, (kind, of))| (*kind, of) == (record.spec.kind(), &record.name));
    let one = |name: &Name| {
        let serves = |seen: &ContainerView| seen.state == InstanceState::Running && seen.health == Some(Health::Healthy);
        let seen = match state.containers.get(name) {
            Some(spec) if is_outdated(state, spec) => {
                ContainerView { state: InstanceState::Pending, message: None, ..container(state, spec) }
            }
            Some(spec) => container(state, spec),
            None => job(state, name)?
                .instances
                .into_iter()
                .max_by_key(serves)
                .or(Some(view_from_template(name.to_string(), &state.jobs.get(name)?.template)))?,
        };
        Some(ResourceContainer {
            name: name.clone(),
            serves: serves(&seen),
            server: seen.server,
            address: seen.address,
            state: seen.state,
            message: seen.message,
        })
    };
    own.filter_map(|(name, _)| one(name)).collect()
}

/// Returns the instances of a container or job whose updated config or secret files have not been delivered, each with the
/// reason.
pub fn undelivered(state: &ClusterState, user: &Name) -> impl Iterator<Item = (String, String)> {
    let lone = state.containers.get(user).map(|spec| container(state, spec));
    let instances = job(state, user).into_iter().flat_map(|job| job.instances);
    lone.into_iter().chain(instances).filter_map(|view| {
        let report = state.reports.get(view.server.as_ref()?)?.instances.get(&view.id?)?;
        report.undelivered.then_some((view.name, view.message?))
    })
}

/// Whether the container's placement or report still describes an earlier container of the same name, or the run before a
/// restart.
pub(crate) fn is_outdated(state: &ClusterState, spec: &ContainerSpec) -> bool {
    let Some(placement) = state.container_plans.get(&spec.name).and_then(|plan| plan.placement.as_ref()) else { return false };
    let asked = state.report_of(placement).and_then(|report| report.asked);
    let restarts = spec.power == Power::On && state.liveness(&placement.server) != Liveness::Lost;
    !placement.belongs_to(spec.created) || restarts && asked.is_some_and(|asked| asked < spec.restarts)
}

fn instance(state: &ClusterState, job: &Name, spec: Option<&Arc<JobSpec>>, placement: &Placement) -> ContainerView {
    let name = format!("{job}/{}", placement.slot);
    let template = spec.and_then(|spec| plan::template_of(spec, placement.revision));
    let mut view = match template {
        Some(template) => view_from_template(name, template),
        None => ContainerView { name, ..empty_view() },
    };
    view.job = Some(job.clone());
    view.slot = placement.slot;
    view.revision = placement.revision;
    view.created = Some(placement.placed);
    view.metadata = state.instance_metadata(Owner::Job(job), placement);
    let expected = state.job_plans.get(job).map_or(Expectation::Idle, |plan| expectation(plan, placement.slot));
    apply_placement(state, &mut view, placement, expected);
    view.address = template.map_or(view.address, |template| plan::address(state, template, placement));
    view.ipv6 = template.map(|template| plan::ipv6_addresses(state, placement, template.network)).unwrap_or_default();
    view
}

fn empty_view() -> ContainerView {
    ContainerView {
        name: String::new(),
        id: None,
        job: None,
        slot: 1,
        kind: Default::default(),
        image: String::new(),
        digest: None,
        server: None,
        address: None,
        state: InstanceState::Waiting,
        phase: None,
        wanted: None,
        health: None,
        checked: false,
        stuck: false,
        recovering: false,
        message: None,
        last_lines: Vec::new(),
        pid: None,
        created: None,
        started: None,
        exit_code: None,
        restarts: 0,
        revision: 0,
        publish: Vec::new(),
        labels: Default::default(),
        limits: Default::default(),
        limits_in_force: None,
        leases: Vec::new(),
        ipv6: Default::default(),
        metadata: None,
    }
}

fn view_from_template(name: String, template: &PodTemplate) -> ContainerView {
    let mut view = ContainerView { name, publish: template.publish.clone(), labels: template.labels.clone(), ..empty_view() };
    if let Some(first) = template.containers.first() {
        view.kind = first.kind;
        view.image = first.image.name.clone();
        view.digest = first.image.digest.clone();
        view.limits = first.limits.clone();
        view.checked = first.check().is_some();
    }
    view
}

fn apply_placement(state: &ClusterState, view: &mut ContainerView, placement: &Placement, expected: Expectation) {
    view.id = Some(placement.id);
    view.server = Some(placement.server.clone());
    view.address = Some(placement.address);
    view.wanted = Some(placement.wanted);
    view.leases.clone_from(&placement.leases);
    let report = state.report_of(placement);
    if let Some(report) = report {
        view.phase = Some(report.phase);
        view.health = Some(report.health);
        view.message = report.message.clone();
        view.last_lines = report.last_lines.clone();
        view.pid = report.pid;
        view.started = report.started;
        view.exit_code = report.exit_code;
        view.restarts = report.restarts;
        view.limits_in_force = report.limits.first().cloned();
    }
    view.state = instance_state(state.liveness(&placement.server), placement.wanted, report);
    view.recovering = !view.is_server_lost() && expected.is_recovering(placement, report, cluster::clock::now());
}

/// Derives an instance's displayed state from its server's liveness, its desired state and its report.
pub(crate) fn instance_state(liveness: Liveness, wanted: Wanted, report: Option<&InstanceReport>) -> InstanceState {
    if matches!(liveness, Liveness::Lost) {
        return InstanceState::Unknown;
    }
    let Some(report) = report else {
        return if wanted == Wanted::Stop { InstanceState::Stopping } else { InstanceState::Placed };
    };
    InstanceState::from_report(wanted, report)
}

/// Adds the template and the image configuration to a container's view. Returns `None` if the container is being removed and its
/// spec no longer exists.
pub fn detail(state: &ClusterState, view: ContainerView) -> Option<ContainerDetail> {
    let lone = state.containers.get(view.name.as_str()).filter(|_| view.job.is_none());
    let job = view.job.as_ref().and_then(|job| state.jobs.get(job));
    let template = match (lone, job) {
        (Some(spec), _) => &spec.template,
        (None, Some(spec)) => plan::template_of(spec, view.revision)?,
        (None, None) => return None,
    };
    let image = view.digest.as_ref().and_then(|digest| state.images.values().find(|image| image.digest == *digest));
    Some(ContainerDetail {
        template: Arc::clone(template),
        image_config: image.map(|image| image.config.clone()),
        remove_on_exit: lone.is_some_and(|spec| spec.remove_on_exit),
        view,
    })
}

/// Returns the view of a job with its instances, or `None` if the job does not exist.
pub fn job(state: &ClusterState, name: &Name) -> Option<JobView> {
    job_with(state, name, Listed::ALL)
}

/// Returns a view of a job that is enough to judge its progress and outcome.
pub fn brief_job(state: &ClusterState, name: &Name) -> Option<JobView> {
    job_with(state, name, Listed::Brief)
}

/// Returns the view of a job with a selection of its instances.
pub fn job_with(state: &ClusterState, name: &Name, listed: Listed) -> Option<JobView> {
    let plan = state.job_plans.get(name);
    let (mut spec, deleting) = match state.jobs.get(name) {
        Some(spec) => (spec.as_ref().clone(), false),
        None => return None,
    };
    let revision = plan::effective_revision(&spec, plan.map(AsRef::as_ref));
    let Census { running, healthy, recovering, placements, waiting, totals } =
        plan.map(|plan| Census::take(state, plan, revision, listed)).unwrap_or_default();
    let instances = placements.into_iter().map(|placement| instance(state, name, state.jobs.get(name), placement)).collect();
    let servers = spec.placement.global.then(|| plan::eligible_servers(state, &spec));
    spec.count = servers.as_ref().map_or(spec.count, |servers| u32::try_from(servers.len()).unwrap_or(u32::MAX));
    let is_wanted = |slot: u32| servers.as_ref().map_or(slot <= spec.count, |servers| servers.contains(&slot));
    let completed =
        plan.map_or(0, |plan| plan.completed.iter().filter(|done| done.revision == revision && is_wanted(done.slot)).count());
    let hold = plan.and_then(|plan| plan.hold.clone()).filter(|hold| hold.revision == spec.revision);
    let waits = hold.is_some() || plan.is_some_and(|plan| plan.waiting.iter().any(|waiting| waiting.after.is_some()));
    let stuck_because = if waits { plan::stuck_reasons(state, &spec) } else { Vec::new() };
    Some(JobView {
        asleep: spec.count == 0 && !spec.stopped && plan::autoscale::rule_of(state, name).is_some(),
        awaits_servers: plan::fleets::awaits_servers(state, name, cluster::clock::now()),
        stuck: !stuck_because.is_empty(),
        stuck_because,
        recovering,
        hold,
        task_status: plan::task_status(state, &spec).cloned(),
        spec,
        healthy,
        running,
        completed: u32::try_from(completed).unwrap_or(u32::MAX),
        waiting,
        totals,
        last_failure: plan.and_then(|plan| plan.last_failure.clone()),
        rollout: plan.and_then(|plan| plan.rollout.clone()),
        instances,
        deleting,
        metadata: state.metadata_of(&ObjectRef::new(ObjectKind::Job, name)),
    })
}

/// Returns the view of a server, with its usage and the resources that its instances reserve.
pub fn server(state: &ClusterState, spec: &ServerSpec) -> ServerView {
    let mut view = ServerView {
        spec: spec.clone(),
        witness: state.membership.members.get(&spec.name) == Some(&api::cluster::managers::MemberRole::Witness),
        liveness: state.liveness(&spec.name),
        instances: 0,
        reserved_memory: Bytes(0),
        reserved_cpu: 0,
        usage: Default::default(),
        problems: Vec::new(),
        metadata: state.metadata_of(&ObjectRef::new(ObjectKind::Server, &spec.name)),
    };
    if let Some(report) = state.reports.get(&spec.name) {
        view.usage = report.usage.clone();
        view.problems = report.problems.clone();
    }
    if let Some(placements) = state.index().server(&spec.name) {
        let (memory, cpu) = placements.reserved();
        (view.instances, view.reserved_memory, view.reserved_cpu) = (placements.count(), memory, cpu.0);
    }
    view
}

/// Returns the pod template that a placement runs.
pub fn template<'a>(state: &'a ClusterState, owner: Owner<'_>, placement: &Placement) -> Option<&'a Arc<PodTemplate>> {
    match owner {
        Owner::Container(name) => state.containers.get(name).map(|spec| &spec.template),
        Owner::Job(name) => state.jobs.get(name).and_then(|spec| plan::template_of(spec, placement.revision)),
    }
}
