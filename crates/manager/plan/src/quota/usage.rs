//! Adds up what a project has requested.

use crate::workload::{
    runs,
    slots::{Slots, eligible_servers},
    template::{effective_revision, is_completed, task_status, template_of},
};
use api::{
    Bytes, ClusterState, Name,
    assignment::sections::{SLOT_VOLUME_SIZES, VOLUMES},
    plan::{RolloutState, Wanted},
    project::{ProjectId, ProjectUsage},
    report::Phase,
    resource::Kind,
    spec::{ContainerSpec, JobSpec, Limits, PodTemplate, PortRange, Power, PublishedPort},
    volume::anonymous::{self, Slot},
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of a project's exited containers that are not counted as instances. Each keeps an address and a record in the store.
const UNCOUNTED_EXITED_MAX: u64 = 100;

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
    /// The sizes of the volumes of jobs' slots, which have no records.
    slot_volumes: BTreeMap<String, Bytes>,
}

/// Returns what counts against a project's quota.
pub fn usage(state: &ClusterState, project: ProjectId) -> ProjectUsage {
    Tally::of(state, project).usage
}

/// Whether a standalone container has run and ended, and so uses no quota. Whatever starts it must raise its `restarts`, so that it
/// counts before its server reports the start.
pub fn has_exited(state: &ClusterState, spec: &ContainerSpec) -> bool {
    // The manager starts these by itself, and a quota must not prevent that.
    if state.owners.contains_key(&spec.name) || state.transfers.values().any(|one| one.source.name == spec.name) {
        return false;
    }
    let placement = state.container_plans.get(&spec.name).and_then(|plan| plan.placement.as_ref());
    let report = placement.filter(|one| one.belongs_to(spec.created)).and_then(|one| state.report_of(one));
    report.is_some_and(|report| match spec.power {
        _ if report.asked.is_none() => false,
        Power::Off => matches!(report.phase, Phase::Exited | Phase::Failed),
        Power::On | Power::Frozen => crate::storage::volume::has_ended(spec, report),
    })
}

/// Returns the size limit that a server reports for a volume of a job's slot.
pub fn slot_volume_size(state: &ClusterState, name: &str) -> Option<Bytes> {
    let reported = state.reports.values().filter_map(|report| report.sections.get(VOLUMES));
    reported.filter_map(|section| section.observed[SLOT_VOLUME_SIZES][name].as_u64()).max().map(Bytes)
}

impl Tally {
    pub fn of(state: &ClusterState, project: ProjectId) -> Self {
        let (mut tally, mut exited) = (Self::default(), 0_u64);
        for (name, spec) in project.entries(&state.containers) {
            let count = u64::from(!has_exited(state, spec));
            exited += 1 - count;
            tally.add_instances(&[spec.template.as_ref()], count);
            // A container that is older than the quota may lack a limit, and must still be able to start again.
            tally.add_template(state, name, &spec.template, 1);
        }
        tally.usage.instances += exited.saturating_sub(UNCOUNTED_EXITED_MAX);
        project.entries(&state.jobs).for_each(|(_, spec)| tally.add_job(state, spec));
        for reserved in state.reservations.values().filter(|reserved| reserved.project == project) {
            tally.usage.cpu.0 = tally.usage.cpu.0.saturating_add(reserved.cpu.unwrap_or_default().0);
            tally.usage.memory.0 = tally.usage.memory.0.saturating_add(reserved.memory.unwrap_or_default().0);
            tally.usage.storage.0 = tally.usage.storage.0.saturating_add(reserved.storage.unwrap_or_default().0);
        }
        // The volume of a slot outlives the slot and its job.
        let reported = state.reports.values().filter_map(|report| report.sections.get(VOLUMES));
        let sizes = reported.filter_map(|section| section.observed[SLOT_VOLUME_SIZES].as_object()).flatten();
        for (name, size) in sizes.filter(|(name, _)| project.owns(name) && !state.volumes.contains_key(*name)) {
            tally.add_slot_volume(name.clone(), Bytes(size.as_u64().unwrap_or(0)));
        }
        tally.usage.storage.0 = tally.slot_volumes.values().fold(tally.usage.storage.0, |sum, size| sum.saturating_add(size.0));
        for (name, volume) in project.entries(&state.volumes) {
            let copies = u64::from(volume.replication.map_or(1, |replication| replication.copies));
            let bytes = volume.storage.size.unwrap_or_default().0.saturating_mul(copies);
            tally.usage.storage.0 = tally.usage.storage.0.saturating_add(bytes);
            tally.without_size.extend((volume.storage.size.is_none() && volume.external.is_none()).then(|| name.clone()));
        }
        tally.ports.extend(project.entries(&state.forwards).map(|(_, forward)| forward.route.ports()));
        let vservices = api::resource::Vservice::in_scope(&state.records, api::project::ProjectScope::One(project));
        tally.ports.extend(vservices.flat_map(|(_, spec)| spec.host_ports()));
        tally.usage.ports = tally.ports.iter().map(|range| u64::from(range.count())).sum();
        tally
    }

    fn add_job(&mut self, state: &ClusterState, spec: &JobSpec) {
        let (slots, plan) = (slots(state, spec), state.job_plans.get(&spec.name).map(AsRef::as_ref));
        let in_force = effective_revision(spec, plan);
        let template = template_of(spec, in_force).unwrap_or(&spec.template);
        // The planner can roll an upgrade back without a transaction, so the previous revision counts until the upgrade has ended.
        let rollout = plan.and_then(|plan| plan.rollout.as_ref()).filter(|one| matches!(one.state, RolloutState::Running));
        let placed = state.placed_revisions(&spec.name).into_iter();
        let revisions: BTreeSet<u32> = placed.chain(rollout.map(|one| one.from)).chain([in_force]).collect();
        let count = revisions.iter().map(|revision| instances(state, spec, &slots, *revision)).max().unwrap_or(0) as u64;
        let templates: Vec<&PodTemplate> =
            revisions.into_iter().filter_map(|revision| template_of(spec, revision)).map(AsRef::as_ref).collect();
        self.add_instances(&templates, count);
        self.add_template(state, &spec.name, template, count);
        // A run keeps its anonymous volumes in its writable layer.
        if spec.run.is_none() && spec.schedule.is_none() {
            self.add_slot_volumes(spec, template, &slots);
        }
    }

    fn add_slot_volumes(&mut self, spec: &JobSpec, template: &PodTemplate, slots: &Slots) {
        let job = spec.name.as_str();
        let is_claimed = |number: u32| spec.claimed.first_unclaimed.is_none_or(|first| number < first);
        for container in &template.containers {
            let unlimited = anonymous::size_keys(container).filter(|key| !container.volume_sizes.contains_key(*key));
            self.without_size.extend(unlimited.map(|key| format!("{key} of job {job}")));
            if !container.volume_sizes.is_empty() {
                let sizes = slots.iter().filter(|number| is_claimed(*number)).flat_map(|number| {
                    let replaced =
                        Vec::from_iter(spec.claimed.in_slot(number).map(|one| Slot { job, number }.volume(&one.source)));
                    Slot { job, number }.sizes(container).into_iter().filter(move |(name, _)| !replaced.contains(name))
                });
                sizes.for_each(|(name, size)| self.add_slot_volume(name, size));
            }
        }
    }

    fn add_slot_volume(&mut self, name: String, size: Bytes) {
        let known = self.slot_volumes.entry(name).or_default();
        *known = size.max(*known);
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
        let is_unlimited = |name: &&str| !state.volumes.contains_key(*name) && slot_volume_size(state, name).is_none();
        self.without_cpu += count * u64::from(template.containers.iter().any(|one| one.limits.cpu.is_none()));
        self.without_memory += count * u64::from(template.containers.iter().any(|one| one.limits.memory.is_none()));
        self.without_size.extend(template.volumes().filter(is_unlimited).map(str::to_owned));
    }
}

fn slots(state: &ClusterState, spec: &JobSpec) -> Slots {
    if spec.placement.global { Slots::Servers(eligible_servers(state, spec)) } else { Slots::UpTo(spec.count) }
}

/// Returns the most instances of a revision that can still run at a time, unless the job is changed.
fn instances(state: &ClusterState, spec: &JobSpec, slots: &Slots, revision: u32) -> usize {
    let has_failed = task_status(state, spec).is_some_and(|status| status.failure.is_some());
    if spec.is_idle() || ((spec.run.is_some() || has_failed) && !runs::is_active(state, spec)) {
        return 0;
    }
    let plan = state.job_plans.get(&spec.name);
    let placements = plan.into_iter().filter(|_| spec.is_persistent()).flat_map(|plan| &plan.placements);
    let restarted: BTreeSet<u32> = placements.filter(|one| spec.awaits_start(one)).map(|one| one.slot).collect();
    let is_open = |slot: u32| restarted.contains(&slot) || plan.is_none_or(|plan| !is_completed(plan, slot, revision));
    let completed = plan.into_iter().flat_map(|plan| &plan.completed).map(|done| done.slot);
    let open =
        slots.count() as usize - BTreeSet::from_iter(completed.filter(|slot| slots.contains(*slot) && !is_open(*slot))).len();
    let Some(parallelism) = spec.task.as_ref().and_then(|task| task.parallelism) else { return open };
    // Lowering the parallelism stops no instance.
    let placed = plan.into_iter().flat_map(|plan| &plan.placements).filter(|one| one.revision == revision);
    open.min(placed.filter(|one| one.wanted == Wanted::Run && is_open(one.slot)).count().max(parallelism as usize))
}

/// Returns the most that a pod can use at a time. Its init containers run one by one, beside its sidecars.
fn pod_limit(template: &PodTemplate, amount: fn(&Limits) -> u64) -> u64 {
    let of =
        |init: bool| template.containers.iter().filter(move |one| one.init_container == init).map(move |one| amount(&one.limits));
    let sidecars = template.containers.iter().filter(|one| one.sidecar).map(|one| amount(&one.limits));
    of(false).fold(0, u64::saturating_add).max(sidecars.chain(of(true).max()).fold(0, u64::saturating_add))
}
