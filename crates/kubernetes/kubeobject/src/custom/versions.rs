//! Serves a custom resource in each version of its definition.

use serde_json::Value;

use super::definition::Definition;
use super::prune::{add_defaults, prune};
use crate::defaults::edit::set;
use crate::resource::Resource;
use crate::table::format::items;

/// Converts a stored object to the version of `resource`. As in Kubernetes, it gets the defaults of the version in which it was
/// stored, and loses the fields that either version lacks.
pub fn served(definition: &Definition, resource: &Resource, object: &mut Value) {
    let name = object["apiVersion"].as_str().and_then(|version| version.rsplit('/').next());
    let stored = items(&definition.spec()["versions"]).find(|version| version["name"].as_str() == name);
    let schema = stored.map_or_else(|| definition.schema(resource), |version| &version["schema"]["openAPIV3Schema"]);
    prune(schema, object);
    // An object that later defaults make too large stays readable, with those that fit.
    add_defaults(schema, object).ok();
    if object["apiVersion"] != resource.api_version {
        set(object, "apiVersion", resource.api_version.into());
        prune(definition.schema(resource), object);
    }
}

/// Returns the warning for requests in a deprecated version.
pub fn deprecation(definition: &Definition, resource: &Resource) -> Option<String> {
    let version = Some(definition.version(resource)).filter(|version| version["deprecated"] == true)?;
    if let Some(own) = version["deprecationWarning"].as_str() {
        return Some(own.to_owned());
    }
    let (kind, rank) = (resource.kind.as_str(), |one: &&Resource| maturity(one.version()));
    let current = definition.resources().filter(|one| definition.version(one)["deprecated"] != true);
    let successor = current.max_by_key(rank).filter(|one| rank(one) > rank(&resource));
    let advice = successor.map(|one| format!("; use {} {kind}", one.api_version)).unwrap_or_default();
    Some(format!("{} {kind} is deprecated{advice}", resource.api_version))
}

/// Returns a key that orders versions by preference: `other`, `v2alpha1`, `v1beta1`, `v1beta2`, `v1`, `v2`.
pub(crate) fn maturity(version: &str) -> Option<(u8, u32, u32)> {
    let numbers = version.strip_prefix('v')?;
    let unstable = [(0, "alpha"), (1, "beta")].into_iter().find_map(|(stage, word)| Some((stage, numbers.split_once(word)?)));
    let (stage, (major, minor)) = unstable.unwrap_or((2, (numbers, "0")));
    Some((stage, major.parse().ok()?, minor.parse().ok()?))
}
