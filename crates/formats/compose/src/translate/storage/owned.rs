//! Tells which volumes belong to a service, for the commands that delete them.

use super::{Translator, path_in_name};
use crate::{Position, Project, model::MountKind, syntax::paths};
use api::{Result, stack::services::is_directory_volume};
use std::collections::BTreeSet;

fn anonymous_name(project: &Project, service: &str, target: &str) -> String {
    format!("{}_{service}_{}", project.model.name, path_in_name(paths::join("/", target).trim_start_matches('/')))
}

fn is_declared(project: &Project, volume: &str) -> bool {
    let mut all = project.node(&["volumes"]).into_iter().flat_map(crate::yaml::Node::entries);
    all.any(|(_, entry)| entry.get_text("name") == Some(volume))
}

/// Returns the name of an anonymous volume that is shared or lies inside another mount.
pub(super) fn name_anonymous(translator: &Translator, service: &str, target: &str, at: &Position) -> Result<String> {
    let name = anonymous_name(translator.project, service, target);
    if translator.project.model.volumes.values().any(|volume| volume.name == name) {
        return Err(at.error("this anonymous volume would get the name of a declared one; mount a named volume here"));
    }
    Ok(name)
}

impl Project {
    /// Returns the names that a service's anonymous volumes have if they are objects of the stack.
    pub fn anonymous_volumes(&self, service: &str) -> BTreeSet<String> {
        let mounts = self.model.services.get(service).into_iter().flat_map(|own| &own.volumes);
        let anonymous = mounts.filter(|mount| mount.kind == MountKind::Volume && mount.source.is_empty());
        let names = anonymous.map(|mount| anonymous_name(self, service, &mount.target));
        names.filter(|name| !is_declared(self, name) && !is_directory_volume(&self.model.name, name)).collect()
    }

    /// Returns the declared volumes that a service mounts, except the external ones.
    pub fn named_volumes(&self, service: &str) -> BTreeSet<String> {
        let mounts = self.model.services.get(service).into_iter().flat_map(|own| &own.volumes);
        let named =
            mounts.filter(|mount| mount.kind == MountKind::Volume).filter_map(|mount| self.model.volumes.get(&mount.source));
        named.filter(|volume| !volume.external).map(|volume| volume.name.clone()).collect()
    }
}
