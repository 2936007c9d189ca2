//! Roles and bindings as clients see them: the built-in ones, aggregated rules, and the mark on those without effect.

use kubeobject::{Kind, rbac};
use serde_json::Value;

use super::stored;
use crate::document::{Item, fingerprint, set, text};
use crate::snapshot::Snapshot;

/// The annotation that is shown on a role or a binding whose writer's rights have not been checked.
pub const INACTIVE: &str = "roost/inactive";
const LAST_APPLIED: &str = "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";

/// Returns the stored objects of a kind, and then the built-in ones.
pub(super) fn items(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    let built_in = if kind == Kind::ClusterRole { rbac::built_in_roles() } else { &[] };
    let stored = Vec::from_iter(snapshot.manifests(kind));
    let versions = fingerprint(&Vec::from_iter(stored.iter().map(|one| one.version())));
    let mut all = Vec::new();
    for one in stored {
        let Item { name, fingerprint: own, render } = stored::item(snapshot, one, Value::Null);
        let parts = one.manifest.document.get("aggregationRule").map(|_| versions);
        let render = move || if one.manifest.grants { aggregated(snapshot, render()) } else { marked(render()) };
        all.push(Item { name, fingerprint: fingerprint(&(own, parts)), render: Box::new(render) });
    }
    for role in built_in {
        let name = text(&role["metadata"]["name"]).to_owned();
        let identity = snapshot.namespace_identity(api::project::DEFAULT).child(kind, name.clone());
        let render = move || aggregated(snapshot, identity.object("", role.clone()));
        all.push(Item { name, fingerprint: role.get("aggregationRule").map_or(0, |_| versions), render: Box::new(render) });
    }
    all
}

fn aggregated(snapshot: Snapshot<'_>, mut role: Value) -> Value {
    if !role["aggregationRule"].is_null() {
        let stored = snapshot.manifests(Kind::ClusterRole).filter(|one| one.manifest.grants).map(|one| &*one.manifest.document);
        let rules = rbac::aggregated_rules(&role, stored.chain(rbac::built_in_roles()).collect());
        role["rules"] = rules.into_iter().cloned().collect();
    }
    role
}

fn marked(mut document: Value) -> Value {
    set(&mut document, &["metadata", "annotations", INACTIVE], "grants nothing until it is applied again, or this is removed");
    // `kubectl apply` sends nothing if this annotation is exactly what it would write.
    if let Some(Value::String(applied)) = document.pointer_mut(LAST_APPLIED) {
        applied.push('\n');
    }
    document
}
