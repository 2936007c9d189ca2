//! Finds the pods of workloads: their instances, and the slots that have none yet.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use api::plan::{Owner, Placement, WaitReasons, Wanted, WorkloadId};
use api::report::InstanceReport;
use api::spec::{PodTemplate, instance_uid};
use api::{ClusterState, Name};
use api::{
    collections::Order as _,
    object::{ObjectRef, Uid},
};
use kubeobject::Kind;

use super::workload::Workload;
use crate::snapshot::Snapshot;
use crate::snapshot::marks::pod_deletions;

/// The most pods that a waiting manifest shows. No quota has limited its number of replicas yet.
const MAX_WAITING_PODS: usize = 100;

/// What a pod is in Roost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodRef {
    /// The job or container, by its stored name.
    pub workload: WorkloadId,
    /// The workload's own manifest, or else its job or container.
    pub declaration: ObjectRef,
    pub slot: u32,
    pub placement: Option<Placement>,
    pub containers: Vec<Name>,
    /// The stored name of a bare Pod's manifest.
    pub manifest: Option<Name>,
}

pub(super) struct Pod<'a> {
    pub workload: Rc<Workload<'a>>,
    pub name: String,
    pub slot: u32,
    /// The hash of the pod's template.
    pub hash: String,
    pub placement: Option<&'a Placement>,
    pub report: Option<&'a InstanceReport>,
    /// Why the planner has not placed the pod.
    pub reasons: Option<&'a WaitReasons>,
    /// How often the slot's unplaced pod has been deleted.
    deletions: u64,
}

impl<'a> Pod<'a> {
    fn placed(workload: &Rc<Workload<'a>>, placement: &'a Placement) -> Self {
        let state = workload.snapshot.state;
        let name = match workload.kind {
            Kind::Pod => workload.identity.name.clone(),
            _ => pod_name(state, workload.id.owner(), placement),
        };
        let (slot, hash, report) = (placement.slot, workload.hash_at(placement.revision), state.report_of(placement));
        Self { workload: Rc::clone(workload), name, slot, hash, placement: Some(placement), report, reasons: None, deletions: 0 }
    }

    /// A name that is made from an instance's id is not known before the placement, so such a pod has a provisional one.
    fn unplaced(workload: &Rc<Workload<'a>>, slot: u32, hash: &str) -> Self {
        let own = &workload.identity.name;
        let name = match workload.kind {
            Kind::Pod => own.clone(),
            _ if workload.stored.is_none() => format!("{own}-{slot}"),
            Kind::StatefulSet => format!("{own}-{}", slot.saturating_sub(1)),
            Kind::Deployment => format!("{own}-{hash}-pending{slot}"),
            _ => format!("{own}-pending{slot}"),
        };
        let (workload, hash) = (Rc::clone(workload), hash.to_owned());
        Self { workload, name, slot, hash, placement: None, report: None, reasons: None, deletions: 0 }
    }

    pub fn uid(&self) -> Uid {
        match self.placement {
            _ if self.workload.kind == Kind::Pod => self.workload.identity.uid,
            Some(placement) => instance_uid(&self.name, placement.id),
            None => self.workload.identity.uid.derive(&self.name, self.deletions),
        }
    }

    pub fn template(&self) -> Option<&'a PodTemplate> {
        let revision = self.placement.map(|one| one.revision).or(self.workload.job.map(|job| job.revision));
        self.workload.template_at(revision.unwrap_or_default())
    }

    pub fn is_stopping(&self) -> bool {
        self.placement.is_some_and(|placement| placement.wanted != Wanted::Run)
    }

    pub fn is_updated(&self) -> bool {
        self.hash == self.workload.hash
    }

    /// Whether the pod is ready. A bare Pod shows its newest spec, so an instance of an earlier one does not count.
    pub fn is_ready(&self) -> bool {
        !self.is_stopping()
            && (self.workload.kind != Kind::Pod || self.is_updated())
            && self.placement.is_some_and(|placement| self.workload.snapshot.state.is_ready(placement))
    }

    pub fn is_available(&self) -> bool {
        self.workload.job.zip(self.placement).is_some_and(|(job, one)| plan::is_available(self.workload.snapshot.state, job, one))
    }
}

/// Returns the pods of all workloads of the project. Of several with the same name, the first is the one that clients see.
pub(super) fn all(snapshot: Snapshot<'_>) -> Vec<Pod<'_>> {
    Workload::all(snapshot).iter().flat_map(of).collect()
}

/// Returns a workload's pods: the running instances from the newest to the oldest, the stopping ones, and the unplaced slots.
pub(super) fn of<'a>(workload: &Workload<'a>) -> Vec<Pod<'a>> {
    if workload.kind == Kind::CronJob {
        return Vec::new();
    }
    let workload = Rc::new(workload.clone());
    let created = workload.job.map(|job| job.created).or(workload.container.map(|container| container.created));
    let placements = workload.snapshot.state.placements_of(workload.id.owner()).iter();
    let own = placements.filter(|placement| created.is_some_and(|created| placement.belongs_to(created)));
    let mut pods: Vec<_> = own.map(|placement| Pod::placed(&workload, placement)).collect();
    pods.order_by_key(|pod| (pod.is_stopping(), Reverse(pod.placement.map(|placement| placement.id))));
    let taken: BTreeSet<u32> = pods.iter().filter(|pod| !pod.is_stopping()).map(|pod| pod.slot).collect();
    pods.extend(if workload.waiting().is_some() { waiting(&workload, &taken) } else { unscheduled(&workload, &taken) });
    let has_known_name = workload.kind == Kind::Pod || (workload.kind == Kind::StatefulSet && workload.desired() > 0);
    if pods.is_empty() && has_known_name {
        pods.push(Pod::unplaced(&workload, 1, &workload.hash));
    }
    if pods.last().is_some_and(|pod| pod.placement.is_none()) {
        let counts = workload.snapshot.metadata(&workload.declaration()).map(pod_deletions).unwrap_or_default();
        for pod in &mut pods {
            pod.deletions = counts.get(&pod.slot).copied().unwrap_or_default();
        }
    }
    pods
}

/// Returns the pods that a waiting manifest lacks. A Deployment whose slots all run an earlier template gets one further pod.
fn waiting<'a>(workload: &Rc<Workload<'a>>, taken: &BTreeSet<u32>) -> Vec<Pod<'a>> {
    let lacking = workload.desired().saturating_sub(taken.len());
    let is_outdated = !taken.is_empty() && workload.job.is_some_and(|job| workload.hash_at(job.revision) != workload.hash);
    let count = lacking.clamp(usize::from(workload.kind == Kind::Deployment && is_outdated), MAX_WAITING_PODS);
    let free = (1..u32::MAX).filter(|slot| !taken.contains(slot));
    free.take(count).map(|slot| Pod::unplaced(workload, slot, &workload.hash)).collect()
}

fn unscheduled<'a>(workload: &Rc<Workload<'a>>, taken: &BTreeSet<u32>) -> Vec<Pod<'a>> {
    let Some((job, planned)) = workload.job.zip(workload.plan()) else { return Vec::new() };
    let hash = workload.hash_at(plan::effective_revision(job, Some(planned)));
    let slots = planned.waiting.iter().filter(|one| match workload.kind {
        Kind::Deployment => true,
        Kind::Job => !one.paused,
        _ => !taken.contains(&one.slot),
    });
    slots.map(|one| Pod { reasons: Some(&one.reasons), ..Pod::unplaced(workload, one.slot, &hash) }).collect()
}

/// Returns the name of an instance's pod.
pub fn pod_name(state: &ClusterState, owner: Owner<'_>, placement: &Placement) -> String {
    let Owner::Job(name) = owner else { return owner.name().local().to_owned() };
    let template = state.jobs.get(name).map(|job| plan::template_of(job, placement.revision).unwrap_or(&job.template));
    match template.and_then(|template| template.instance_name.as_ref()) {
        Some(naming) => naming.of(placement.slot, placement.id),
        None => format!("{}-{}", name.local(), placement.slot),
    }
}

/// Finds the pod that the project's list has under this name.
pub fn find_pod(snapshot: Snapshot<'_>, name: &str) -> Option<PodRef> {
    let pod = Workload::all(snapshot).iter().flat_map(of).find(|pod| pod.name == name)?;
    let containers = pod.template().into_iter().flat_map(|template| &template.containers);
    Some(PodRef {
        workload: pod.workload.id.clone(),
        declaration: pod.workload.declaration(),
        slot: pod.slot,
        placement: pod.placement.cloned(),
        containers: containers.map(|container| container.name.clone()).collect(),
        manifest: pod.workload.stored.filter(|one| one.kind == Kind::Pod).map(|one| one.record.name.clone()),
    })
}
