//! The documents of custom resources. They are only stored, so each depends on nothing but its record and its definition.

use std::sync::Arc;

use api::object::ObjectRef;
use api::project::ProjectId;
use api::resource::{self, Manifest, Record};
use kubeobject::{Kind, custom};
use serde_json::Value;

use crate::document::{Item, fingerprint, set, time};
use crate::snapshot::Snapshot;

/// The objects of one custom kind in one namespace.
pub struct CustomObjects<'a> {
    snapshot: Snapshot<'a>,
    kind: Kind,
    definition: custom::Definition,
    /// A value that changes with the definition.
    pub version: u64,
}

impl<'a> CustomObjects<'a> {
    /// Returns `None` for a built-in kind, and for one whose definition has been deleted.
    pub fn new(snapshot: Snapshot<'a>, kind: Kind) -> Option<Self> {
        let name = kind.is_custom().then(|| kind.record_key())?;
        let stored = snapshot.manifest(Kind::CustomResourceDefinition, name)?;
        let definition = custom::Definition::new(Arc::clone(&stored.manifest.document))?;
        // A request may outlive a definition that is created again with another scope.
        let is_namespaced = definition.kind().preferred().is_namespaced;
        let snapshot = Snapshot { project: if is_namespaced { snapshot.project } else { ProjectId::DEFAULT }, ..snapshot };
        (is_namespaced == kind.preferred().is_namespaced).then(|| Self { snapshot, kind, definition, version: stored.version() })
    }

    pub fn list(&self) -> Vec<Item<'a>> {
        let stored = Manifest::all(self.snapshot.state, self.snapshot.project, self.kind.record_key());
        stored.filter_map(|(record, _)| self.item(record)).collect()
    }

    /// Returns the name of the object in a record, if it is of this kind and namespace.
    pub fn name_of<'r>(&self, record: &'r Record) -> Option<&'r str> {
        let manifest = Manifest::of(record).filter(|manifest| manifest.kind() == self.kind.record_key())?;
        (record.name.project() == self.snapshot.project).then(|| manifest.name())
    }

    pub fn item(&self, record: &'a Record) -> Option<Item<'a>> {
        let (name, manifest) = (self.name_of(record)?.to_owned(), Manifest::of(record)?);
        let (snapshot, kind, definition) = (self.snapshot, self.kind, self.definition.clone());
        let render = move || {
            let mut document = Value::clone(&manifest.document);
            custom::served(&definition, kind.preferred(), &mut document);
            let uid = snapshot.uid(&ObjectRef::new(resource::Kind::Manifest, &record.name), record.created);
            set(&mut document, &["metadata", "uid"], uid.to_string());
            set(&mut document, &["metadata", "creationTimestamp"], time(record.created));
            document
        };
        let fingerprint = fingerprint(&(self.version, record.generation, record.changed));
        Some(Item { name, fingerprint, render: Box::new(render) })
    }
}

/// Returns the custom resource in a record, in the storage version.
pub(super) fn current(snapshot: Snapshot<'_>, record: &Record) -> Option<Value> {
    let stored = snapshot.manifest(Kind::CustomResourceDefinition, Manifest::of(record)?.definition.as_ref()?)?;
    let kind = custom::Definition::new(Arc::clone(&stored.manifest.document))?.kind();
    let item = CustomObjects::new(Snapshot { project: record.name.project(), ..snapshot }, kind)?.item(record)?;
    Some((item.render)())
}
