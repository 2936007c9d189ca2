//! The documents from which clients learn the server's version, groups and resources.
//!
//! They have the plain form, which every client accepts, and not the aggregated one.

use serde_json::{Value, json};

use crate::resource::{Kind, Origin, Resource};
use crate::schema;

/// The release of Kubernetes whose API is served. Helm compares it with a chart's `kubeVersion`.
pub const GIT_VERSION: &str = "v1.34.0+roost";

/// Returns the document at a path, such as `/version`, `/apis` or `/apis/apps/v1`.
pub fn document(path: &str) -> Option<Value> {
    match path.trim_end_matches('/') {
        "/version" => Some(version()),
        "/api" => Some(json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []})),
        "/apis" => {
            let groups: Vec<_> = distinct(Resource::all().map(Resource::group)).into_iter().filter_map(group).collect();
            Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}))
        }
        // kubectl reads this list before it validates a kind that it cannot patch. An error would hide the kind's name.
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions" => Some(json!({
            "kind": "CustomResourceDefinitionList", "apiVersion": "apiextensions.k8s.io/v1", "metadata": {}, "items": [],
        })),
        path => resource_list(path).or_else(|| group(path.strip_prefix("/apis/")?)),
    }
}

/// Returns the path of a resource's group and version, such as `/apis/apps/v1`.
pub(crate) fn base_path(resource: &Resource) -> String {
    format!("/{}/{}", if resource.group().is_empty() { "api" } else { "apis" }, resource.api_version)
}

/// Returns what clients can do with a resource.
pub fn verbs(resource: &Resource) -> &'static [&'static str] {
    match (resource.origin, resource.kind) {
        (Origin::Stored, Kind::Namespace) => &["create", "delete", "get", "list", "patch", "update", "watch"],
        (Origin::Stored, _) => &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"],
        (Origin::Derived, Kind::Node) => &["get", "list", "patch", "update", "watch"],
        (Origin::Derived, Kind::PodMetrics | Kind::NodeMetrics) => &["get", "list"],
        (Origin::Derived, _) => &["get", "list", "watch"],
        (Origin::Review, _) => &["create"],
    }
}

/// Returns the version. The Python client requires every field.
fn version() -> Value {
    let platform = if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" };
    json!({
        "major": "1", "minor": "34", "gitVersion": GIT_VERSION, "gitCommit": "", "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z", "goVersion": "", "compiler": "rustc", "platform": platform,
    })
}

/// Removes repeated names and keeps the order, which clients take as the order of preference.
fn distinct(names: impl Iterator<Item = &'static str>) -> Vec<&'static str> {
    let mut distinct = Vec::new();
    for name in names {
        if !distinct.contains(&name) {
            distinct.push(name);
        }
    }
    distinct
}

fn group(name: &str) -> Option<Value> {
    let members = Resource::all().filter(|resource| !name.is_empty() && resource.group() == name);
    let versions = distinct(members.map(Resource::version)).into_iter();
    let versions: Vec<_> =
        versions.map(|version| json!({"groupVersion": format!("{name}/{version}"), "version": version})).collect();
    let preferred = versions.first()?;
    Some(json!({"kind": "APIGroup", "apiVersion": "v1", "name": name, "versions": versions, "preferredVersion": preferred}))
}

fn resource_list(path: &str) -> Option<Value> {
    let members: Vec<_> = Resource::all().filter(|resource| base_path(resource) == path).collect();
    let api_version = members.first()?.api_version;
    let resources: Vec<_> = members.into_iter().flat_map(|one| std::iter::once(entry(one)).chain(subresources(one))).collect();
    Some(json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": api_version, "resources": resources}))
}

fn entry(resource: &Resource) -> Value {
    let kind = resource.kind;
    let mut entry = json!({
        "name": resource.plural, "singularName": kind.as_str().to_lowercase(), "namespaced": resource.is_namespaced,
        "kind": kind.as_str(), "verbs": verbs(resource),
    });
    if !resource.short_names.is_empty() {
        entry["shortNames"] = json!(resource.short_names);
    }
    // With an old group in the category, `kubectl get all` would list its objects twice.
    if resource.is_preferred() && (kind.pod_template().is_some() || matches!(kind, Kind::Service | Kind::HorizontalPodAutoscaler))
    {
        entry["categories"] = json!(["all"]);
    }
    entry
}

fn subresources(resource: &Resource) -> Vec<Value> {
    let entry = |name: &str, kind: &str, verbs: &[&str]| {
        let name = format!("{}/{name}", resource.plural);
        json!({"name": name, "singularName": "", "namespaced": resource.is_namespaced, "kind": kind, "verbs": verbs})
    };
    let in_group = |group: &str, mut entry: Value| {
        entry["group"] = json!(group);
        entry["version"] = json!("v1");
        entry
    };
    let mut entries = Vec::new();
    if resource.kind == Kind::Pod {
        entries.extend([
            entry("attach", "PodAttachOptions", &["create", "get"]),
            entry("ephemeralcontainers", "Pod", &["get", "patch", "update"]),
            in_group("policy", entry("eviction", "Eviction", &["create"])),
            entry("exec", "PodExecOptions", &["create", "get"]),
            entry("log", "Pod", &["get"]),
            entry("portforward", "PodPortForwardOptions", &["create", "get"]),
        ]);
    }
    if resource.kind.is_scalable() {
        entries.push(in_group("autoscaling", entry("scale", "Scale", &["get", "patch", "update"])));
    }
    if resource.origin != Origin::Review && schema::of(resource).is_some_and(|node| node.field("status").is_some()) {
        entries.push(entry("status", resource.kind.as_str(), &["get"]));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(path: &str, name: &str) -> Option<Value> {
        document(path)?["resources"].as_array()?.iter().find(|entry| entry["name"] == name).cloned()
    }

    #[test]
    fn every_resource_is_listed_and_old_groups_come_last() {
        assert!(Resource::all().all(|resource| listed(&base_path(resource), resource.plural).is_some()));
        assert_eq!(document("/apis/").unwrap()["groups"].as_array().unwrap().last().unwrap()["name"], "extensions");
        assert_eq!(document("/apis/autoscaling").unwrap()["preferredVersion"]["version"], "v2");
        for path in ["/apis/v1", "/apis/apps/v9", "/api/v1/pods", "/"] {
            assert_eq!(document(path), None, "{path}");
        }
    }

    #[test]
    fn custom_resource_definitions_are_an_empty_list_that_is_not_announced() {
        assert_eq!(document("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").unwrap()["items"], json!([]));
        assert_eq!(document("/apis/apiextensions.k8s.io/v1"), None);
    }

    #[test]
    fn subresources_and_categories_are_listed() {
        assert_eq!(listed("/apis/apps/v1", "deployments/scale").unwrap()["group"], "autoscaling");
        assert_eq!(listed("/api/v1", "pods/eviction").unwrap()["group"], "policy");
        assert_eq!(listed("/api/v1", "secrets/status"), None);
        assert_eq!(listed("/apis/apps/v1", "deployments").unwrap()["categories"], json!(["all"]));
        assert_eq!(listed("/apis/extensions/v1beta1", "deployments").unwrap().get("categories"), None);
    }
}
