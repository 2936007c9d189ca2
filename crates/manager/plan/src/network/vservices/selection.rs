//! Finds the instances that a virtual service selects.

use crate::{
    network::address::instance_at,
    planner::cluster_view::{ClusterView, ObservedState},
    workload::{
        Workload,
        template::{template_of, templates},
    },
};
use api::{
    ClusterState, Name, Timestamp,
    plan::{Owner, Placement, Placements, Wanted},
    project::{ProjectId, ProjectScope},
    resource::{
        Vservice,
        vservice::{INSTANCE_LABEL, JOB_LABEL, ListedEndpoint},
    },
    spec::{InstanceLabels, JobSpec, NetworkMode, PodTemplate},
};
use std::net::{IpAddr, Ipv4Addr};

/// An instance that a virtual service selects, and that is meant to run.
#[derive(Clone, Debug)]
pub struct Endpoint<'a> {
    pub owner: Owner<'a>,
    pub placement: &'a Placement,
    /// The template of the instance's own revision.
    pub template: &'a PodTemplate,
    /// The instance's name, without a project's prefix.
    pub name: String,
    pub address: Ipv4Addr,
    /// Whether the instance itself is ready. A service with `unready` also uses the others.
    pub ready: bool,
    /// The target of each of the service's ports, in their order, or `None` for a name that the instance lacks.
    pub ports: Vec<Option<u16>>,
}

/// Returns the endpoints of the service with this stored name, ordered by workload and slot.
pub fn endpoints<'a>(state: &'a ClusterState, name: &Name, spec: &Vservice) -> Vec<Endpoint<'a>> {
    let view = ClusterView::new(state, Timestamp::default());
    candidates(state, name.project(), spec)
        .into_iter()
        .flat_map(|owner| endpoints_of(&view, spec, owner, state.placements_of(owner)))
        .collect()
}

/// Whether an instance that a service of the project could select has this address.
pub fn is_in_project(state: &ClusterState, project: ProjectId, address: Ipv4Addr) -> bool {
    has_instance_at(&ClusterView::new(state, Timestamp::default()), project, address)
}

fn has_instance_at(view: &ClusterView<'_>, project: ProjectId, address: Ipv4Addr) -> bool {
    let workload = instance_at(view.state, view.placements(), address).map(|placed| placed.workload.name());
    workload.is_some_and(|name| name.project() == project && !view.state.owners.contains_key(name))
}

/// Returns the listed endpoints that get a service's connections. The address of a former instance may now be another project's.
pub(crate) fn listed<'a>(view: &ClusterView<'_>, project: ProjectId, spec: &'a Vservice) -> Vec<&'a ListedEndpoint> {
    spec.endpoints.iter().filter(|one| !one.in_project || has_instance_at(view, project, one.address)).collect()
}

/// Whether the virtual address of any service may lead to a job.
pub(crate) fn routes_to_job(state: &ClusterState, job: &Name) -> bool {
    Vservice::in_scope(&state.records, ProjectScope::One(job.project()))
        .any(|(_, spec)| spec.address.is_some() && may_select(state, spec, Owner::Job(job)))
}

/// Returns the workloads of a project for which [`may_select`] holds.
pub(super) fn candidates<'a>(state: &'a ClusterState, project: ProjectId, spec: &Vservice) -> Vec<Owner<'a>> {
    let jobs = project.entries(&state.jobs).map(|(name, _)| Owner::Job(name));
    let containers = project.entries(&state.containers).map(|(name, _)| Owner::Container(name));
    jobs.chain(containers).filter(|owner| may_select(state, spec, *owner)).collect()
}

/// Whether any revision of a workload has the labels that a service selects. The containers of resources are never selected,
/// because a resource decides itself where it can be reached.
pub(crate) fn may_select(state: &ClusterState, spec: &Vservice, owner: Owner<'_>) -> bool {
    let has_labels = match owner {
        Owner::Job(name) => state.jobs.get(name).is_some_and(|job| {
            let mut changes = job.relabelled.iter().map(Some).chain([None]);
            changes.any(|changes| templates(job).any(|template| selects(spec, Labels { owner, template, changes }, None)))
        }),
        Owner::Container(name) => state
            .containers
            .get(name)
            .is_some_and(|own| selects(spec, Labels { owner, template: &own.template, changes: None }, None)),
    };
    has_labels && !state.owners.contains_key(owner.name())
}

/// Whether a service selects an instance. Without a name, the requirements on the name count as met.
fn selects(spec: &Vservice, labels: Labels<'_>, name: Option<&str>) -> bool {
    let Some(selector) = spec.selector.as_ref().filter(|_| spec.alias.is_none()) else { return false };
    selector.0.iter().all(|requirement| match requirement.key.as_str() {
        INSTANCE_LABEL => name.is_none() || requirement.accepts(name),
        key => requirement.accepts(labels.get(key)),
    })
}

/// Whether a service selects an instance of a job, even if that instance is no longer meant to run.
pub(crate) fn selects_instance(state: &ClusterState, spec: &Vservice, job: &JobSpec, placement: &Placement) -> bool {
    let owner = Owner::Job(&job.name);
    template_of(job, placement.revision).is_some_and(|template| {
        selects(spec, Labels::of(state, owner, template, placement), Some(&instance_name(owner, template, placement)))
    })
}

/// Returns a service's endpoints among some instances of one workload. In each slot, the newest ready instance comes last.
pub(super) fn endpoints_of<'a>(
    view: &ClusterView<'a>,
    spec: &Vservice,
    owner: Owner<'_>,
    among: Placements<'a>,
) -> Vec<Endpoint<'a>> {
    let Some(workload) = Workload::find(view.state, owner).filter(|found| !found.is_powered_off()) else { return Vec::new() };
    let endpoint = |placement: &'a Placement| {
        let template: &'a PodTemplate = workload.template_of(placement)?.as_ref();
        let (name, observed) = (instance_name(owner, template, placement), view.observe(placement));
        let is_gone = matches!(observed, ObservedState::NoServer | ObservedState::Lost | ObservedState::Completed);
        if is_gone || !selects(spec, Labels::of(view.state, workload.owner(), template, placement), Some(&name)) {
            return None;
        }
        let address = match (template.network, view.server(&placement.server)?.spec.address) {
            (NetworkMode::Host, IpAddr::V4(address)) => address,
            (NetworkMode::Host | NetworkMode::None, _) => return None,
            (network, _) => placement.primary_address(network)?,
        };
        let ports = spec.ports.iter().map(|port| port.target_in(&template.ports)).collect();
        let ready = view.is_ready_for_traffic(placement);
        Some(Endpoint { owner: workload.owner(), placement, template, name, address, ready, ports })
    };
    let running = among.iter().filter(|one| one.wanted == Wanted::Run && !workload.is_predecessor(one));
    let mut all: Vec<_> = running.filter_map(endpoint).collect();
    all.sort_by_key(|one| (one.placement.slot, one.ready, one.placement.id));
    all
}

/// The labels of an instance, as selectors see them.
#[derive(Clone, Copy)]
pub(crate) struct Labels<'a> {
    owner: Owner<'a>,
    template: &'a PodTemplate,
    changes: Option<&'a InstanceLabels>,
}

impl<'a> Labels<'a> {
    pub fn of(state: &'a ClusterState, owner: Owner<'a>, template: &'a PodTemplate, placement: &Placement) -> Self {
        let changes =
            if let Owner::Job(job) = owner { state.jobs.get(job).and_then(|job| job.labels_of(placement.id)) } else { None };
        Self { owner, template, changes }
    }

    pub fn get(self, key: &str) -> Option<&'a str> {
        match (self.owner, self.changes.and_then(|changes| changes.labels.get(key))) {
            (Owner::Job(job), _) if key == JOB_LABEL => Some(job.local()),
            (_, Some(changed)) => changed.as_deref(),
            _ => self.template.labels.get(key).map(String::as_str),
        }
    }
}

pub(crate) fn instance_name(owner: Owner<'_>, template: &PodTemplate, placement: &Placement) -> String {
    match (&template.instance_name, owner) {
        (Some(naming), _) => naming.of(placement.slot, placement.id),
        (None, Owner::Job(job)) => format!("{}-{}", job.local(), placement.slot),
        (None, Owner::Container(name)) => name.local().to_owned(),
    }
}
