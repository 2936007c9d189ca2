//! Finds the custom kinds that a cluster serves.

use api::{ClusterState, project::ProjectId, resource::Manifest};
use kubeobject::{Kind, Resource, custom::Definition, path::Target};
use std::sync::Arc;

const DEFINITION: &str = Kind::CustomResourceDefinition.as_str();

/// Returns the definition with a name such as `widgets.example.com`.
pub fn definition(state: &ClusterState, name: &str) -> Option<Definition> {
    Definition::new(Arc::clone(&Manifest::find(state, ProjectId::DEFAULT, DEFINITION, name)?.document))
}

pub fn definitions(state: &ClusterState) -> Vec<Definition> {
    let stored = Manifest::all(state, ProjectId::DEFAULT, DEFINITION);
    stored.filter_map(|(_, manifest)| Definition::new(Arc::clone(&manifest.document))).collect()
}

/// Parses a path that names a built-in or a custom resource.
pub fn target(state: &ClusterState, path: &str) -> Option<Target> {
    Target::resolve(path, &|name| definition(state, name))
}

/// Returns the built-in or custom resource for an object's `apiVersion` and `kind`, if that version is served.
pub fn resource(state: &ClusterState, api_version: &str, kind: &str) -> Option<&'static Resource> {
    Resource::find(api_version, kind).or_else(|| {
        let (group, version) = api_version.split_once('/')?;
        let mut documents = Manifest::all(state, ProjectId::DEFAULT, DEFINITION).map(|(_, manifest)| &manifest.document);
        let document = documents.find(|one| one["spec"]["group"] == group && one["spec"]["names"]["kind"] == kind)?;
        Definition::new(Arc::clone(document))?.resource(version)
    })
}

/// Returns the kind of a stored object.
pub fn kind_of(state: &ClusterState, manifest: &Manifest) -> Option<Kind> {
    match &manifest.definition {
        Some(name) => definition(state, name).map(|definition| definition.kind()),
        None => Kind::parse(manifest.kind()),
    }
}
