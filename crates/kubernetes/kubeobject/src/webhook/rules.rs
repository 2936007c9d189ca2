//! Matches the rules and selectors of webhooks.

use serde_json::Value;

use super::{CONFIGURATIONS, Request, Webhook, items, text};
use crate::{
    resource::{Kind, Origin, Resource},
    selector::Labels,
};

impl Request<'_> {
    /// Returns the version in which a webhook wants to see the object, if the request concerns it.
    pub fn version_for(&self, webhook: Webhook<'_>, object: &Value) -> Option<&'static Resource> {
        let selects = |key: &str, labels: &Value| Labels::of_value(&webhook.spec[key]).matches(|label| labels[label].as_str());
        let is_named = |rule: &Value, resource: &Resource| {
            lists(&rule["operations"], &self.operation(object).to_ascii_uppercase())
                && names(rule, resource, Some(self.subresource))
        };
        // A deletion and a Scale are the same in all versions.
        let is_exact = webhook.spec["matchPolicy"] == "Exact" && !object.is_null() && self.subresource != "scale";
        let mut versions = self.versions(is_exact).into_iter();
        versions.find(|resource| items(&webhook.spec["rules"]).any(|rule| is_named(rule, resource))).filter(|resource| {
            !CONFIGURATIONS.contains(&resource.kind)
                && self.namespace.as_ref().is_none_or(|(_, labels)| selects("namespaceSelector", labels))
                && [object, self.old].iter().any(|one| !one.is_null() && selects("objectSelector", &one["metadata"]["labels"]))
        })
    }

    /// Returns the versions for which a rule applies, in the order of preference.
    fn versions(&self, is_exact: bool) -> Vec<&'static Resource> {
        let kind = self.resource.kind;
        // Kubernetes no longer serves these versions, so no webhook expects them, and they must not be a way around one.
        let is_removed = !kind.is_custom() && self.resource.version().contains("beta");
        let mut versions = vec![if is_removed { kind.preferred() } else { self.resource }, self.resource];
        match (kind, &self.definition) {
            _ if is_exact => {}
            (Kind::Custom(custom), Some(definition)) => {
                let all = items(&definition.spec()["versions"]).map(|version| text(&version["name"]));
                versions.extend(all.map(|version| custom.resource(&format!("{}/{version}", definition.group()))));
            }
            _ => versions.extend(Resource::all().filter(|other| other.kind == kind)),
        }
        versions
    }
}

fn lists(list: &Value, word: &str) -> bool {
    items(list).any(|item| item == "*" || item == word)
}

/// Whether a rule names a resource, and the subresource if one is given. The empty subresource is the object itself.
fn names(rule: &Value, resource: &Resource, subresource: Option<&str>) -> bool {
    let is_named = |entry: &str| {
        let (plural, part) = entry.split_once('/').unwrap_or((entry, ""));
        ["*", resource.plural].contains(&plural) && subresource.is_none_or(|wanted| ["*", wanted].contains(&part))
    };
    lists(&rule["apiGroups"], resource.group())
        && lists(&rule["apiVersions"], resource.version())
        && rule["scope"] != if resource.is_namespaced { "Cluster" } else { "Namespaced" }
        && items(&rule["resources"]).map(text).any(is_named)
}

/// Returns why Roost would not call a webhook for everything that a rule names.
pub(crate) fn uncalled(rule: &Value) -> Option<String> {
    let unreviewed = [(Kind::Service, "proxy", "CONNECT"), (Kind::ServiceAccount, "token", "CREATE")];
    let kinds = [Kind::Pod.preferred()].into_iter().chain(Resource::all()).filter(|resource| names(rule, resource, None));
    let parts = unreviewed
        .into_iter()
        .filter(|(kind, part, operation)| lists(&rule["operations"], operation) && names(rule, kind.preferred(), Some(part)));
    let mut reasons = kinds
        .filter_map(|resource| Some(format!("{}, because {}", resource.plural, why_uncalled(resource)?)))
        .chain(parts.map(|(kind, part, _)| format!("{}/{part}, because it stores nothing", kind.preferred().plural)));
    reasons.next().map(|reason| format!("Roost calls no webhook for {reason}"))
}

const fn why_uncalled(resource: &Resource) -> Option<&'static str> {
    Some(match (resource.kind, resource.origin) {
        (Kind::Pod | Kind::ReplicaSet | Kind::ControllerRevision, _) => "it derives them from workloads: match those instead",
        (Kind::Job, _) => "it derives those of CronJobs",
        (Kind::PersistentVolumeClaim | Kind::PersistentVolume, _) => "it derives those of StatefulSets",
        (Kind::Endpoints | Kind::EndpointSlice, _) => "it derives them from Services: match those instead",
        (Kind::Namespace, _) => "they are its projects, which its own commands change too",
        (Kind::Event, _) | (_, Origin::Derived) => "it derives them from the cluster",
        (_, Origin::Review) => "they are not stored",
        (_, Origin::Stored) => return None,
    })
}
