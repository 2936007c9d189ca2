//! Lists the databases, containers and instances whose data the cluster has recorded on a server.

use super::paths::has_anonymous_volumes;
use crate::{
    storage::volume::local,
    workload::template::{effective_revision, template_of},
};
use api::{
    ClusterState, InstanceId, Name, Timestamp,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflict},
    plan::Placement,
    resource::{Db, Kind, Spec},
    spec::{ContainerSpec, PodTemplate},
    volume::{Volume, anonymous::Slot},
};
use std::{borrow::Cow, collections::BTreeSet};

/// A database's primary, a container or a job's slot that has data on a server.
pub(crate) struct Holding<'a> {
    pub subject: ConflictSubject,
    pub name: String,
    pub server: &'a Name,
    pub template: Cow<'a, PodTemplate>,
    /// The present instance. A slot has none while its job is stopped.
    pub instance: Option<InstanceId>,
    /// The server of a database's replica.
    pub replica: Option<&'a Name>,
    created: Timestamp,
}

impl Holding<'_> {
    /// Returns the named volumes that have no record of their own.
    pub fn volumes(&self, state: &ClusterState) -> BTreeSet<String> {
        self.template.volumes().filter(|name| !state.volumes.contains_key(*name)).map(str::to_owned).collect()
    }

    /// Returns the slot's own volumes among `present`.
    pub fn slot_volumes(&self, present: &BTreeSet<String>) -> BTreeSet<String> {
        let Some(slot) = Slot::from_instance_name(&self.name) else { return BTreeSet::new() };
        let candidates = present.range(format!("{}.", slot.job)..format!("{}/", slot.job));
        candidates.filter(|name| Slot::from_volume_name(name) == Some(slot)).cloned().collect()
    }

    /// Whether `present` lacks one of the unregistered volumes.
    pub fn lacks_volumes(&self, state: &ClusterState, present: &BTreeSet<String>) -> bool {
        let has_own = self.subject == ConflictSubject::Instance && has_anonymous_volumes(state, &self.template);
        !self.volumes(state).is_subset(present) || has_own && self.slot_volumes(present).is_empty()
    }

    /// Whether a registered volume decides where this runs. Such a volume has its own conflicts, and never starts empty.
    pub fn follows_volume(&self, state: &ClusterState) -> bool {
        self.subject != ConflictSubject::Database && local(state, &self.template).any(|name| state.volumes.contains_key(name))
    }

    pub fn conflict(&self, state: &ClusterState, cause: ConflictCause, since: Timestamp) -> DataConflict {
        DataConflict {
            id: 0,
            subject: self.subject,
            name: self.name.clone(),
            server: self.server.clone(),
            cause,
            volumes: self.volumes(state),
            newer: None,
            recorded_generation: None,
            found_generation: None,
            stray: None,
            version: self.created.0,
            since,
        }
    }
}

/// Returns a conflict for a registered volume, or `None` if no server holds it.
pub(crate) fn volume_conflict(volume: &Volume, cause: ConflictCause, since: Timestamp) -> Option<DataConflict> {
    Some(DataConflict {
        id: 0,
        subject: ConflictSubject::Volume,
        name: volume.name.clone(),
        server: volume.holder.clone().filter(|_| !volume.deleting)?,
        cause,
        volumes: [volume.name.clone()].into(),
        newer: None,
        recorded_generation: None,
        found_generation: None,
        stray: None,
        version: volume.epoch,
        since,
    })
}

pub(crate) fn database<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Db> {
    if let Spec::Db(db) = &state.records.get(Kind::Db, name)?.spec { Some(db) } else { None }
}

/// Returns the placement of the present container with this name, and not that of a predecessor.
pub(crate) fn container_placement<'a>(state: &'a ClusterState, name: &str) -> Option<&'a Placement> {
    let created = state.containers.get(name)?.created;
    state.container_plans.get(name)?.placement.as_ref().filter(|placement| placement.belongs_to(created))
}

/// Returns everything that has data on this server.
pub(crate) fn on<'a>(state: &'a ClusterState, server: &'a Name) -> impl Iterator<Item = Holding<'a>> {
    let containers = state.containers.values().filter_map(|spec| of_container(state, spec));
    let slots = state.job_plans.iter().flat_map(move |(job, plan)| {
        let homes = plan.homes.iter().filter(move |home| home.server == *server);
        homes.filter_map(move |home| of_slot(state, Slot { job: job.as_str(), number: home.slot }))
    });
    containers.filter(move |holding| holding.server == server).chain(slots)
}

/// Returns the data of the database, container or instance with this name.
pub(crate) fn named<'a>(state: &'a ClusterState, name: &str) -> Option<Holding<'a>> {
    match Slot::from_instance_name(name) {
        Some(slot) => of_slot(state, slot),
        None => of_container(state, state.containers.get(name)?),
    }
}

/// Temporary containers have no data to keep, and neither have those of resources, except a database's primary. A
/// container that is being moved still has its data on the source.
fn of_container<'a>(state: &'a ClusterState, spec: &'a ContainerSpec) -> Option<Holding<'a>> {
    let (placement, db) = (container_placement(state, spec.name.as_str())?, database(state, &spec.name));
    let is_parked = state.transfers.values().any(|transfer| transfer.parked.is_some() && transfer.source.name == spec.name);
    let subject = match state.owners.get(&spec.name) {
        Some((Kind::Db, _)) if db.is_some() => ConflictSubject::Database,
        None if !spec.remove_on_exit && !is_parked => ConflictSubject::Container,
        _ => return None,
    };
    Some(Holding {
        subject,
        name: spec.name.to_string(),
        server: &placement.server,
        template: Cow::Borrowed(&spec.template),
        instance: Some(placement.id),
        replica: db.and_then(|db| db.replica.as_ref()),
        created: spec.created,
    })
}

/// A run has no successor that could use its data, and the slot of a global job never leaves its server.
fn of_slot<'a>(state: &'a ClusterState, slot: Slot<'_>) -> Option<Holding<'a>> {
    let spec = state.jobs.get(slot.job).filter(|spec| spec.run.is_none() && !spec.placement.global)?;
    let plan = state.job_plans.get(slot.job)?;
    let server = &plan.homes.iter().find(|home| home.slot == slot.number)?.server;
    let own = plan.placements.iter().filter(|one| one.slot == slot.number && one.server == *server);
    let template = template_of(spec, effective_revision(spec, Some(plan)))?.as_ref();
    Some(Holding {
        subject: ConflictSubject::Instance,
        name: format!("{}/{}", slot.job, slot.number),
        server,
        template: spec.claimed.apply(template, slot.number).map_or(Cow::Borrowed(template), Cow::Owned),
        instance: own.map(|one| one.id).max(),
        replica: None,
        created: spec.created,
    })
}
