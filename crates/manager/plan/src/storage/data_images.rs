//! Finds the image that wrote a volume, if Roost built that image from packages. Its name has the data's Debian release.
//!
//! A database or a part of an app has volumes named `NAME.PATH`. While that workload exists, its spec has the image. Afterwards
//! the volume's [`Definition`] has it, which follows the volume through the trash. A backup carries it to other clusters.

use super::inventory::{database_name, volume_names};
use api::{
    ClusterState,
    backup::contents::Contents,
    project::{ProjectId, ProjectScope, local_name},
    resource::{Kind, Spec},
    spec::PodTemplate,
    trash::{Definition, DefinitionKey},
};
use std::collections::BTreeSet;

/// Whether Roost builds the image with this name from packages.
pub fn is_built(image: &str) -> bool {
    local_name(image).starts_with("app/")
}

/// Returns the name of the workload that a volume is named after.
pub fn owner_of(volume: &str) -> Option<&str> {
    volume.split_once('.').map(|(owner, _)| owner)
}

/// Returns the image of a pod's first container, if it is built from packages.
pub fn built_image(template: &PodTemplate) -> Option<&str> {
    template.containers.first().map(|first| first.image.name.as_str()).filter(|image| is_built(image))
}

fn template_of<'a>(state: &'a ClusterState, workload: &str) -> Option<&'a PodTemplate> {
    state.containers.get(workload).map(|spec| &*spec.template).or_else(|| state.jobs.get(workload).map(|job| &*job.template))
}

/// Returns the image of the existing workload that a volume belongs to, wherever that image comes from.
pub fn current_image<'a>(state: &'a ClusterState, volume: &str) -> Option<&'a str> {
    let record = database_name(volume).and_then(|name| state.records.get(Kind::Db, &name));
    if let Some(Spec::Db(db)) = record.map(|record| &record.spec) {
        return Some(db.image.name.as_str());
    }
    let template = template_of(state, owner_of(volume)?).filter(|template| template.volumes().any(|own| own == volume))?;
    template.containers.first().map(|first| first.image.name.as_str())
}

/// Returns what the store keeps about a volume that has outlived its workload, or has been restored.
pub fn definition<'a>(state: &'a ClusterState, volume: &str) -> Option<&'a Definition> {
    state.trash.get(&DefinitionKey::Volume(volume).key()).map(AsRef::as_ref)
}

/// Returns the image that last wrote a volume. Returns `None` if that is not known, or was not built from packages.
pub fn last_image<'a>(state: &'a ClusterState, volume: &str) -> Option<&'a str> {
    current_image(state, volume).or_else(|| definition(state, volume)?.image.as_deref()).filter(|image| is_built(image))
}

/// Returns the [`last_image`] of a volume in a backup. Release 0.2.0 saved it only in the templates of the instances.
pub fn saved_image<'a>(contents: &'a Contents, volume: &str) -> Option<&'a str> {
    contents
        .built_images
        .get(volume)
        .map(String::as_str)
        .or_else(|| built_image(&contents.workloads.iter().find(|one| one.name.split('/').next() == owner_of(volume))?.template))
}

/// Returns the volumes whose [`last_image`] is that of a user's container or job.
pub fn written_by(state: &ClusterState, workload: &str) -> BTreeSet<String> {
    let template = template_of(state, workload).filter(|own| built_image(own).is_some() && !state.owners.contains_key(workload));
    let mounted = template.into_iter().flat_map(PodTemplate::volumes);
    mounted.filter(|volume| owner_of(volume) == Some(workload)).map(str::to_owned).collect()
}

/// Whether a volume exists, or may exist on a server that has not reported.
pub(crate) fn may_exist(state: &ClusterState, volume: &str) -> bool {
    state.volumes.contains_key(volume)
        || state.servers.keys().any(|server| state.reports.get(server).is_none_or(|report| report.usage.volumes.contains(volume)))
}

/// Returns a project's volumes, including those that only the store knows while their server has not reported.
pub fn possible_volumes(state: &ClusterState, project: ProjectId) -> BTreeSet<&str> {
    let kept = state.trash.keys().filter_map(|key| match DefinitionKey::parse(key)? {
        DefinitionKey::Volume(name) => Some(name).filter(|name| project.owns(name)),
        DefinitionKey::Entry(_) | DefinitionKey::Instance(_) => None,
    });
    let of_apps = project.entries(&state.apps).flat_map(|(_, app)| &app.parts).flat_map(|part| part.volumes.keys());
    let recorded = kept.chain(of_apps.map(String::as_str)).filter(|name| may_exist(state, name));
    volume_names(state, ProjectScope::One(project)).into_iter().map(String::as_str).chain(recorded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_backup_of_any_release_names_the_image_of_its_data() {
        let workload = |name: &str, image: &str| {
            let template = json!({"containers": [{"name": "main", "image": {"name": image}}]});
            json!({"name": name, "id": "1", "template": template, "checks": []})
        };
        let workloads = [workload("old", "app/mariadb:1"), workload("job/1", "app/redis:1"), workload("own", "postgres:16")];
        let saved = json!({"workloads": workloads, "built_images": {"new.db": "app/mariadb:1-trixie"}});
        let contents: Contents = api::json::from_value(saved).unwrap();
        assert_eq!(
            ["new.db", "old.db", "job.data", "own.db", "other"].map(|volume| saved_image(&contents, volume)),
            [Some("app/mariadb:1-trixie"), Some("app/mariadb:1"), Some("app/redis:1"), None, None]
        );
    }
}
