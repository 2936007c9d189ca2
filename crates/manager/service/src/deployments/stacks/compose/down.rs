//! Chooses the services, objects, runs and volumes that `compose down` removes.

use super::Members;
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    project::local_name,
    resource::Kind,
    spec::JobSpec,
    stack::{
        StackDownRequest,
        names::PROJECT_LABEL,
        services::{check_whole_pods, is_directory_volume, is_volume_of_run, no_service, objects_of, references, service_names},
    },
    view::VolumeView,
    volume::anonymous::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// What the cluster has of a Compose project.
pub struct Inventory<'a> {
    pub stack: &'a Name,
    pub members: Members<'a>,
    /// The secrets among the members whose values the manager has generated.
    pub generated: Vec<ObjectRef>,
    /// The key in the files for each name that the stack has reserved, such as `db` for `job/shop-db`.
    pub keys: BTreeMap<String, String>,
    /// The volumes of the stack's project, including those of other stacks.
    pub volumes: Vec<VolumeView>,
    pub runs: Vec<Run>,
}

/// The container of a `compose run`. It is not an object of the stack.
pub struct Run {
    pub name: Name,
    pub has_ended: bool,
}

/// What a request removes.
#[derive(Debug, Default)]
pub struct Decision {
    /// The jobs that are removed, including the orphans.
    pub jobs: Vec<Name>,
    /// The removed jobs that the files no longer have. They keep their anonymous volumes.
    pub orphans: Vec<ObjectRef>,
    /// Whether no workload is left, so that the stack is deleted too.
    pub deletes_stack: bool,
    /// The members that the change of the stack leaves alone. It also leaves those that something still uses.
    pub keep: Vec<ObjectRef>,
    /// The volumes to delete that no stack owns, such as those that an earlier `down` has kept.
    pub volumes: Vec<VolumeView>,
    /// The containers of runs that are removed.
    pub runs: Vec<Name>,
    /// The anonymous volumes of runs that no container needs any more. They go even if the request keeps volumes.
    pub run_volumes: Vec<VolumeView>,
    pub kept_services: Vec<String>,
    pub kept_volumes: Vec<String>,
}

/// Whether a volume to delete is an anonymous one of a job that still exists, and so goes together with that job.
pub fn goes_with_job(volume: &VolumeView) -> bool {
    Slot::from_volume_name(&volume.name).is_some() && !volume.used_by.is_empty()
}

/// Decides what a request removes. Fails if it names a service that is unknown, or only a part of a pod.
pub fn decide(request: &StackDownRequest, inventory: &Inventory<'_>) -> Result<Decision> {
    let (down, mut decision) = (Down { request, inventory }, Decision::default());
    let (mut jobs, orphans) = down.jobs(&mut decision.kept_services)?;
    let volumes = down.volumes(&jobs);
    decision.orphans = orphans.iter().map(|job| ObjectRef::new(ObjectKind::Job, &job.name)).collect();
    jobs.extend(orphans);
    decision.jobs = jobs.iter().map(|job| job.name.clone()).collect();
    let removed = down.removed(&jobs, &volumes);
    decision.keep = inventory.members.objects.iter().filter(|object| !removed.contains(*object)).cloned().collect();
    decision.deletes_stack = request.services.is_empty() && !decision.keep.iter().any(is_workload);
    if decision.deletes_stack {
        // A deletion keeps data by itself unless it removes volumes. Data that stays may need the generated secrets.
        let keeps_data = request.remove_volumes && decision.keep.iter().any(holds_data);
        decision.keep.retain(|object| keeps_data && (holds_data(object) || inventory.generated.contains(object)));
    }
    decision.runs = down.runs(&mut decision.kept_services);
    let without_runs = |volume: &VolumeView| {
        let used_by = volume.used_by.iter().filter(|user| !decision.runs.contains(*user)).cloned().collect();
        VolumeView { used_by, ..volume.clone() }
    };
    let of_runs = inventory.volumes.iter().filter(|volume| is_volume_of_run(inventory.stack, &volume.name));
    let run_volumes = of_runs.map(without_runs).filter(|volume| volume.used_by.is_empty()).collect();
    let volumes: Vec<VolumeView> = volumes.into_iter().map(without_runs).collect();
    decision.run_volumes = run_volumes;
    for volume in volumes {
        if let Some(user) = volume.used_by.iter().find(|user| !decision.jobs.contains(*user)) {
            decision.kept_volumes.push(format!("volume {} stays, because {user} uses it", volume.name));
        } else if !down.has_owner(&volume) {
            decision.volumes.push(volume);
        }
    }
    Ok(decision)
}

const fn holds_data(object: &ObjectRef) -> bool {
    matches!(object.kind, ObjectKind::Volume | ObjectKind::Other(Kind::Db))
}

const fn is_workload(object: &ObjectRef) -> bool {
    matches!(object.kind, ObjectKind::Job | ObjectKind::Container | ObjectKind::Other(Kind::Manifest))
}

/// A request, with what the cluster has.
struct Down<'a> {
    request: &'a StackDownRequest,
    inventory: &'a Inventory<'a>,
}

impl<'a> Down<'a> {
    fn is_declared(&self, service: &str) -> bool {
        let files = self.request.files.as_ref();
        files.is_some_and(|files| files.enabled.contains_key(service) || files.disabled.iter().any(|own| own == service))
    }

    fn selects(&self, service: &str) -> bool {
        if self.request.services.is_empty() {
            return self.request.files.as_ref().is_none_or(|files| files.enabled.contains_key(service));
        }
        self.request.services.iter().any(|named| named == service)
    }

    /// Returns the jobs of the selected services, and the orphans that go too. Adds a line for each other job to `kept`.
    fn jobs(&self, kept: &mut Vec<String>) -> Result<(Vec<&'a JobSpec>, Vec<&'a JobSpec>)> {
        let (named, all) = (&self.request.services, &self.inventory.members.jobs);
        let running: Vec<&str> = all.iter().copied().flat_map(service_names).collect();
        if let Some(unknown) = named.iter().find(|service| !self.is_declared(service) && !running.contains(&service.as_str())) {
            return Err(no_service(self.inventory.stack, unknown, running));
        }
        let (mut selected, mut orphans) = (Vec::new(), Vec::new());
        for &job in all {
            let services = service_names(job);
            let is_orphan = self.request.files.is_some() && !services.iter().any(|service| self.is_declared(service));
            if services.iter().any(|service| self.selects(service)) {
                selected.push(job);
            } else if is_orphan && self.request.remove_orphans {
                orphans.push(job);
            } else if named.is_empty() {
                let why = if is_orphan { "the files do not have it; see --remove-orphans" } else { "its profile is not active" };
                kept.push(format!("the service {} stays, because {why}", services[0]));
            }
        }
        check_whole_pods(selected.iter().copied().flat_map(service_names), named)?;
        Ok((selected, orphans))
    }

    /// Returns the containers of runs that are removed. Adds a line to `kept` if they stay for want of `remove_orphans`.
    fn runs(&self, kept: &mut Vec<String>) -> Vec<Name> {
        let (request, all) = (self.request, &self.inventory.runs);
        if !request.remove_orphans && !all.is_empty() {
            let names = all.iter().map(|run| run.name.local()).collect::<Vec<_>>().join(", ");
            kept.push(format!("these containers of runs stay, with what they use: {names}; remove them with --remove-orphans"));
        }
        let removed = all.iter().filter(|run| request.remove_orphans && (run.has_ended || request.services.is_empty()));
        removed.map(|run| run.name.clone()).collect()
    }

    /// Returns the volumes of the selected services, which are deleted unless something else uses them.
    fn volumes(&self, jobs: &[&JobSpec]) -> Vec<&'a VolumeView> {
        let (request, inventory) = (self.request, self.inventory);
        if !request.remove_volumes {
            return Vec::new();
        }
        let reserved = inventory.keys.iter().filter(|(_, key)| self.selects(key));
        let mut owners: BTreeSet<&str> = reserved.filter_map(|(object, _)| object.strip_prefix("job/")).collect();
        owners.extend(jobs.iter().map(|job| job.name.local()));
        let mut declared = BTreeSet::<&str>::new();
        for (_, service) in request.files.iter().flat_map(|files| &files.enabled).filter(|(name, _)| self.selects(name)) {
            declared.extend(service.volumes.iter().map(String::as_str));
            owners.extend(service.job.as_deref().map(local_name));
        }
        let is_selected = |volume: &VolumeView| match Slot::from_volume_name(&volume.name) {
            Some(slot) => owners.contains(local_name(slot.job)),
            None if request.files.is_some() => declared.contains(volume.name.as_str()),
            None => {
                let is_mounted = jobs.iter().any(|job| volume.used_by.contains(&job.name));
                self.is_of_stack(volume) && (is_mounted || request.services.is_empty())
            }
        };
        inventory.volumes.iter().filter(|volume| is_selected(volume) && !self.is_protected(&volume.name)).collect()
    }

    /// Whether a volume is external or holds a relative directory.
    fn is_protected(&self, volume: &str) -> bool {
        let is_among = |names: &Vec<String>| names.iter().any(|name| name == volume);
        let directories = self.request.files.as_ref().and_then(|files| files.directories.as_ref());
        is_among(&self.request.external_volumes)
            || is_directory_volume(&self.request.compose_project, local_name(volume)) && directories.is_none_or(is_among)
    }

    fn is_member(&self, volume: &VolumeView) -> bool {
        self.inventory.members.objects.contains(&ObjectRef::new(ObjectKind::Volume, &volume.name))
    }

    fn is_of_stack(&self, volume: &VolumeView) -> bool {
        let label = volume.record.as_ref().and_then(|record| record.labels.get(PROJECT_LABEL));
        self.is_member(volume) || label.is_some_and(|label| label == self.inventory.stack.local())
    }

    /// Whether a volume belongs to this stack or to another object. One without a record names its server as its owner.
    fn has_owner(&self, volume: &VolumeView) -> bool {
        let owner = volume.metadata.as_ref().and_then(|own| own.owner.as_ref());
        self.is_member(volume) || owner.is_some_and(|owner| owner.kind != ObjectKind::Server)
    }

    /// Returns the objects that go with these jobs and volumes.
    fn removed(&self, jobs: &[&JobSpec], volumes: &[&VolumeView]) -> BTreeSet<ObjectRef> {
        let (request, members) = (self.request, &self.inventory.members);
        let mut all: BTreeSet<_> = jobs.iter().flat_map(|job| references(&job.template).chain(objects_of(&job.name))).collect();
        if request.services.is_empty() {
            let others = request.files.as_ref().map_or(&members.objects, |files| &files.objects);
            all.extend(others.iter().map(|object| ObjectRef::new(object.kind, &object.name)));
        }
        // Services that stay may use a database.
        let deletes_databases = request.remove_volumes && jobs.len() == members.jobs.len();
        all.retain(|object| match object.kind {
            ObjectKind::Other(Kind::Db) => deletes_databases,
            // A generated secret may be needed for data that stays.
            kind => !matches!(kind, ObjectKind::Volume | ObjectKind::Other(Kind::Secret)),
        });
        all.extend(volumes.iter().map(|volume| ObjectRef::new(ObjectKind::Volume, &volume.name)));
        all
    }
}
