//! Finds the workloads that have more rights than a caller, and everything that decides what they run.

use super::{
    actor::{Actor, repository},
    table::Verb,
};
use crate::{committed_image, sites};
use api::{
    ClusterState, Error, Name, Result,
    cluster::access::Role,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Manifest},
    spec::{JobSpec, PodTemplate},
    user::JOB,
    volume::anonymous::Slot,
};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

/// What a caller may not change or enter in one project, each with the refusal.
#[derive(Default)]
pub struct Protected {
    workloads: BTreeMap<String, Error>,
    volumes: BTreeMap<String, Error>,
    files: BTreeMap<(Kind, Name), Error>,
    images: BTreeMap<String, Error>,
}

fn refuse(refusal: Option<&Error>) -> Result<()> {
    refusal.cloned().map_or(Ok(()), Err)
}

/// Returns the templates that a project's workloads run, or are about to run.
fn templates(state: &ClusterState, project: ProjectId) -> Vec<(&Name, &PodTemplate)> {
    let mut all: Vec<_> = project.entries(&state.containers).map(|(name, spec)| (name, &*spec.template)).collect();
    for (name, job) in project.entries(&state.jobs) {
        let plan = state.job_plans.get(name).map(AsRef::as_ref);
        let mut revisions = BTreeSet::from([job.revision, plan::effective_revision(job, plan)]);
        revisions.extend(state.placed_revisions(name));
        all.extend(revisions.into_iter().filter_map(|revision| Some((name, &**plan::template_of(job, revision)?))));
    }
    // A waiting manifest is completed with its writer's rights, whoever supplies its image, files and volumes.
    let manifests = Manifest::built_in(state, project);
    let waiting = manifests.filter_map(|record| Manifest::of(record)?.waiting.as_ref()?.job.as_ref());
    all.extend(waiting.map(|(name, template)| (name, &**template)));
    // The only host mount of a project's endpoint is the socket of that project.
    all.retain(|(name, _)| project.is_default() || !matches!(state.owners.get(*name), Some((Kind::Endpoint, _))));
    all
}

impl Protected {
    pub fn from_actor(state: &ClusterState, actor: &Actor, project: ProjectId) -> Self {
        let mut found = Self::default();
        let mut open = if actor.is_admin() { Vec::new() } else { templates(state, project) };
        let mut accounts = BTreeMap::new();
        for &(name, template) in &open {
            let account = template.service_account.as_ref().map_or(Ok(()), |own| {
                accounts.entry(own.name.as_str()).or_insert_with(|| actor.may_use_account(state, project, &own.name)).clone()
            });
            let role = state.jobs.get(name).map_or(Ok(()), |job| actor.may_act_as(state, job));
            if let Err(error) = actor.may_control(template).and(role).and(account).and(actor.may_observe(state, name)) {
                found.workloads.insert(name.to_string(), error);
            }
        }
        // A workload that writes to a protected volume is protected too, and so are its other volumes.
        loop {
            let count = open.len();
            open.retain(|&(name, template)| {
                let claimed = || state.jobs.get(name).into_iter().flat_map(|job| job.claimed.volumes());
                let own = found.check_workload(name).and_then(|()| found.check_mounts(template));
                let Err(error) = own.and_then(|()| claimed().try_for_each(|volume| found.check_volume(volume))) else {
                    return true;
                };
                found.images.extend(template.images().map(|used| (used.name.clone(), error.clone())));
                // A job's token without a user cannot choose its volumes and files.
                if actor.chooses_settings() {
                    found.add_inputs(name, template, &error);
                    found.volumes.extend(claimed().map(|volume| (volume.to_owned(), error.clone())));
                    // An upgrade commits a job's base container again.
                    if let Some(base) = committed_image::base_of(state, template).filter(|_| state.jobs.contains_key(name)) {
                        let refusal = error.clone().detail(format!("{name} is made of {base}"));
                        found.workloads.entry(base.name.to_string()).or_insert(refusal);
                    }
                }
                found.workloads.insert(name.to_string(), error);
                false
            });
            if open.len() == count {
                return found;
            }
        }
    }

    fn add_inputs(&mut self, name: &Name, template: &PodTemplate, error: &Error) {
        let refusal = |what: &str, input: &str| error.clone().detail(format!("{name} uses {what} {input}"));
        for volume in template.volumes() {
            self.volumes.entry(volume.to_owned()).or_insert_with(|| refusal("volume", volume));
        }
        let files = template.containers.iter().flat_map(|container| &container.files);
        for (kind, file) in
            files.filter_map(|file| file.from.resource()).chain(template.stored_bundles().map(|bundle| bundle.resource()))
        {
            self.files.insert((kind, file.clone()), refusal(kind.as_str(), file.as_str()));
        }
        let copies = template.containers.iter().flat_map(|container| &container.copied_volumes);
        let jobs = template.volumes().filter_map(Slot::from_volume_name).map(|slot| slot.job);
        for source in copies.filter_map(|copy| copy.from.split('/').next()).chain(jobs) {
            self.workloads.entry(source.to_owned()).or_insert_with(|| refusal("a volume of", source));
        }
    }

    /// Checks that the caller may change or enter a container or job.
    pub fn check_workload(&self, name: &Name) -> Result<()> {
        refuse(self.workloads.get(name.as_str()))
    }

    /// Checks that the caller may change a volume or its data.
    pub fn check_volume(&self, name: &str) -> Result<()> {
        refuse(self.volumes.get(name).or_else(|| self.workloads.get(Slot::from_volume_name(name)?.job)))
    }

    /// Checks that a template mounts no protected volume for writing, and copies no directory out of a protected workload.
    pub fn check_mounts(&self, template: &PodTemplate) -> Result<()> {
        let copies = template.containers.iter().flat_map(|container| &container.copied_volumes);
        copies.filter_map(|copy| copy.from.split('/').next()).try_for_each(|source| refuse(self.workloads.get(source)))?;
        template.runs_beside.iter().try_for_each(|host| self.check_workload(&host.workload))?;
        let mounts = template.containers.iter().flat_map(|container| &container.mounts);
        mounts.filter(|mount| !mount.read_only).try_for_each(|mount| self.check_volume(&mount.source))
    }

    /// Checks that the caller may choose what a database instance writes to the volumes that its name selects.
    pub fn check_database(&self, state: &ClusterState, name: &Name) -> Result<()> {
        let owner = (Kind::Db, name.clone());
        let mut own = name.project().entries(&state.containers).filter(|(name, _)| state.owners.get(*name) == Some(&owner));
        own.try_for_each(|(_, spec)| self.check_mounts(&spec.template))
    }

    /// Checks that no protected workload reads a resource, or the data that the resource writes.
    pub fn check_resource(&self, state: &ClusterState, kind: Kind, name: Name) -> Result<()> {
        if kind == Kind::Db {
            self.check_database(state, &name)?;
        }
        refuse(self.files.get(&(kind, name)))
    }

    /// Checks that the caller may replace the images whose names match.
    pub fn check_images(&self, matches: impl Fn(&str) -> bool) -> Result<()> {
        refuse(self.images.iter().find_map(|(name, error)| matches(name).then_some(error)))
    }
}

impl Actor {
    /// Checks that the caller has at least the role of a job. A run has the role of the job that it was made from.
    pub fn may_act_as(&self, state: &ClusterState, job: &JobSpec) -> Result<()> {
        let name = job.run.as_ref().map_or(&job.name, |run| &run.job);
        let Some(holder) = state.users.get(&format!("{JOB}{name}")).filter(|_| !self.is_admin()) else { return Ok(()) };
        for (project, role) in &holder.roles {
            if self.scope != ProjectScope::One(*project)
                || self.account.is_some()
                || !matches!(self.role, Role::Project(own) if own >= *role)
            {
                let (own, role) = (&self.role, role.word());
                return Err(Error::not_allowed(format!("the role {own} may not control job {name}, which has the role {role}")));
            }
        }
        Ok(())
    }

    /// Checks that a container does not show the caller the requests and keys of other projects.
    pub fn may_observe(&self, state: &ClusterState, container: &Name) -> Result<()> {
        match state.owners.get(container) {
            Some((Kind::Webserver, name)) if !self.is_admin() && sites::is_shared(state, name) => {
                Err(Error::not_allowed(format!("webserver {name} is shared with other projects, so this needs an administrator")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the digests of the snapshots of [`Protected`] containers, each with the refusal. A snapshot that has been given an
    /// ordinary name is left out.
    pub fn protected_snapshots(&self, state: &ClusterState, project: ProjectId) -> BTreeMap<String, Error> {
        let mut found = BTreeMap::new();
        if self.is_admin() || !self.chooses_settings() {
            return found;
        }
        let protected = LazyCell::new(|| Protected::from_actor(state, self, project));
        for (_, image) in project.entries(&state.images) {
            if let Some(container) = image.snapshot().and(image.source_container())
                && let Some(error) = protected.workloads.get(container)
            {
                found.insert(image.digest.clone(), error.clone().detail(format!("the image is a snapshot of {container}")));
            }
        }
        for (_, image) in project.entries(&state.images).filter(|(_, image)| !image.is_internal()) {
            found.remove(&image.digest);
        }
        found
    }

    /// Checks that the caller may read or run the image with this digest in its project.
    pub fn may_read_image(&self, state: &ClusterState, digest: &str) -> Result<()> {
        refuse(self.protected_snapshots(state, self.scope.project()).get(digest))
    }

    /// Checks that the caller may push to a repository. Every container and job that uses the repository runs the pushed code
    /// after its next upgrade, so none of them may be [`Protected`].
    pub fn may_push(&self, state: &ClusterState, name: &str) -> Result<()> {
        self.may_in(Verb::Push, name)?;
        Protected::from_actor(state, self, ProjectId::of(name)).check_images(|image| repository(image) == name)?;
        // Only the default project's images can be shared with other projects.
        let users = Some(ProjectId::of(name)).filter(|id| !id.is_default()).map_or(ProjectScope::All, ProjectScope::One);
        let jobs = users.entries(&state.jobs).map(|(_, job)| &job.template);
        jobs.chain(users.entries(&state.containers).map(|(_, container)| &container.template))
            .filter(|template| template.images().any(|used| repository(&used.name) == name))
            .try_for_each(|template| self.may_control(template))
    }
}
