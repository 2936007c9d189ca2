//! Adds up what a project has requested. The cost does not depend on other projects.

use crate::workload::{
    runs,
    slots::eligible_servers,
    template::{effective_revision, template_of},
};
use api::{
    ClusterState, Name,
    plan::RolloutState,
    project::{ProjectId, ProjectUsage},
    resource::Kind,
    spec::{JobSpec, Limits, PodTemplate, PortRange, PublishedPort},
    volume::anonymous,
};
use std::collections::BTreeSet;

/// A project's usage, and what cannot be counted because it has no limit.
#[derive(Default)]
pub(super) struct Tally {
    pub usage: ProjectUsage,
    /// The number of instances without a CPU limit.
    pub without_cpu: u64,
    /// The number of instances without a memory limit.
    pub without_memory: u64,
    /// The names of the volumes without a size. An anonymous volume is listed as `PATH of job NAME`.
    pub without_size: BTreeSet<String>,
    ports: BTreeSet<PortRange>,
}

/// Returns what counts against a project's quota.
pub fn usage(state: &ClusterState, project: ProjectId) -> ProjectUsage {
    Tally::of(state, project).usage
}

impl Tally {
    pub fn of(state: &ClusterState, project: ProjectId) -> Self {
        let mut tally = Self::default();
        for (name, spec) in project.entries(&state.containers) {
            tally.add_instances(&[spec.template.as_ref()], 1);
            tally.add_template(state, name, &spec.template, 1);
        }
        project.entries(&state.jobs).for_each(|(_, spec)| tally.add_job(state, spec));
        for (name, volume) in project.entries(&state.volumes) {
            let copies = u64::from(volume.replication.map_or(1, |replication| replication.copies));
            let bytes = volume.storage.size.unwrap_or_default().0.saturating_mul(copies);
            tally.usage.storage.0 = tally.usage.storage.0.saturating_add(bytes);
            tally.without_size.extend(volume.storage.size.is_none().then(|| name.clone()));
        }
        tally.ports.extend(project.entries(&state.forwards).map(|(_, forward)| forward.route.ports()));
        let vservices = api::resource::Vservice::in_scope(&state.records, api::project::ProjectScope::One(project));
        tally.ports.extend(vservices.flat_map(|(_, spec)| spec.host_ports()));
        tally.usage.ports = tally.ports.iter().map(|range| u64::from(range.count())).sum();
        tally
    }

    fn add_job(&mut self, state: &ClusterState, spec: &JobSpec) {
        let (count, plan) = (instances(state, spec), state.job_plans.get(&spec.name).map(AsRef::as_ref));
        let in_force = effective_revision(spec, plan);
        let template = template_of(spec, in_force).unwrap_or(&spec.template);
        // The planner can roll an upgrade back without a transaction, so the previous revision counts until the upgrade has ended.
        let rollout = plan.and_then(|plan| plan.rollout.as_ref()).filter(|one| matches!(one.state, RolloutState::Running));
        let placed = plan.into_iter().flat_map(|plan| &plan.placements).map(|placement| placement.revision);
        let revisions: BTreeSet<u32> = placed.chain(rollout.map(|one| one.from)).chain([in_force]).collect();
        let templates: Vec<&PodTemplate> =
            revisions.into_iter().filter_map(|revision| template_of(spec, revision)).map(AsRef::as_ref).collect();
        self.add_instances(&templates, count);
        self.add_template(state, &spec.name, template, count);
        let job = spec.run.as_ref().map_or(&spec.name, |run| &run.job);
        let paths = template.containers.iter().flat_map(|container| anonymous::paths(container, &[]));
        let named = template.containers.iter().flat_map(|container| &container.slot_mounts).map(|mount| mount.target.as_str());
        self.without_size.extend(paths.chain(named).map(|path| format!("{path} of job {job}")));
    }

    /// Adds instances that may run any of these templates.
    fn add_instances(&mut self, templates: &[&PodTemplate], count: u64) {
        let total = |amount: fn(&Limits) -> u64| {
            templates.iter().map(|template| pod_limit(template, amount)).max().unwrap_or(0).saturating_mul(count)
        };
        let cpu = total(|limits| u64::from(limits.cpu.unwrap_or_default().0));
        self.usage.cpu.0 = self.usage.cpu.0.saturating_add(u32::try_from(cpu).unwrap_or(u32::MAX));
        self.usage.memory.0 = self.usage.memory.0.saturating_add(total(|limits| limits.memory.unwrap_or_default().0));
        self.usage.instances += count;
        self.ports.extend(templates.iter().flat_map(|template| &template.publish).map(PublishedPort::host_ports));
    }

    /// Adds what a workload leaves unlimited.
    fn add_template(&mut self, state: &ClusterState, name: &Name, template: &PodTemplate, count: u64) {
        // Of the managed services, only databases have settings for limits.
        if state.owners.get(name).is_some_and(|(kind, _)| *kind != Kind::Db) {
            return;
        }
        self.without_cpu += count * u64::from(template.containers.iter().any(|one| one.limits.cpu.is_none()));
        self.without_memory += count * u64::from(template.containers.iter().any(|one| one.limits.memory.is_none()));
        self.without_size.extend(template.volumes().filter(|name| !state.volumes.contains_key(*name)).map(str::to_owned));
    }
}

fn instances(state: &ClusterState, spec: &JobSpec) -> u64 {
    if spec.is_idle() || (spec.run.is_some() && !runs::is_active(state, spec)) {
        return 0;
    }
    if spec.placement.global { eligible_servers(state, spec).len() as u64 } else { u64::from(spec.count) }
}

/// Returns the most that a pod can use at a time. Its init containers run one by one, beside its sidecars.
fn pod_limit(template: &PodTemplate, amount: fn(&Limits) -> u64) -> u64 {
    let of =
        |init: bool| template.containers.iter().filter(move |one| one.init_container == init).map(move |one| amount(&one.limits));
    let sidecars = template.containers.iter().filter(|one| one.sidecar).map(|one| amount(&one.limits));
    of(false).fold(0, u64::saturating_add).max(sidecars.chain(of(true).max()).fold(0, u64::saturating_add))
}
