//! Jobs in backups: which volumes belong to one, and on which servers they are restored.

use super::{consolidate::ServerContents, restored_container};
use crate::{
    storage::volume::{is_shared, servers_of},
    workload::template::{effective_revision, task_status, template_of},
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::server::Liveness,
    plan::{Completed, Home, JobPlan, Owner, Wanted},
    spec::{JobSpec, PodTemplate},
    volume::anonymous::Slot,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Returns the template that the job's instances should currently run.
pub fn template<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Arc<PodTemplate>> {
    let spec = state.jobs.get(name)?;
    template_of(spec, effective_revision(spec, state.job_plans.get(name).map(AsRef::as_ref)))
}

/// Returns the volumes that the job mounts by name, which include the substitutes of its slots.
pub fn named_volumes<'a>(state: &'a ClusterState, name: &Name) -> impl Iterator<Item = &'a str> + use<'a> {
    let claimed = state.jobs.get(name).into_iter().flat_map(|spec| spec.claimed.volumes());
    template(state, name).into_iter().flat_map(|template| template.volumes()).chain(claimed)
}

/// Returns the volumes in `present` that belong to the job on this server, including its replicas' anonymous volumes. If the job
/// does not use the server, a volume that is not registered in the cluster state is skipped, because it merely has the same name.
pub fn volumes(state: &ClusterState, name: &Name, server: &Name, present: &BTreeSet<String>) -> BTreeSet<String> {
    let is_used = servers_of(state, Owner::Job(name)).contains(server);
    let mounted: BTreeSet<_> = named_volumes(state, name).collect();
    let is_own =
        |volume: &str| mounted.contains(volume) || Slot::from_volume_name(volume).is_some_and(|slot| slot.job == name.as_str());
    present.iter().filter(|volume| is_own(volume) && (is_used || state.volumes.contains_key(*volume))).cloned().collect()
}

/// Maps each slot (a job's numbered replica) to the server that has its local data. The map is empty if the job keeps no local
/// data.
pub fn homes(state: &ClusterState, name: &Name) -> BTreeMap<u32, Name> {
    let has_data = template(state, name).is_some_and(|template| crate::storage::locality::has_data(state, template));
    let Some(plan) = state.job_plans.get(name).filter(|_| has_data) else { return BTreeMap::new() };
    let placed = plan.placements.iter().filter(|at| at.wanted == Wanted::Run).map(|at| (at.slot, at.server.clone()));
    placed.chain(plan.homes.iter().map(|home| (home.slot, home.server.clone()))).collect()
}

/// The volumes that one server saved, and the server on which they are restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeRestore {
    /// The server that saved the volumes.
    pub origin: Name,
    /// The server on which the volumes are restored.
    pub server: Name,
    /// Maps each volume's name in the backup to its name after the restore.
    pub volumes: BTreeMap<String, String>,
}

/// A job from a backup, with its spec and data locations adjusted to the servers of the cluster that it is restored into.
#[derive(Clone, Debug)]
pub struct RestoredJob {
    /// The job's spec, with only the revision that was in effect at the time of the backup.
    pub spec: JobSpec,
    /// The server that has the volumes of each slot.
    homes: BTreeMap<u32, Name>,
    /// The slots that had run to completion. They must not repeat their work.
    completed: Vec<u32>,
}

impl RestoredJob {
    /// Returns a job plan that pins each slot to the server with its restored volumes. The placements of the `replaced` job are
    /// kept, so that the planner stops those instances.
    pub fn plan(&self, replaced: Option<&JobPlan>, now: Timestamp) -> JobPlan {
        JobPlan {
            placements: replaced.map(|plan| plan.placements.clone()).unwrap_or_default(),
            homes: self.homes.iter().map(|(slot, server)| Home { slot: *slot, server: server.clone(), since: now }).collect(),
            completed: self
                .completed
                .iter()
                .map(|slot| Completed { slot: *slot, revision: self.spec.revision, at: now })
                .collect(),
            ..JobPlan::default()
        }
    }
}

/// The inputs for restoring a job.
pub struct Request<'a> {
    /// The current cluster state.
    pub cluster: &'a ClusterState,
    /// The cluster state in the restore point.
    pub saved: &'a ClusterState,
    /// The contents of the restore point.
    pub parts: &'a ServerContents,
    /// The job's name in the restore point.
    pub name: &'a Name,
    /// The new name, if the job is restored as a copy next to the original.
    pub copy_name: Option<&'a Name>,
    /// The server on which all volumes are restored. By default each volume returns to the server that saved it.
    pub server: Option<&'a Name>,
}

impl Request<'_> {
    /// Returns the restored job, the servers on which its volumes are restored, and warnings for the user.
    pub fn layout(&self) -> Result<(RestoredJob, Vec<VolumeRestore>, Vec<String>)> {
        let (saved, name) = (self.saved, self.name);
        let found = saved.jobs.get(name).zip(template(saved, name));
        let (spec, template) = found.ok_or_else(|| Error::not_found(format!("the restore point has no job/{name}")))?;
        let (deliveries, plan) = (self.volume_restores()?, saved.job_plans.get(name).map(AsRef::as_ref));
        let mut warnings = Vec::new();
        let mut homes = self.homes(&deliveries)?;
        if let Some((volume, server)) = self.find_unshared_volume(&deliveries)? {
            warnings.push(format!("volume {volume} is not shared any more, so the instances run on {server}"));
            homes = (1..=spec.count.max(1)).map(|slot| (slot, server.clone())).collect();
        }
        let revision = effective_revision(spec, plan);
        let done = plan.into_iter().flat_map(|plan| &plan.completed).filter(|done| done.revision == revision);
        let completed = done.filter(|_| self.copy_name.is_none()).map(|done| done.slot).collect();
        let (template, history, emptied) = (Arc::clone(template), Vec::new(), Vec::new());
        let mut restored = JobSpec { template, revision, history, emptied, ..JobSpec::clone(spec) };
        restored.set_settings(spec.settings_in_force(revision));
        // The schedule begins anew, so that it does not make up for the time since the backup.
        (restored.timetable, restored.failed_settings, restored.paused) = (None, None, false);
        restored.replaced.clear();
        restored.relabelled.retain(|one| one.instance.is_none());
        restored.claimed.unavailable.clear();
        restored.claimed.substitutes.iter_mut().for_each(|one| one.volume = self.restored_name(&one.volume));
        if task_status(saved, spec).is_some_and(|status| status.failure.is_some()) {
            warnings.push(format!("task {name} had failed, so it is restored stopped"));
            restored.stopped = true;
        }
        let spec = self.adapt_spec(restored, &homes);
        Ok((RestoredJob { spec, homes, completed }, deliveries, warnings))
    }

    fn volume_restores(&self) -> Result<Vec<VolumeRestore>> {
        let renamed = |old: String| (old.clone(), self.restored_name(&old));
        let mut origins: Vec<_> = self.parts.iter().collect();
        // Servers that still exist get their own volumes back first. Volumes of removed servers are placed afterwards.
        origins.sort_by_key(|(origin, _)| !self.cluster.servers.contains_key(*origin));
        let mut all: Vec<VolumeRestore> = Vec::new();
        for (origin, contents) in origins {
            let volumes: BTreeMap<_, _> =
                volumes(self.saved, self.name, origin, &contents.volumes).into_iter().map(renamed).collect();
            if !volumes.is_empty() {
                let server = self.server_for(origin, &volumes, &all)?;
                all.push(VolumeRestore { origin: origin.clone(), server, volumes });
            }
        }
        Ok(all)
    }

    /// Returns a volume's name after the restore. An anonymous volume's name starts with its job's name, so a copy replaces that
    /// prefix.
    fn restored_name(&self, volume: &str) -> String {
        match (self.copy_name, Slot::from_volume_name(volume)) {
            (None, _) => volume.to_owned(),
            (Some(name), Some(slot)) if slot.job == self.name.as_str() => volume.replacen(slot.job, name.as_str(), 1),
            (Some(name), _) => restored_container::copy_volume_name(name, volume),
        }
    }

    /// Chooses the server for the volumes saved by `origin`. Volume names are unique per server, so same-named volumes from two
    /// servers cannot go to the same one.
    fn server_for(&self, origin: &Name, volumes: &BTreeMap<String, String>, placed: &[VolumeRestore]) -> Result<Name> {
        let holder = volumes.values().find_map(|name| self.cluster.volumes.get(name)?.holder.as_ref());
        let candidates: Vec<&Name> = match self.server.or(holder).or(self.cluster.servers.contains_key(origin).then_some(origin))
        {
            Some(server) => vec![server],
            None => self.cluster.servers.keys().filter(|server| self.cluster.liveness(server) == Liveness::Alive).collect(),
        };
        let is_free = |server: &&Name| {
            let mut there = placed.iter().filter(|other| other.server == **server);
            there.all(|other| volumes.keys().all(|name| !other.volumes.contains_key(name)))
        };
        candidates.into_iter().find(is_free).cloned().ok_or_else(|| {
            Error::conflict(format!(
                "job {} had volumes of one name on several servers, and those of {origin} cannot be assigned to a server",
                self.name
            ))
            .hint(format!("restore it on as many servers, or one volume with --only volume/NAME --from {origin} --as NAME"))
        })
    }

    fn homes(&self, deliveries: &[VolumeRestore]) -> Result<BTreeMap<u32, Name>> {
        let mut all = BTreeMap::new();
        for (slot, origin) in homes(self.saved, self.name) {
            if !self.parts.contains_key(&origin) {
                let error = format!("the restore point lacks the volumes of {}/{slot}, which were on {origin}", self.name);
                return Err(Error::conflict(error).hint("choose a complete restore point with --point"));
            }
            // A slot without volumes returns to the server that has the directories of its bind mounts.
            let delivered = deliveries.iter().find(|delivery| delivery.origin == origin).map(|delivery| &delivery.server);
            let server = delivered.or(self.server).or(self.cluster.servers.contains_key(&origin).then_some(&origin));
            all.extend(server.map(|server| (slot, server.clone())));
        }
        Ok(all)
    }

    /// Finds a volume that was shared when the backup was made, has been deleted since, and is therefore restored as a local
    /// volume. Returns it with its new server, because an instance on any other server would get an empty volume.
    fn find_unshared_volume<'d>(&self, deliveries: &'d [VolumeRestore]) -> Result<Option<(&'d String, &'d Name)>> {
        let mut all = deliveries.iter().flat_map(|delivery| delivery.volumes.iter().map(move |names| (names, &delivery.server)));
        match all.find(|((old, new), _)| is_shared(self.saved, old) && !is_shared(self.cluster, new)) {
            Some(((_, volume), server)) if deliveries.iter().any(|other| other.server != *server) => {
                Err(Error::conflict(format!("volume {volume} was shared between the servers of job {}", self.name))
                    .hint("create it in a share or pool first, and use --replace"))
            }
            found => Ok(found.map(|((_, volume), server)| (volume, server))),
        }
    }

    /// Removes the servers that this cluster does not have from a saved job spec. A job that is restored as a copy is also scaled
    /// to 0, and gets none of the original's ports or addresses.
    fn adapt_spec(&self, mut spec: JobSpec, homes: &BTreeMap<u32, Name>) -> JobSpec {
        let servers = &mut spec.placement.servers;
        if !servers.is_empty() {
            let known = servers.drain(..).filter(|server| self.cluster.servers.contains_key(server));
            let all: BTreeSet<_> = known.chain(homes.values().chain(self.server).cloned()).collect();
            servers.extend(all);
        }
        if let Some(vip) = &mut spec.vip {
            vip.weights.retain(|server, _| self.cluster.servers.contains_key(server));
        }
        if let Some(name) = self.copy_name {
            (spec.name, spec.template) = (name.clone(), Arc::new(restored_container::copy_template(&spec.template, name)));
            (spec.count, spec.vip, spec.offers, spec.follow, spec.placement.group) = Default::default();
            spec.stopped |= spec.placement.global;
        }
        spec
    }
}
