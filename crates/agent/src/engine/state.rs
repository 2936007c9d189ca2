//! What the agent knows: told, seen and remembered, in one place. No effects here: transitions and questions only.

use crate::{
    engine::ledger::PodRecord,
    files::projected,
    health::{self, service_status::ServiceChecks},
    manager::outage::withheld_backends::{PeerRecord, Withheld},
    network::dataplane,
    pod::{
        Pod,
        boot_order::{self, BootEntry, PredecessorState},
        desired::Desired,
        run_spec::{self, LocalImages},
        steps::{self, LinkState, Observed, Step},
    },
    volumes::gate::{self, Block, VolumeGate},
};
use api::{
    assignment::Assignment,
    network::{
        dataplane::{Dataplane, Segment},
        mesh::OwnKeys,
    },
    plan::{Lease, Wanted},
    primitives::name::{InstanceId, Name},
    report::{HeldPort, Phase, ServerUsage},
    spec::ContainerKind,
    volume::AssignedVolume,
};
use driver::runtime::PodState;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// Everything.
#[derive(Default)]
pub struct State {
    /// The assignment this server lives by.
    pub assignment: Option<Arc<Assignment>>,
    /// Every pod that is told, here, or remembered.
    pub pods: BTreeMap<InstanceId, Pod>,
    /// Images that are here, complete.
    pub images: LocalImages,
    /// The network that was last made, and when.
    pub applied: Option<(Dataplane, Instant)>,
    /// Its WireGuard keys, while they are being rotated.
    pub keys: Option<OwnKeys>,
    /// When its surroundings were last looked at.
    pub verified: Option<Instant>,
    /// Generation that the network and the names are those of.
    pub applied_generation: u64,
    /// What is wrong outside any pod, by where.
    pub problems: BTreeMap<&'static str, String>,
    /// Ports that programs of the server had when last looked.
    pub ports: Vec<HeldPort>,
    /// The assignment is not on disk yet.
    pub unwritten: bool,
    /// Use of the server when last looked.
    pub usage: ServerUsage,
    /// Who comes up one after the other since the server started.
    pub boot: Vec<BootEntry>,
    /// Checks of what pods offer to others.
    pub service_checks: ServiceChecks,
    /// What is known about volumes.
    pub gate: VolumeGate,
    /// Backends that this server has taken out by itself while the manager is unreachable.
    pub withheld: Withheld,
    /// What other servers have answered during the current outage of the manager.
    pub peers: BTreeMap<Name, PeerRecord>,
}

impl State {
    /// What the control plane says of a pod.
    pub fn desired(&self, id: InstanceId) -> Option<Desired<'_>> {
        let assignment = self.assignment.as_ref()?;
        let pod = assignment.pods.get(&id)?;
        Some(Desired { pod, template: assignment.templates.get(&pod.template)?, file_sources: &assignment.given })
    }

    /// The bridge is as it should be.
    pub fn is_bridge_ready(&self) -> bool {
        match (&self.assignment, &self.applied) {
            (Some(assignment), Some((applied, _))) => dataplane::bridge(&assignment.network) == applied.bridge,
            _ => false,
        }
    }

    /// Gives every pod that is told a place, with a new record if it has none.
    pub fn track_assigned_pods(&mut self) {
        let Some(assignment) = self.assignment.clone() else { return };
        for (id, pod) in assignment.pods.iter().filter(|(_, pod)| pod.wanted != Wanted::Stop) {
            let kind =
                assignment.templates.get(&pod.template).and_then(|t| t.containers.first()).map_or(ContainerKind::App, |c| c.kind);
            let own = self.pods.entry(*id).or_insert_with(|| Pod::new(PodRecord::new(pod.display.clone(), kind)));
            own.record.display.clone_from(&pod.display);
            if own.is_up() {
                own.record.asked.get_or_insert(pod.restarts);
                if let Some(template) = assignment.templates.get(&pod.template) {
                    own.record.limits.get_or_insert_with(|| run_spec::limits(template));
                    own.record.given.get_or_insert_with(|| projected::versions(template, &assignment.given));
                }
            }
        }
    }

    /// Records that the disk did not take are to be written again: whose.
    pub fn requeue_failed_writes(&mut self) -> Vec<InstanceId> {
        self.pods.iter_mut().filter_map(|(id, pod)| pod.requeue_failed_write().then_some(*id)).collect()
    }

    /// Somebody has failed for good and still runs.
    pub fn is_stopping_failed_pod(&self) -> bool {
        self.pods.values().any(|pod| pod.record.failed.is_some() && pod.is_up())
    }

    /// How often each pod was changed by its worker.
    pub fn epochs(&self) -> BTreeMap<InstanceId, u64> {
        self.pods.iter().map(|(id, pod)| (*id, pod.epoch)).collect()
    }

    /// How far a pod's links are. One that joins a network, leaves it or gets another address has them looked at again.
    fn link_state(&self, id: InstanceId, pod: &Pod) -> LinkState {
        let told = self.desired(id).zip(self.assignment.as_ref());
        let changed = told.is_some_and(|(told, assignment)| {
            let any = !(pod.further.is_empty() && told.pod.leases.is_empty());
            pod.address.is_some_and(|made| made != told.pod.address)
                || any && dataplane::pod_link(id, &told, assignment).further != pod.further
        });
        if changed && pod.link() == LinkState::Ready { LinkState::Unverified } else { pod.link() }
    }

    /// The bridges are there that a pod is to be on.
    fn has_bridges(&self, id: InstanceId) -> bool {
        let joined = self.desired(id).map(|told| &told.pod.leases[..]).unwrap_or_default();
        let made = |lease: &Lease| {
            let wanted = self.assignment.as_ref().and_then(|assignment| assignment.networks.get(&lease.network));
            let applied = self.applied.as_ref().map(|(applied, _)| &applied.segments[..]).unwrap_or_default();
            // What a bridge is follows from these two. Hundreds of pods ask this about hundreds of networks.
            let key = |segment: &Segment| (segment.number, segment.subnet);
            wanted.is_none_or(|wanted| applied.binary_search_by_key(&key(wanted), key).is_ok())
        };
        self.is_bridge_ready() && joined.iter().all(made)
    }

    fn observed<'a>(&'a self, id: InstanceId, pod: &'a Pod, now: Instant) -> Observed<'a> {
        let run = pod.status.as_ref().map(|status| status.state);
        Observed {
            // Held still by ourselves and for a moment, it counts as running.
            run: if pod.held == Some(true) && run == Some(PodState::Frozen) { Some(PodState::Running) } else { run },
            exit_code: pod.status.as_ref().and_then(|status| status.exit_code),
            link: self.link_state(id, pod),
            bridge: self.has_bridges(id),
            images: &self.images,
            record: &pod.record,
            restart_delay: pod.restart_delay(now),
            failures: pod.failures,
            needs_restart: health::restart_reason(&pod.checks).is_some(),
            healthy_dependency: pod.healthy_dependency(),
            drain: pod.drain_progress(now),
            replaced: self.assignment.as_ref().is_some_and(|assignment| assignment.replaced),
        }
    }

    /// The next step about a pod. Before the first assignment ever, nothing is done to anything.
    pub fn next_step(&self, id: InstanceId, now: Instant) -> Step {
        let Some(pod) = self.pods.get(&id).filter(|_| self.assignment.is_some()) else {
            return Step::Idle;
        };
        if pod.held.is_some() {
            return Step::Idle;
        }
        let step = self.apply_volume_gate(id, pod, steps::next_step(self.desired(id), &self.observed(id, pod, now)), now);
        // A stopped pod keeps its interfaces, and must not keep an address that others may get.
        let is_stale = step == Step::Idle && self.link_state(id, pod) != pod.link() && self.has_bridges(id);
        let step = if is_stale { Step::Link } else { step };
        match pod.retries_in(&step, now) {
            Some(left) => Step::Wait(left),
            None if step == Step::Run && pod.run == 0 => self.boot_delay(id, now).map_or(Step::Run, Step::Wait),
            None => step,
        }
    }

    /// What the control plane says of a volume.
    pub fn volume(&self, name: &str) -> Option<&AssignedVolume> {
        self.assignment.as_ref()?.volumes.get(name)
    }

    /// What its volumes do not let a pod do, and why.
    pub fn volume_block(&self, id: InstanceId, now: Instant) -> Option<(Block, String)> {
        self.gate.block(self.assignment.as_ref()?, self.desired(id)?.template, now)
    }

    /// The leases that a pod needs.
    pub fn leases(&self, id: InstanceId) -> BTreeSet<String> {
        self.assignment.as_ref().zip(self.desired(id)).map(|(all, told)| gate::leases(all, told.template)).unwrap_or_default()
    }

    /// The step that its volumes allow instead.
    fn apply_volume_gate(&self, id: InstanceId, pod: &Pod, step: Step, now: Instant) -> Step {
        let Some(told) = self.desired(id).filter(|told| told.template.volumes().next().is_some()) else { return step };
        let block = self.volume_block(id, now).map(|(block, _)| block);
        let is_stale = pod.stale_mount_pid.is_some() && pod.stale_mount_pid == pod.status.as_ref().and_then(|status| status.pid);
        let has_to_stop = is_stale || block == Some(Block::Run) || self.leases(id) != pod.record.leases;
        match (step, pod.status.as_ref().map(|status| status.state)) {
            (Step::Run, _) if block.is_some() => Step::Idle,
            (step @ Step::Stop(_), _) => step,
            (_, Some(PodState::Frozen)) if has_to_stop => Step::Freeze(false),
            (_, Some(PodState::Running)) if has_to_stop => Step::StopForRestart(told.grace()),
            (step, _) => step,
        }
    }

    /// Is somebody being given new files? What could not be told of them once counts no more.
    pub fn is_delivering(&self, now: Instant) -> bool {
        let given = self.pods.iter().filter(|(_, pod)| pod.record.given.as_ref().is_some_and(|given| !given.is_empty()));
        given.into_iter().any(|(id, _)| self.next_step(*id, now) == Step::Deliver)
    }

    /// Is somebody joining a network, or leaving one, as it runs? One that has failed and waits to try again does not count.
    pub fn is_joining(&self, now: Instant) -> bool {
        let runs = |pod: &Pod| {
            pod.retries_in(&Step::Link, now).is_none()
                && pod.status.as_ref().is_some_and(|status| status.state == PodState::Running)
        };
        let mut up = self.pods.iter().filter(|(_, pod)| runs(pod) && !pod.is_retrying());
        up.any(|(id, pod)| pod.link() == LinkState::Ready && self.link_state(*id, pod) != LinkState::Ready)
    }

    /// How long a pod still has to wait for those that come up before it.
    fn boot_delay(&self, id: InstanceId, now: Instant) -> Option<Duration> {
        boot_order::remaining_wait(&self.boot, id, |other| match self.pods.get(&other) {
            Some(pod) if pod.is_up() => PredecessorState::Up(pod.age(now)),
            Some(pod) if pod.run == 0 && !pod.is_retrying() && self.is_starting(other, pod, now) => PredecessorState::Starting,
            _ => PredecessorState::Skipped,
        })
    }

    /// Whether it shall run and does not.
    fn is_starting(&self, id: InstanceId, pod: &Pod, now: Instant) -> bool {
        use Step::{AwaitNetwork, Link, Pull, Run};
        matches!(steps::next_step(self.desired(id), &self.observed(id, pod, now)), Pull(_) | Link | Run | AwaitNetwork)
    }

    /// The server has just been looked at for the first time: puts in order who is to come up one after the other.
    pub fn compute_boot_order(&mut self, now: Instant) {
        let rules = |id: InstanceId| self.desired(id).and_then(|told| told.template.containers.first()).map(|c| &c.system);
        let starting = self.pods.iter().filter(|(id, pod)| self.is_starting(**id, pod, now));
        self.boot =
            boot_order::boot_order(starting.filter_map(|(id, pod)| Some((*id, pod.record.display.as_str(), rules(*id)?))));
    }

    /// Where a pod stands.
    pub fn phase(&self, id: InstanceId, pod: &Pod, now: Instant) -> Phase {
        if pod.acting && pod.record.failed.is_some() {
            // It was judged while it was being started: only when that has been ended as well, it has failed and stays so.
            return Phase::Stopping;
        }
        if matches!(self.apply_volume_gate(id, pod, Step::Idle, now), Step::StopForRestart(_)) {
            return Phase::Stopping;
        }
        steps::phase(self.desired(id), &self.observed(id, pod, now), pod.work_started)
    }

    /// Pods that are wanted gone and have left nothing: not part of a report.
    pub fn is_gone(&self, id: InstanceId, now: Instant) -> bool {
        self.desired(id).is_none_or(|told| told.pod.wanted != Wanted::Run) && matches!(self.next_step(id, now), Step::Forget)
    }
}
