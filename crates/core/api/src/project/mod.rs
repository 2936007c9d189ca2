//! Projects: separate sets of objects with their own names, quotas and users.

mod names;
mod view;

pub use model::project::*;
pub use names::{NameAction, ObjectNames, visit_keys};
pub use view::{AllowedProject, Isolation, ProjectRequest, ProjectUsage, ProjectView};

use crate::{Bytes, Cpu, Name, OrdMap, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The path of the list of projects.
pub const PATH: &str = "/v1/projects";
/// The route of the cluster's [`Isolation`].
pub const ISOLATION_PATH: &str = "/v1/cluster/isolation";

/// What a build or the growth of a volume holds of its project's quota until it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub project: ProjectId,
    pub cpu: Option<Cpu>,
    pub memory: Option<Bytes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Bytes>,
}

/// A stored project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Project {
    /// The project's name.
    pub name: Name,
    /// The number from which the stored names of its objects are derived.
    pub id: ProjectId,
    /// When the project was created.
    pub created: Timestamp,
    /// Its quota and permissions.
    #[serde(default)]
    pub settings: ProjectSettings,
    /// Whether the project is being deleted. It then accepts no new object.
    #[serde(default)]
    pub deleting: bool,
}

/// The stored projects. The default project always exists, but is stored only once it has settings. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Projects {
    by_name: OrdMap<Name, Arc<Project>>,
    by_id: OrdMap<ProjectId, Arc<Project>>,
}

impl Projects {
    pub fn get(&self, id: ProjectId) -> Option<&Arc<Project>> {
        self.by_id.get(&id)
    }

    /// Returns the id of the project with this name, which may be `default`.
    pub fn id_of(&self, name: &str) -> Option<ProjectId> {
        if name == DEFAULT { Some(ProjectId::DEFAULT) } else { self.by_name.get(name).map(|project| project.id) }
    }

    /// Returns a project's name, or `None` if the project was deleted.
    pub fn name_of(&self, id: ProjectId) -> Option<&str> {
        if id.is_default() { Some(DEFAULT) } else { self.get(id).map(|project| project.name.as_str()) }
    }

    /// Returns the stored projects, ordered by name.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Project>> {
        self.by_name.values()
    }

    /// Whether no project is stored.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether there is a project other than the default one.
    pub fn has_others(&self) -> bool {
        self.by_id.get_max().is_some_and(|(id, _)| !id.is_default())
    }

    /// Whether `other` is an unmodified clone of this collection. This is a cheap pointer comparison.
    pub fn is_same(&self, other: &Self) -> bool {
        self.by_id.ptr_eq(&other.by_id)
    }

    /// Inserts a project, replacing any with the same name.
    pub fn insert(&mut self, project: Arc<Project>) {
        self.remove(project.name.as_str());
        self.by_id.insert(project.id, Arc::clone(&project));
        self.by_name.insert(project.name.clone(), project);
    }

    pub fn remove(&mut self, name: &str) {
        if let Some(project) = self.by_name.remove(name) {
            self.by_id.remove(&project.id);
        }
    }
}
