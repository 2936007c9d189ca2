//! Finds the metadata of stored and derived objects in the cluster state.

use super::{ObjectKind, ObjectMeta, ObjectRef};
use crate::{
    ClusterState, Error, Result, Timestamp,
    plan::{Owner, Placement},
    project::{self, ProjectId},
    resource::{Kind, network},
};
use std::collections::BTreeMap;

impl ClusterState {
    /// Returns an object's metadata as users see it, or `None` if there is no such object. The labels of its spec override stored
    /// ones.
    pub fn metadata_of(&self, object: &ObjectRef) -> Option<ObjectMeta> {
        let mut metadata =
            self.metadata.get(&object.path()).map(|stored| ObjectMeta::clone(stored)).or_else(|| self.derived(object))?;
        metadata.labels.extend(self.spec_labels(object).into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())));
        Some(metadata)
    }

    /// Returns the value of [`ObjectMeta::project`] for the objects of a project.
    pub fn project_in_metadata(&self, id: ProjectId) -> String {
        self.projects.name_of(id).unwrap_or(project::DEFAULT).to_owned()
    }

    /// Like [`Self::metadata_of`], but fails if there is no such object.
    pub fn find_metadata(&self, object: &ObjectRef) -> Result<ObjectMeta> {
        self.metadata_of(object).ok_or_else(|| {
            let project = ProjectId::of(&object.name);
            let others = self.metadata.values().filter(|other| other.kind == object.kind && project.owns(&other.name));
            Error::not_found(format!("no {object}")).suggest(&object.name, others.map(|other| other.name.as_str()))
        })
    }

    /// Returns the metadata of a placed instance: that of a standalone container, or metadata derived from its job's.
    pub fn instance_metadata(&self, owner: Owner<'_>, placement: &Placement) -> Option<ObjectMeta> {
        match owner {
            Owner::Container(name) => self.metadata_of(&ObjectRef::new(ObjectKind::Container, name)),
            Owner::Job(name) => {
                let job = self.metadata_of(&ObjectRef::new(ObjectKind::Job, name))?;
                let instance = ObjectRef::new(ObjectKind::Container, owner.instance_name(placement));
                let child = job.child(&instance, placement.placed, placement.id.0);
                Some(ObjectMeta { labels: job.labels, ..child })
            }
        }
    }

    /// Returns the labels that are part of an object's spec, for the kinds that have such labels.
    pub fn spec_labels(&self, object: &ObjectRef) -> Option<&BTreeMap<String, String>> {
        let name = object.name.as_str();
        match object.kind {
            ObjectKind::Server => self.servers.get(name).map(|server| &server.labels),
            ObjectKind::Job => self.jobs.get(name).map(|job| &job.template.labels),
            ObjectKind::Container => self.containers.get(name).map(|container| &container.template.labels),
            ObjectKind::Volume => self.volumes.get(name).map(|volume| &volume.labels),
            _ => None,
        }
    }

    /// Returns the creation time that an object's spec records, for the kinds that record one.
    pub fn spec_created(&self, object: &ObjectRef) -> Option<Timestamp> {
        let name = object.name.as_str();
        match object.kind {
            ObjectKind::Cluster => self.cluster.as_ref().map(|cluster| cluster.created),
            ObjectKind::Server => self.servers.get(name).map(|server| server.joined),
            ObjectKind::Job => self.jobs.get(name).map(|job| job.created),
            ObjectKind::Container => self.containers.get(name).map(|container| container.created),
            ObjectKind::Volume => self.volumes.get(name).map(|volume| volume.created),
            ObjectKind::App => self.apps.get(name).map(|app| app.got),
            ObjectKind::Project => self.projects.get(self.projects.id_of(name)?).map(|project| project.created),
            ObjectKind::User => self.users.get(name).map(|user| user.created),
            ObjectKind::Other(kind) => self.records.get(kind, &object.parsed_name()?).map(|record| record.created),
            // An image records when it was built, which may be long before it entered the cluster.
            ObjectKind::Image | ObjectKind::Token | ObjectKind::Operation | ObjectKind::Stack | ObjectKind::Site => None,
        }
    }

    /// Returns the metadata of an object that is not stored: the default network, a job's instance, or a container or job that
    /// Roost generates for a resource.
    fn derived(&self, object: &ObjectRef) -> Option<ObjectMeta> {
        match (object.kind, object.name.split_once('/')) {
            (ObjectKind::Other(Kind::Network), _) if object.name == network::DEFAULT => {
                let cluster = self.metadata.get(&ObjectRef::cluster().path())?;
                Some(cluster.child(object, cluster.created, 0))
            }
            (ObjectKind::Container, Some((job, slot))) => {
                let ((name, plan), slot) = (self.job_plans.get_key_value(job)?, slot.parse::<u32>().ok()?);
                let newest = plan.placements.in_slot(slot).last()?;
                self.instance_metadata(Owner::Job(name), newest)
            }
            (ObjectKind::Container | ObjectKind::Job, None) => {
                let ((kind, name), created) = (self.owners.get(object.name.as_str())?, self.spec_created(object)?);
                let owner = self.metadata.get(&ObjectRef::new(*kind, name).path())?;
                Some(ObjectMeta { generation: owner.generation, ..owner.child(object, created, created.0) })
            }
            _ => None,
        }
    }
}
