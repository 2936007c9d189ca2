//! Warns of the Services of other namespaces that a manifest names, but that its pods cannot reach.

use super::stored::ManifestId;
use api::{ClusterState, network::isolation::REMEDY};
use kubeobject::Kind;
use serde_json::Value;

/// Returns the namespace of each `<service>.<namespace>.svc` in a text.
fn namespaces(text: &str) -> impl Iterator<Item = &str> {
    let hosts = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.');
    hosts
        .filter_map(|host| host.split_once(".svc").filter(|(_, rest)| rest.is_empty() || rest.starts_with(".cluster.local")))
        .filter_map(|(name, _)| name.rsplit_once('.').filter(|(service, _)| !service.is_empty()).map(|(_, namespace)| namespace))
}

fn find<'a>(value: &'a Value, is_blocked: &impl Fn(&str) -> bool) -> Option<&'a str> {
    match value {
        Value::String(text) => namespaces(text).find(|name| is_blocked(name)),
        Value::Array(items) => items.iter().find_map(|item| find(item, is_blocked)),
        Value::Object(fields) => fields.values().find_map(|field| find(field, is_blocked)),
        _ => None,
    }
}

/// Returns the warning for a document. It is the same for a namespace that does not exist.
pub(super) fn warning(state: &ClusterState, id: &ManifestId, document: &Value) -> Option<String> {
    let is_blocked = |name: &str| match state.projects.id_of(name) {
        Some(other) => !plan::network::isolation::admits(state, id.project(), other),
        None => !plan::network::isolation::is_off(state),
    };
    let part = if id.kind == Kind::ConfigMap { &document["data"] } else { &document["spec"] };
    find(part, &is_blocked)
        .map(|name| format!("it names a Service in the namespace {name}, which its pods cannot reach: {REMEDY}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_full_names_of_services_count() {
        let text = "postgres://db.data.svc.cluster.local:5432/x,cache-0.cache.shop.svc a.svc b.c.svc-old $(X).svc";
        assert_eq!(Vec::from_iter(namespaces(text)), ["data", "shop"]);
    }
}
