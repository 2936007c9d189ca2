//! Computes the API's views of containers, jobs and servers from the cluster state. Does no I/O.

mod census;

pub use census::Listed;

use api::{
    ClusterState, Name,
    cluster::server::{Liveness, ServerSpec},
    object::{ObjectKind, ObjectRef},
    plan::{Owner, Placement},
    primitives::quantity::Bytes,
    report::{Crash, Health, Phase, describe_exit_code},
    resource::{Record, ResourceContainer},
    spec::{ContainerSpec, JobSpec, NetworkMode, PodTemplate, Power},
    view::{ContainerDetail, ContainerView, InstanceDiagnosis, InstanceState, JobState, JobView, ServerView},
};
use census::Census;
use cluster::clock;
use plan::diagnosis::{self, Finding};
use std::sync::Arc;

/// Returns the view of a standalone container, which may have been deleted and still be on its server.
pub(crate) fn standalone(state: &ClusterState, name: &Name) -> Option<ContainerView> {
    if let Some(spec) = state.containers.get(name) {
        return Some(container(state, spec));
    }
    let mut view = ContainerView { name: name.to_string(), ..empty_view() };
    apply_placement(state, &mut view, state.container_plans.get(name)?.placement.as_ref()?);
    Some(diagnosed(view, Finding::in_state(InstanceState::Removing)))
}

/// Returns the view of the container or instance that has this placement.
pub fn of_placement(state: &ClusterState, owner: Owner<'_>, placement: &Placement) -> Option<ContainerView> {
    match owner {
        Owner::Container(name) => standalone(state, name),
        Owner::Job(name) => Some(instance(state, name, state.jobs.get(name), placement)),
    }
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
            apply_placement(state, &mut view, placement);
            view.address = plan::address(state, &spec.template, placement);
            view.ipv6 = plan::ipv6_addresses(state, placement, spec.template.network);
        }
        None => {
            view.message = plan.map(|plan| plan.waiting.join("; ")).filter(|why| !why.is_empty());
            view.stuck = view.message.is_some() && plan::is_stuck(state, &spec.template);
        }
    }
    let mut found = diagnosis::of_container(state, spec, clock::now());
    if let Some(placement) = placement {
        found.diagnosis = diagnosis::listed::instance(state, Owner::Container(&spec.name), placement, found.diagnosis);
    }
    of_current_run(view, found)
}

fn of_current_run(mut view: ContainerView, found: Finding<'_>) -> ContainerView {
    // While a requested restart is pending, the outcome of the previous run no longer applies.
    if found.reported == InstanceState::Pending && found.report.is_none() {
        (view.phase, view.message, view.exit_code, view.last_lines) = (Some(Phase::Pending), None, None, Vec::new());
    }
    diagnosed(view, found)
}

fn diagnosed(view: ContainerView, found: Finding<'_>) -> ContainerView {
    ContainerView { state: found.reported, diagnosis: Some(found.diagnosis), recovering: found.is_recovering, ..view }
}

/// Returns the status of each container that the cluster runs for a resource. A job of the resource is represented by one
/// instance, a healthy one if possible.
pub fn record_containers(state: &ClusterState, record: &Record) -> Vec<ResourceContainer> {
    let own = state.owners.iter().filter(|(_, (kind, of))| (*kind, of) == (record.spec.kind(), &record.name));
    let one = |name: &Name| {
        let serves = |seen: &ContainerView| seen.state == InstanceState::Running && seen.health == Some(Health::Healthy);
        let seen = match state.containers.get(name) {
            Some(spec) if is_outdated(state, spec) => {
                diagnosed(ContainerView { message: None, ..container(state, spec) }, Finding::in_state(InstanceState::Pending))
            }
            Some(spec) => container(state, spec),
            None => {
                let job = job(state, name)?;
                let diagnosis = Some(InstanceDiagnosis { state: InstanceState::Waiting, problem: job.diagnosed().problem });
                job.instances.into_iter().max_by_key(serves).unwrap_or(ContainerView { diagnosis, ..empty_view() })
            }
        };
        // Like keepalived, the container of a provider's address does its work while it stands by with failing checks.
        let stands_by = seen.state == InstanceState::NotReady
            && record.spec.floating_ip().is_some()
            && state.containers.get(name).is_some_and(|spec| spec.template.network == NetworkMode::Host);
        let exit_code = seen.exit_code.filter(|_| seen.state == InstanceState::BackOff);
        let report = seen.server.as_ref().zip(seen.id).and_then(|(server, id)| state.reports.get(server)?.instances.get(&id));
        let summary = ResourceContainer {
            name: name.clone(),
            serves: serves(&seen) || stands_by,
            server: seen.server,
            address: seen.address,
            state: seen.state,
            diagnosis: seen.diagnosis,
            message: seen.message.or_else(|| exit_code.map(|code| format!("it has exited with code {code}"))),
        };
        Some(with_cause(summary, report.and_then(|report| report.last_crash.as_ref())))
    };
    own.filter_map(|(name, _)| one(name)).collect()
}

/// Explains why a container waits for a restart, if its summary has no message. After a crash, the message describes that crash.
/// Otherwise the container counts as pending, because the agent has stopped it, for example when its lease expired.
fn with_cause(summary: ResourceContainer, crash: Option<&Crash>) -> ResourceContainer {
    match crash {
        _ if summary.state != InstanceState::BackOff || summary.message.is_some() => summary,
        Some(crash) => {
            let ended = || format!("its program ended with {}", describe_exit_code(crash.exit_code));
            ResourceContainer { message: Some(crash.message.clone().unwrap_or_else(ended)), ..summary }
        }
        None => ResourceContainer { state: InstanceState::Pending, ..summary },
    }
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
    apply_placement(state, &mut view, placement);
    view.address = template.map_or(view.address, |template| plan::address(state, template, placement));
    view.ipv6 = template.map(|template| plan::ipv6_addresses(state, placement, template.network)).unwrap_or_default();
    if let Some(report) = template.filter(|own| own.has_separate_services()).and_then(|_| state.report_of(placement)) {
        for (container, own) in &report.containers {
            view.runs.insert(container.clone(), api::view::ServiceRun { started: own.started, exit_code: own.exit_code });
        }
    }
    let found = state.job_plans.get(job).map(|plan| diagnosis::of_instance(state, plan, placement, clock::now()));
    let found = found.map(|found| spec.map_or(found, |spec| found.with_requests(spec, placement)));
    let mut found = found.unwrap_or(Finding::in_state(InstanceState::Removing));
    found.diagnosis = diagnosis::listed::instance(state, Owner::Job(job), placement, found.diagnosis);
    of_current_run(view, found)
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
        diagnosis: None,
        message: None,
        last_lines: Vec::new(),
        pid: None,
        apparmor: None,
        created: None,
        started: None,
        exit_code: None,
        oom_killed: false,
        was_killed: false,
        restarts: 0,
        revision: 0,
        publish: Vec::new(),
        labels: Default::default(),
        limits: Default::default(),
        limits_in_force: None,
        leases: Vec::new(),
        ipv6: Default::default(),
        runs: Default::default(),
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

fn apply_placement(state: &ClusterState, view: &mut ContainerView, placement: &Placement) {
    view.id = Some(placement.id);
    view.server = Some(placement.server.clone());
    view.address = Some(placement.address);
    view.wanted = Some(placement.wanted);
    view.leases.clone_from(&placement.leases);
    if let Some(report) = state.report_of(placement) {
        view.phase = Some(report.phase);
        view.health = Some(report.health);
        view.message = report.message.clone();
        view.last_lines = report.last_lines.clone();
        view.pid = report.pid;
        view.apparmor.clone_from(&report.apparmor);
        view.started = report.started;
        view.exit_code = report.exit_code;
        view.oom_killed = report.exit_code.is_some() && report.starved > 0;
        view.was_killed = report.was_killed;
        view.restarts = report.restarts;
        view.limits_in_force = report.limits.first().cloned();
    }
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
    let (Census { running, healthy, recovering, placements, waiting, totals }, found) = Census::take(state, &spec, listed);
    let instances = placements.into_iter().map(|placement| instance(state, name, state.jobs.get(name), placement)).collect();
    let (count, completed) = diagnosis::slot_counts(state, &spec);
    spec.count = count;
    let hold = plan.and_then(|plan| plan.hold.clone()).filter(|hold| hold.revision == spec.revision);
    let waits = hold.is_some() || plan.is_some_and(|plan| plan.waiting.iter().any(|waiting| waiting.after.is_some()));
    let stuck_because = if waits { plan::stuck_reasons(state, &spec) } else { Vec::new() };
    Some(JobView {
        diagnosis: Some(diagnosis::listed::job(state, &spec, found, clock::now())),
        asleep: found.state == JobState::Asleep,
        awaits_servers: plan::fleets::awaits_servers(state, name, clock::now()),
        stuck: !stuck_because.is_empty(),
        stuck_because,
        recovering,
        hold,
        task_status: plan::task_status(state, &spec).cloned(),
        spec,
        healthy,
        running,
        completed,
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
        reserved_gpus: plan::workload::gpus::reserved(state, spec),
        usage: Default::default(),
        problems: Vec::new(),
        coded_problems: Vec::new(),
        metadata: state.metadata_of(&ObjectRef::new(ObjectKind::Server, &spec.name)),
    };
    if let Some(report) = state.reports.get(&spec.name) {
        view.usage = report.usage.clone();
        view.set_problems(plan::network::paths::server_problems(state, &spec.name));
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

#[cfg(test)]
mod tests {
    use crate::state::view::{self, Listed, with_cause};
    use api::{InstanceId, Timestamp, report::Crash, resource::ResourceContainer, view::InstanceState};
    use std::sync::Arc;

    #[tokio::test]
    async fn views_show_a_crash_loop_while_its_instance_runs() {
        let (mut state, name, id) = (cluster::sample::cluster().await.state(), "web".parse().unwrap(), InstanceId(0xab));
        let plan = Arc::make_mut(state.job_plans.get_mut("web").unwrap());
        plan.failures.clear();
        plan.placements = vec![plan.placements[0].clone()].into();
        plan.placements[0].id = id;
        for (seconds_before_crash, seconds_since, expected) in [(2, 0, true), (2, 60, false), (3600, 0, false)] {
            let at = Timestamp(cluster::clock::now().0 - seconds_since * 1000);
            let report = Arc::make_mut(state.reports.get_mut("s1").unwrap()).instances.get_mut(&id).unwrap();
            report.last_crash = Some(Crash { at, exit_code: 1, message: None });
            report.previous_start = Some(Timestamp(at.0 - seconds_before_crash * 1000));
            report.started = Some(Timestamp(at.0 + 1));
            assert_eq!(view::job(&state, &name).unwrap().instances[0].recovering, expected);
            let in_list = view::job_with(&state, &name, Listed::Slots(0, 0)).unwrap();
            assert_eq!((in_list.running, in_list.recovering), (1, expected));
            assert_eq!(in_list.diagnosed().healthy, u32::from(!expected));
        }
    }

    #[test]
    fn a_back_off_has_a_cause_or_is_no_failure() {
        let (name, state) = ("db".parse().unwrap(), InstanceState::BackOff);
        let silent =
            ResourceContainer { name, server: None, address: None, state, diagnosis: None, serves: false, message: None };
        assert_eq!(with_cause(silent.clone(), None).state, InstanceState::Pending);
        let crashed = with_cause(silent.clone(), Some(&Crash { at: Timestamp::default(), exit_code: 3, message: None }));
        assert_eq!((crashed.state, crashed.message.as_deref()), (state, Some("its program ended with exit code 3")));
        assert_eq!(with_cause(ResourceContainer { message: Some("no room".to_owned()), ..silent }, None).state, state);
    }
}
