//! Finds the names of a project's objects in requests and specs, in order to qualify or check them.

mod bundles;
mod images;
mod resources;
mod workloads;

use super::{LocalName, ProjectId, ProjectScope, local_name};
use crate::{Error, Name, Result, Target};
use std::{collections::BTreeMap, sync::Arc};

/// What to do with each name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameAction {
    /// Adds the project's prefix, and refuses that of another project.
    Qualify(ProjectId),
    /// Refuses a stored name that is not in the project.
    Check(ProjectId),
    /// Replaces any prefix with the project's.
    MoveTo(ProjectId),
}

impl NameAction {
    pub const fn project(self) -> ProjectId {
        match self {
            Self::Qualify(project) | Self::Check(project) | Self::MoveTo(project) => project,
        }
    }
}

/// A value that names objects of a project. Servers, and the containers within a pod, are not such objects.
///
/// An implementation destructures its type without `..`, so that a new field does not compile until it is classified.
pub trait ObjectNames {
    /// Applies `action` to every such name.
    fn visit_names(&mut self, action: NameAction) -> Result<()>;

    /// Returns the value with its names in their stored form.
    fn qualified(mut self, scope: ProjectScope) -> Result<Self>
    where
        Self: Sized,
    {
        if let ProjectScope::One(project) = scope {
            self.visit_names(NameAction::Qualify(project))?;
        }
        Ok(self)
    }
}

impl ObjectNames for String {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        match action {
            NameAction::Qualify(project) => *self = project.qualify(self)?,
            NameAction::MoveTo(project) => *self = project.qualify(local_name(self))?,
            NameAction::Check(project) if project.owns(self) => {}
            NameAction::Check(_) => return Err(Error::not_found(format!("there is no {} in this project", local_name(self)))),
        }
        Ok(())
    }
}

impl ObjectNames for Name {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        match action {
            NameAction::Qualify(project) => *self = self.as_str().parse::<LocalName>()?.stored(project)?,
            NameAction::MoveTo(project) => *self = self.local().parse::<LocalName>()?.stored(project)?,
            NameAction::Check(_) => self.to_string().visit_names(action)?,
        }
        Ok(())
    }
}

impl ObjectNames for Target {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        self.name.visit_names(action)
    }
}

impl<T: ObjectNames> ObjectNames for Option<T> {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        self.as_mut().map_or(Ok(()), |value| value.visit_names(action))
    }
}

impl<T: ObjectNames> ObjectNames for Vec<T> {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        self.iter_mut().try_for_each(|value| value.visit_names(action))
    }
}

impl<T: ObjectNames + Clone> ObjectNames for Arc<T> {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        Self::make_mut(self).visit_names(action)
    }
}

/// Applies `action` to the keys of a map.
pub fn visit_keys<K: ObjectNames + Ord, V>(map: &mut BTreeMap<K, V>, action: NameAction) -> Result<()> {
    for (mut key, value) in std::mem::take(map) {
        key.visit_names(action)?;
        map.insert(key, value);
    }
    Ok(())
}
