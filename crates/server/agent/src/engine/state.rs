//! The agent's in-memory state: the desired state, the observed state and the persisted records. It has only transitions and
//! queries, and does no I/O.

use crate::{
    engine::{ledger::PodRecord, pods::Pods, strays},
    files::projected,
    health::{self, service_status::ServiceChecks},
    manager::outage::withheld_backends::{PeerRecord, Withheld},
    network::{database_routes, dataplane, isolation, paths::avoided::Avoided, policies, stack_members::StackMembers},
    pod::{
        Pod,
        boot_order::{self, BootEntry, PredecessorState},
        desired::{Desired, workload},
        run_spec::{self, LocalImages},
        shutdown::Shutdown,
        steps::{self, LinkState, Observed, Step},
    },
    volumes::gate::{self, Block, VolumeGate},
};
use driver::runtime::PodState;
use model::{
    assignment::Assignment,
    network::{
        dataplane::{Dataplane, Segment},
        paths::Surroundings,
    },
    plan::{Lease, Wanted},
    primitives::{
        name::{InstanceId, Name},
        quantity::Timestamp,
    },
    problem::Problem,
    project::ProjectId,
    report::{Health, HeldPort, InstanceReports, Phase, ServerUsage, strays::Stray},
    spec::{Condition, ContainerKind, Power},
    volume::AssignedVolume,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How often a pod that waits for a stray checks whether it can start.
const STRAY_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The desired and observed state of this server, shared by the agent's tasks behind one lock.
#[derive(Default)]
pub struct State {
    /// The current assignment, or `None` before the first one.
    pub assignment: Option<Arc<Assignment>>,
    /// Whether the assignment comes from the ledger, and no manager has confirmed it. A power cut may have lost its last changes.
    pub may_be_outdated: bool,
    /// The signals that close the connections of servers that have called with full rights, by the fingerprint of their key.
    pub rights_ended: BTreeMap<String, CancellationToken>,
    /// Every pod that is assigned, observed on this server, or recorded in the ledger.
    pub pods: Pods,
    /// The pods of the assignment that the store has not known since a recovery.
    pub strays: Vec<Stray>,
    /// The strays that a user has removed, and that may still be stopping.
    pub removed_strays: Vec<Stray>,
    /// The instances of the last report.
    pub reported: InstanceReports,
    /// The images that are completely present on this server.
    pub images: LocalImages,
    /// The kernel network state that was last applied, and when.
    pub applied: Option<(Arc<Dataplane>, Instant)>,
    /// The ports that the host's own programs were using at the last scan.
    pub host_ports: Vec<HeldPort>,
    /// The problems that do not belong to a pod, keyed by the component that reported them.
    pub problems: BTreeMap<&'static str, Problem>,
    /// Whether the assignment still has to be written to disk.
    pub unwritten: bool,
    /// Whether the latest test write to the state directory has not finished in time.
    pub disk_hangs: bool,
    /// The problems of the volumes and host directories whose latest test write has failed.
    pub unwritable_volumes: Vec<Problem>,
    /// What shows that the server or its pods are overloaded.
    pub overload: crate::overload::evidence::Evidence,
    /// The server's latest measured resource usage.
    pub usage: ServerUsage,
    /// When each volume in `usage` was created, if its file system records that.
    pub volumes_created: BTreeMap<String, Timestamp>,
    /// The size limits of the volumes of jobs' slots.
    pub slot_volume_sizes: BTreeMap<String, model::Bytes>,
    /// The order in which pods start after the server has booted.
    pub boot: Vec<BootEntry>,
    /// When the agent started its pods' workers.
    pub started: Option<Instant>,
    /// The progress of the server's shutdown, once it has begun.
    pub shutdown: Option<Shutdown>,
    /// The health checks of the services that pods register in service discovery.
    pub service_checks: ServiceChecks,
    /// The assigned pods that have service checks.
    pub with_service_checks: BTreeSet<InstanceId>,
    /// Whether an assignment or a pod's record has named a project. Until then, no pod needs to be searched for one.
    pub has_had_projects: bool,
    /// The status of local volumes, which decides whether the pods that mount them may run.
    pub gate: VolumeGate,
    /// The backends that this server has removed from its routes and DNS answers while the manager is unreachable.
    pub withheld: Withheld,
    /// The broken paths to other servers, and the routes of other programs.
    pub surroundings: Surroundings,
    /// The addresses behind the broken paths, which routes and DNS answers leave out.
    pub avoided: Avoided,
    /// The responses of other servers during the current manager outage.
    pub peers: BTreeMap<Name, PeerRecord>,
    /// The pods on this server that resolve the names of a stack.
    pub stack_members: StackMembers,
}

impl State {
    /// Returns a pod's desired state from the assignment.
    pub fn desired(&self, id: InstanceId) -> Option<Desired<'_>> {
        let assignment = self.assignment.as_ref()?;
        let pod = assignment.pods.get(&id)?;
        Some(Desired { pod, template: assignment.templates.get(&pod.template)?, file_sources: &assignment.given })
    }

    /// Replaces the assignment, and returns the previous one.
    pub fn set_assignment(&mut self, assignment: Arc<Assignment>) -> Option<Arc<Assignment>> {
        self.has_had_projects |= !assignment.network.projects.is_empty();
        for id in assignment.changed_pods(self.assignment.as_deref()) {
            let pod = assignment.pods.get(&id);
            self.has_had_projects |= pod.is_some_and(|pod| !ProjectId::DEFAULT.owns(&pod.display));
            self.with_service_checks.remove(&id);
            self.with_service_checks.extend(pod.filter(|pod| !pod.checks.is_empty()).map(|_| id));
        }
        // A removed stray holds its volumes and addresses until its pod is gone.
        self.removed_strays.append(&mut self.strays);
        self.removed_strays.retain(|stray| self.pods.contains_key(&stray.id) && !assignment.pods.contains_key(&stray.id));
        self.strays = strays::listed(&assignment);
        self.rights_ended.iter().filter(|(key, _)| !assignment.network.mesh.admits(key)).for_each(|(_, ended)| ended.cancel());
        self.rights_ended.retain(|_, ended| !ended.is_cancelled());
        self.assignment.replace(assignment)
    }

    /// Whether the pods' network bridge, as last configured in the kernel, matches the assignment.
    pub fn is_bridge_ready(&self) -> bool {
        match (&self.assignment, &self.applied) {
            (Some(assignment), Some((applied, _))) => dataplane::bridge(&assignment.network) == applied.bridge,
            _ => false,
        }
    }

    /// Adds a state entry for each selected pod of the assignment that has none. For running pods, it also fills in the fields
    /// that their saved records lack.
    pub fn track_assigned_pods(&mut self, selected: impl Iterator<Item = InstanceId>) {
        let Some(assignment) = self.assignment.clone() else { return };
        for (id, pod) in
            selected.filter_map(|id| assignment.pods.get_key_value(&id)).filter(|(_, pod)| pod.wanted != Wanted::Stop)
        {
            let kind =
                assignment.templates.get(&pod.template).and_then(|t| t.containers.first()).map_or(ContainerKind::App, |c| c.kind);
            let own = self.pods.entry(*id).or_insert_with(|| Pod::new(PodRecord::new(pod.display.clone(), kind)));
            own.record.display.clone_from(&pod.display);
            own.record.disposable = pod.disposable;
            if own.is_up() {
                own.record.asked.get_or_insert(pod.restarts);
                if let Some(template) = assignment.templates.get(&pod.template) {
                    own.record.limits.get_or_insert_with(|| run_spec::limits(template));
                    own.record.given.get_or_insert_with(|| projected::versions(template, &assignment.given));
                }
            }
        }
    }

    /// Finds the pods whose record could not be written to disk, marks them for another write, and returns their ids.
    pub fn requeue_failed_writes(&mut self) -> Vec<InstanceId> {
        let mut ids: Vec<_> = self.pods.unsettled().filter(|(_, pod)| pod.is_unwritten()).map(|(id, _)| *id).collect();
        ids.retain(|id| self.pods.get_mut(id).is_some_and(Pod::requeue_failed_write));
        ids
    }

    /// Whether any pod has failed permanently but is still running.
    pub fn is_stopping_failed_pod(&self) -> bool {
        self.pods.values().any(|pod| pod.record.failed.is_some() && pod.is_up())
    }

    /// Returns the pods that the firewall between projects must know.
    pub fn project_pods(&self, assignment: &Assignment) -> isolation::LocalPods {
        if self.has_had_projects { isolation::local_pods(assignment, &self.pods) } else { BTreeMap::new() }
    }

    /// Returns the state of a pod's network interfaces. They must be reconciled again after the pod joins or leaves a network or
    /// gets another address.
    fn link_state(&self, id: InstanceId, pod: &Pod) -> LinkState {
        let told = self.desired(id).zip(self.assignment.as_ref());
        let changed = told.is_some_and(|(told, assignment)| {
            let any = !(pod.further.is_empty() && told.pod.leases.is_empty());
            pod.address.is_some_and(|made| made != told.pod.address)
                || pod.network.is_some_and(|made| made != told.template.network)
                || any && dataplane::pod_link(id, &told, assignment).further != pod.further
        });
        if changed && pod.link() == LinkState::Ready { LinkState::Unverified } else { pod.link() }
    }

    /// Whether the bridges of all the pod's networks exist, and the firewall knows the pod's project and policies.
    fn has_bridges(&self, id: InstanceId) -> bool {
        let joined = self.desired(id).map(|told| &told.pod.leases[..]).unwrap_or_default();
        let made = |lease: &Lease| {
            let wanted = self.assignment.as_ref().and_then(|assignment| assignment.networks.get(&lease.network));
            let applied = self.applied.as_ref().map(|(applied, _)| &applied.segments[..]).unwrap_or_default();
            // The bridge of an additional network is determined by its number and subnet. Use a binary search, because hundreds
            // of pods check hundreds of networks.
            let key = |segment: &Segment| (segment.number, segment.subnet);
            wanted.is_none_or(|wanted| applied.binary_search_by_key(&key(wanted), key).is_ok())
        };
        let filter = self.applied.as_ref().and_then(|(applied, _)| applied.projects.as_deref());
        let is_isolated = self.desired(id).is_none_or(|told| isolation::is_enforced(filter, id, told.pod));
        let both = self.applied.as_ref().zip(self.assignment.as_ref());
        let is_limited = both.is_some_and(|((applied, _), assignment)| policies::is_enforced(&applied.policies, assignment, id));
        self.is_bridge_ready() && is_isolated && is_limited && joined.iter().all(made)
    }

    fn observed<'a>(&'a self, id: InstanceId, pod: &'a Pod, now: Instant) -> Observed<'a> {
        let run = pod.status.as_ref().map(|status| status.state);
        Observed {
            // A pod that the agent itself has frozen briefly, for example to commit it to an image, counts as running.
            run: if pod.held == Some(true) && run == Some(PodState::Frozen) { Some(PodState::Running) } else { run },
            exit_code: pod.status.as_ref().and_then(|status| status.exit_code),
            link: self.link_state(id, pod),
            bridge: self.has_bridges(id),
            images: &self.images,
            record: &pod.record,
            restart_delay: pod.restart_delay(now),
            failures: pod.failures,
            needs_restart: !pod.record.independent_containers && health::restart_reason(&pod.checks).is_some(),
            container_step: pod.container_step(self.desired(id), now),
            healthy_dependency: pod.healthy_dependency(),
            drain: pod.drain_progress(now),
            replaced: self.assignment.as_ref().is_some_and(|assignment| assignment.replaced),
        }
    }

    /// Returns the next step for a pod. Before the first assignment, it is always to do nothing.
    pub fn next_step(&self, id: InstanceId, now: Instant) -> Step {
        let Some(pod) = self.pods.get(&id).filter(|_| self.assignment.is_some()) else {
            return Step::Idle;
        };
        // The lost changes may have created this pod. Its files must stay, and so must the record that a task has started.
        let may_be_newer = self.may_be_outdated && !pod.is_up() && self.desired(id).is_none();
        if pod.held.is_some() || may_be_newer {
            return Step::Idle;
        }
        let step = self.apply_volume_gate(id, pod, steps::next_step(self.desired(id), &self.observed(id, pod, now)), now);
        // Update the interfaces of a stopped pod too. It keeps them, and must not keep an address that another pod may get.
        let is_stale = step == Step::Idle && self.link_state(id, pod) != pod.link() && self.has_bridges(id);
        let step = self.apply_stray_rules(id, pod, if is_stale { Step::Link } else { step });
        let step = self.apply_shutdown(id, pod, step, now);
        match pod.retries_in(&step, now) {
            Some(left) => Step::Wait(left),
            None if step == Step::Run && self.awaited_database(id).is_some() => Step::Wait(database_routes::POLL_INTERVAL),
            None if step == Step::Run && pod.run == 0 => self.boot_delay(id, now).map_or(Step::Run, Step::Wait),
            None => step,
        }
    }

    /// Adjusts `step` while the server shuts down: no pod starts, and a running one stops when its turn has come. A stop that has
    /// another cause goes ahead unchanged.
    fn apply_shutdown(&self, id: InstanceId, pod: &Pod, step: Step, now: Instant) -> Step {
        let Some(shutdown) = &self.shutdown else { return step };
        match self.desired(id).filter(|told| told.pod.wanted == Wanted::Run && told.pod.power != Power::Off) {
            Some(_) if !pod.is_up() => Step::Idle,
            Some(told) if shutdown.is_due(id) && !step.is_stop() => steps::shutdown_step(told, &self.observed(id, pod, now)),
            _ => step,
        }
    }

    /// Releases the addresses of a stray that was stopped for a conflict, and delays a pod for which a stray must stop first.
    fn apply_stray_rules(&self, id: InstanceId, pod: &Pod, step: Step) -> Step {
        let has_conflict = self.strays.iter().any(|stray| stray.id == id && stray.conflict.is_some());
        match step {
            Step::Idle | Step::Link if has_conflict && pod.link() != LinkState::Absent => Step::Unlink,
            Step::Link | Step::Run if !pod.is_up() && self.blocking_stray(id).is_some() => Step::Wait(STRAY_POLL_INTERVAL),
            step => step,
        }
    }

    /// Returns the database for whose route a task must wait before its first start.
    pub fn awaited_database(&self, id: InstanceId) -> Option<&Name> {
        let is_new = self.pods.get(&id).is_some_and(|pod| !pod.is_up() && pod.record.starts == 0);
        let told = self.desired(id).filter(|told| is_new && told.pod.once)?;
        database_routes::awaited(told.template, self.assignment.as_ref()?, &self.applied.as_ref()?.0.routes)
    }

    /// Returns the stray that keeps a pod from starting.
    pub fn blocking_stray(&self, id: InstanceId) -> Option<&Stray> {
        let told = self.desired(id).filter(|_| self.strays.iter().all(|stray| stray.id != id))?;
        self.strays.iter().chain(&self.removed_strays).find(|stray| {
            let is_active = |pod: &Pod| stray.conflict.is_none() || pod.is_up() || pod.acting || pod.link() != LinkState::Absent;
            self.pods.get(&stray.id).is_some_and(is_active) && strays::blocks(stray, id, told.pod, told.template)
        })
    }

    /// Returns a volume's entry in the assignment.
    pub fn volume(&self, name: &str) -> Option<&AssignedVolume> {
        self.assignment.as_ref()?.volumes.get(name)
    }

    /// Returns the entry of the assignment that has a volume's write lease.
    pub fn leased_volume(&self, name: &str) -> Option<AssignedVolume> {
        self.assignment.as_ref()?.leased_volume(name)
    }

    /// Returns whether the state of a pod's data blocks it from starting or from running, and the reason.
    pub fn volume_block(&self, id: InstanceId, now: Instant) -> Option<(Block, String)> {
        let told = self.desired(id)?;
        let copying = self.gate.donors.contains(&id).then_some("its files are being copied into a new volume");
        let held = told.pod.held.as_deref().or(self.gate.refusal.as_deref()).or(copying).map(|why| (Block::Run, why.to_owned()));
        held.or_else(|| self.gate.block(self.assignment.as_ref()?, told.template, now))
    }

    /// Whether another server replicates data of this one, or the reverse.
    pub fn has_replicated_data(&self) -> bool {
        let section = model::cluster::generations::REPLICATED_SECTION;
        self.assignment.as_ref().is_some_and(|assignment| assignment.section_value(section).is_some())
    }

    /// Returns the names of the volume leases that a pod needs in order to run.
    pub fn leases(&self, id: InstanceId) -> BTreeSet<String> {
        self.assignment.as_ref().zip(self.desired(id)).map(|(all, told)| gate::leases(all, told.template)).unwrap_or_default()
    }

    /// Adjusts `step` to the state of the pod's volumes, which may delay a start or force a stop.
    fn apply_volume_gate(&self, id: InstanceId, pod: &Pod, step: Step, now: Instant) -> Step {
        let block = self.volume_block(id, now).map(|(block, _)| block);
        let is_gated = |told: &Desired<'_>| block.is_some() || told.template.volumes().next().is_some();
        let Some(told) = self.desired(id).filter(is_gated) else { return step };
        let is_stale = pod.stale_mount_pid.is_some() && pod.stale_mount_pid == pod.status.as_ref().and_then(|status| status.pid);
        let has_to_stop = is_stale || block == Some(Block::Run) || self.leases(id) != pod.record.leases;
        match (step, pod.status.as_ref().map(|status| status.state)) {
            (Step::Run, _) if block.is_some() => Step::Idle,
            (step @ Step::Stop(_), _) => step,
            (_, Some(PodState::Frozen)) if has_to_stop => Step::Freeze(false),
            // A task is not started again, and must not count as completed.
            (_, Some(PodState::Running)) if has_to_stop && told.pod.once => Step::Interrupt(told.standing_grace()),
            (_, Some(PodState::Running)) if has_to_stop => Step::StopForRestart(told.standing_grace()),
            (step, _) => step,
        }
    }

    /// Whether any pod is due to receive updated projected files. A pod whose delivery has already failed does not count.
    pub fn is_delivering(&self, now: Instant) -> bool {
        let given = self.pods.unsettled().filter(|(_, pod)| pod.record.given.as_ref().is_some_and(|given| !given.is_empty()));
        given.into_iter().any(|(id, _)| self.next_step(*id, now) == Step::Deliver)
    }

    /// Whether any running pod is joining or leaving a network. A pod that has failed and is waiting to retry does not count.
    pub fn is_joining(&self, now: Instant) -> bool {
        let runs = |pod: &Pod| {
            pod.retries_in(&Step::Link, now).is_none()
                && pod.status.as_ref().is_some_and(|status| status.state == PodState::Running)
        };
        let mut up = self.pods.unsettled().filter(|(_, pod)| runs(pod) && !pod.is_retrying());
        up.any(|(id, pod)| pod.link() == LinkState::Ready && self.link_state(*id, pod) != LinkState::Ready)
    }

    /// Whether a pod that ran before the boot must wait for another pod of this server that it comes after. The manager enforces
    /// that order only when it places a pod.
    fn awaits_dependency(&self, id: InstanceId, now: Instant) -> bool {
        let is_early = self.started.is_some_and(|started| now < started + boot_order::DEPENDENCY_TIMEOUT);
        let has_run = self.pods.get(&id).is_some_and(|pod| pod.record.starts > 0);
        let Some(told) = self.desired(id).filter(|_| is_early && has_run) else { return false };
        let is_coming = |other: InstanceId, pod: &Pod, condition| match pod.ready_since {
            Some(since) => now < since + boot_order::NAME_DELAY,
            None if pod.is_up() => condition == Condition::Healthy && pod.health() == Health::Starting,
            None => pod.run == 0 && !pod.is_retrying() && self.is_starting(other, pod, now),
        };
        told.template.after.iter().filter(|after| after.is != Condition::Completed).any(|after| {
            let mut named = self.pods.iter().filter(|(_, pod)| workload(&pod.record.display) == after.name.as_str());
            named.any(|(other, pod)| is_coming(*other, pod, after.is))
        })
    }

    /// Returns how long a pod must still wait for its dependencies, and for the pods before it in the boot order.
    fn boot_delay(&self, id: InstanceId, now: Instant) -> Option<Duration> {
        if self.awaits_dependency(id, now) {
            return Some(boot_order::POLL_INTERVAL);
        }
        boot_order::remaining_wait(&self.boot, id, |other| match self.pods.get(&other) {
            Some(pod) if pod.is_up() => PredecessorState::Up(pod.age(now)),
            Some(pod) if pod.run == 0 && !pod.is_retrying() && self.is_starting(other, pod, now) => PredecessorState::Starting,
            _ => PredecessorState::Skipped,
        })
    }

    /// Whether the pod should run but has not started yet.
    fn is_starting(&self, id: InstanceId, pod: &Pod, now: Instant) -> bool {
        use Step::{AwaitNetwork, Link, Pull, Run};
        matches!(steps::next_step(self.desired(id), &self.observed(id, pod, now)), Pull(_) | Link | Run | AwaitNetwork)
    }

    /// Computes the order in which pods start after a boot. It is called after the first observation of the server.
    pub fn compute_boot_order(&mut self, now: Instant) {
        self.started = Some(now);
        let rules = |id: InstanceId| self.desired(id).and_then(|told| told.template.containers.first()).map(|c| &c.system);
        let starting = self.pods.iter().filter(|(id, pod)| self.is_starting(**id, pod, now));
        self.boot =
            boot_order::boot_order(starting.filter_map(|(id, pod)| Some((*id, pod.record.display.as_str(), rules(*id)?))));
    }

    /// Returns the phase to report for a pod.
    pub fn phase(&self, id: InstanceId, pod: &Pod, now: Instant) -> Phase {
        if pod.acting && pod.record.failed.is_some() {
            // The pod was marked as failed while it was starting. Report `Failed` only once the pod has been stopped again, so
            // that the phase does not change afterwards.
            return Phase::Stopping;
        }
        // This phase withdraws the pod from traffic. It lasts until the machine is off, because the manager would replace or delete
        // a pod that has exited.
        let is_shut_down = self.shutdown.as_ref().is_some_and(|shutdown| shutdown.is_due(id))
            && (pod.is_up() || pod.record.interrupted && !pod.record.halted);
        if is_shut_down || self.apply_volume_gate(id, pod, Step::Idle, now).is_stop() {
            return Phase::Stopping;
        }
        steps::phase(self.desired(id), &self.observed(id, pod, now), pod.work_started)
    }

    /// Whether a pod runs with nothing to do, and its report depends only on itself and its assignment. Volumes and service checks
    /// change without a change to the pod.
    pub fn is_settled(&self, id: InstanceId, pod: &Pod, now: Instant) -> bool {
        let is_plain = |told: Desired<'_>| told.pod.checks.is_empty() && told.template.volumes().next().is_none();
        pod.is_up()
            && !pod.has_worker
            && !pod.is_unwritten()
            && pod.held.is_none()
            && self.desired(id).is_some_and(is_plain)
            && self.service_checks.reports(id).is_empty()
            && self.link_state(id, pod) == LinkState::Ready
            && self.next_step(id, now) == Step::Idle
    }

    /// Whether a pod is no longer wanted and has been cleaned up completely. Such a pod is left out of reports.
    pub fn is_gone(&self, id: InstanceId, now: Instant) -> bool {
        self.desired(id).is_none_or(|told| told.pod.wanted != Wanted::Run) && matches!(self.next_step(id, now), Step::Forget)
    }
}
