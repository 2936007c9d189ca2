//! The documents from which clients learn the server's version, groups and resources.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::custom::{Definition, maturity};
use crate::defaults::edit::set;
use crate::resource::{Kind, Origin, Resource};
use crate::schema;

/// The release of Kubernetes whose API is served. Helm compares it with a chart's `kubeVersion`.
pub const GIT_VERSION: &str = "v1.34.0+roost";

/// The versions of aggregated discovery, with their content types. Clients before 1.30 know only the second.
const AGGREGATED: [(&str, &str); 2] = [
    ("v2", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"),
    ("v2beta1", "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList"),
];

/// A resource, with its definition if it is a custom one.
pub(crate) type Served<'a> = (&'static Resource, Option<&'a Definition>);

/// Returns the document at a path, such as `/version`, `/apis` or `/apis/apps/v1`.
pub fn document(path: &str, definitions: &[Definition]) -> Option<Value> {
    match path.trim_end_matches('/') {
        "/version" => Some(version()),
        "/api" => Some(json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []})),
        "/apis" => {
            let all = served(definitions);
            let groups: Vec<_> = group_names(&all).into_iter().filter_map(|name| group(&all, name)).collect();
            Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}))
        }
        path => {
            let all = served(definitions);
            resource_list(&all, path).or_else(|| group(&all, path.strip_prefix("/apis/")?))
        }
    }
}

/// Returns the content type and the document with all resources under `/api` or `/apis`, if the `Accept` header asks for it.
pub fn aggregated(path: &str, accept: &str, definitions: &[Definition]) -> Option<(&'static str, Value)> {
    let path = Some(path.trim_end_matches('/')).filter(|path| matches!(*path, "/api" | "/apis"))?;
    let (format, content_type) = accept.split(',').find_map(|wanted| {
        AGGREGATED.into_iter().find(|(_, offered)| offered.split(';').all(|part| wanted.split(';').any(|own| own.trim() == part)))
    })?;
    let all = served(definitions);
    let group = |name: &str| {
        let version = |version: &str| {
            let members = all.iter().filter(|(one, _)| one.group() == name && one.version() == version);
            json!({"version": version, "freshness": "Current", "resources": members.map(aggregated_entry).collect::<Value>()})
        };
        json!({"metadata": {"name": name}, "versions": versions(&all, name).into_iter().map(version).collect::<Value>()})
    };
    let items: Value = group_names(&all).into_iter().filter(|name| name.is_empty() == (path == "/api")).map(group).collect();
    let api_version = format!("apidiscovery.k8s.io/{format}");
    Some((content_type, json!({"kind": "APIGroupDiscoveryList", "apiVersion": api_version, "metadata": {}, "items": items})))
}

/// Returns all resources in the order of preference. Built-in ones come first, so that no definition takes over their names.
pub(crate) fn served(definitions: &[Definition]) -> Vec<Served<'_>> {
    let mut custom = BTreeMap::new();
    for definition in definitions {
        for one in definition.resources() {
            custom.insert((one.group(), Reverse(maturity(one.version())), one.version(), one.plural), (one, Some(definition)));
        }
    }
    Resource::all().map(|one| (one, None)).chain(custom.into_values()).collect()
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

fn group_names(all: &[Served]) -> Vec<&'static str> {
    distinct(all.iter().map(|(one, _)| one.group()))
}

fn versions(all: &[Served], group: &str) -> Vec<&'static str> {
    distinct(all.iter().filter(|(one, _)| one.group() == group).map(|(one, _)| one.version()))
}

fn group(all: &[Served], name: &str) -> Option<Value> {
    let versions: Vec<_> = versions(all, name)
        .into_iter()
        .map(|version| json!({"groupVersion": format!("{name}/{version}"), "version": version}))
        .collect();
    let preferred = versions.first().filter(|_| !name.is_empty())?;
    Some(json!({"kind": "APIGroup", "apiVersion": "v1", "name": name, "versions": versions, "preferredVersion": preferred}))
}

fn resource_list(all: &[Served], path: &str) -> Option<Value> {
    let members: Vec<_> = all.iter().filter(|(one, _)| base_path(one) == path).collect();
    let api_version = members.first()?.0.api_version;
    let resources: Vec<_> = members.into_iter().flat_map(|one| std::iter::once(entry(one)).chain(subresources(one))).collect();
    Some(json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": api_version, "resources": resources}))
}

fn entry(&(resource, definition): &Served) -> Value {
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
    if let Some(definition) = definition {
        for (key, name) in [("singularName", "singular"), ("shortNames", "shortNames"), ("categories", "categories")] {
            set(&mut entry, key, definition.spec()["names"][name].clone());
        }
    }
    entry
}

/// Rewrites the plain entries of a resource and its subresources in the aggregated form.
fn aggregated_entry(served: &Served) -> Value {
    let (resource, mut plain) = (served.0, entry(served));
    let kind = |entry: &Value| {
        let (group, version) =
            entry["group"].as_str().zip(entry["version"].as_str()).unwrap_or((resource.group(), resource.version()));
        json!({"group": group, "version": version, "kind": entry["kind"]})
    };
    let part = |entry: &Value| {
        let name = entry["name"].as_str().and_then(|name| name.rsplit('/').next());
        json!({"subresource": name, "responseKind": kind(entry), "verbs": entry["verbs"]})
    };
    let mut entry = json!({
        "resource": resource.plural, "singularResource": plain["singularName"], "responseKind": kind(&plain),
        "scope": if resource.is_namespaced { "Namespaced" } else { "Cluster" },
        "subresources": subresources(served).iter().map(part).collect::<Value>(),
    });
    for key in ["verbs", "shortNames", "categories"] {
        set(&mut entry, key, plain[key].take());
    }
    entry
}

fn subresources(&(resource, definition): &Served) -> Vec<Value> {
    let is_defined = |name: &str| definition.is_some_and(|definition| definition.subresource(resource, name).is_some());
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
    if matches!(resource.kind, Kind::Pod | Kind::Service) {
        entries.push(entry(
            "proxy",
            &format!("{}ProxyOptions", resource.kind.as_str()),
            &["create", "delete", "get", "patch", "update"],
        ));
    }
    if resource.kind == Kind::ServiceAccount {
        entries.push(in_group("authentication.k8s.io", entry("token", "TokenRequest", &["create"])));
    }
    if resource.kind.is_scalable() || is_defined("scale") {
        entries.push(in_group("autoscaling", entry("scale", "Scale", &["get", "patch", "update"])));
    }
    let has_status = is_defined("status") || schema::of(resource).is_some_and(|node| node.field("status").is_some());
    if has_status && resource.origin != Origin::Review {
        let verbs: &[&str] = if resource.origin == Origin::Stored { &["get", "patch", "update"] } else { &["get"] };
        entries.push(entry("status", resource.kind.as_str(), verbs));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(path: &str) -> Option<Value> {
        super::document(path, &[])
    }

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
    fn subresources_and_categories_are_listed() {
        assert_eq!(listed("/apis/apps/v1", "deployments/scale").unwrap()["group"], "autoscaling");
        assert_eq!(listed("/api/v1", "pods/eviction").unwrap()["group"], "policy");
        assert_eq!(listed("/api/v1", "secrets/status"), None);
        assert_eq!(listed("/apis/apps/v1", "deployments").unwrap()["categories"], json!(["all"]));
        assert_eq!(listed("/apis/extensions/v1beta1", "deployments").unwrap().get("categories"), None);
    }
}
