//! Matches the rules of roles with requests, and with other rules.

use crate::{path::Target, resource::Kind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The most single rights that are compared for one role. A rule grants the product of its lists.
const RIGHTS_MAX: usize = 20_000;

/// Returns the items of a list, or none for any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn words(list: &Value) -> impl Iterator<Item = &str> {
    items(list).iter().filter_map(Value::as_str)
}

/// What a request does, with the field names of an access review. A part that does not apply is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Attributes {
    pub verb: String,
    pub group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    /// The path of a request that names no resource.
    pub path: String,
}

impl Attributes {
    /// Returns the attributes of a request, as far as they do not depend on its query.
    pub fn of(method: &str, target: &Target) -> Self {
        let (name, subresource) = (target.name.clone().unwrap_or_default(), target.subresource.clone().unwrap_or_default());
        let verb = match method {
            // A WebSocket starts with GET, and a role that only reads must not run commands.
            _ if matches!(subresource.as_str(), "exec" | "attach" | "portforward") => "create",
            "GET" | "HEAD" if target.watch => "watch",
            "GET" | "HEAD" if name.is_empty() => "list",
            "GET" | "HEAD" => "get",
            "POST" => "create",
            "PUT" => "update",
            "PATCH" => "patch",
            "DELETE" if name.is_empty() => "deletecollection",
            "DELETE" => "delete",
            _ => "",
        };
        // A binding in a namespace can allow reading that namespace.
        let own = (target.resource.kind == Kind::Namespace && verb == "get").then(|| name.clone());
        Self {
            verb: verb.to_owned(),
            group: target.resource.group().to_owned(),
            resource: target.resource.plural.to_owned(),
            subresource,
            namespace: own.or_else(|| target.namespace.clone()).unwrap_or_default(),
            name,
            path: String::new(),
        }
    }

    /// Applies the query of a list, which can make it a watch, and can limit it to one name.
    pub fn apply_query(&mut self, watches: bool, field_selector: &str) {
        if watches && self.verb == "list" {
            "watch".clone_into(&mut self.verb);
        }
        // After a backslash, a comma does not separate terms.
        if self.is_read() && self.name.is_empty() && !field_selector.contains('\\') {
            let name = field_selector.split(',').find_map(|term| term.strip_prefix("metadata.name=")).unwrap_or_default();
            name.strip_prefix('=').unwrap_or(name).clone_into(&mut self.name);
        }
    }

    pub fn is_read(&self) -> bool {
        matches!(self.verb.as_str(), "get" | "list" | "watch")
    }

    /// Whether the request is for the objects of a kind, and not for a subresource.
    pub fn is_for(&self, kind: Kind) -> bool {
        self.subresource.is_empty() && self.resource == kind.preferred().plural && self.group == kind.preferred().group()
    }

    /// Whether a rule allows the request. A `*` in the request is matched only by a `*` in the rule.
    pub fn matches(&self, rule: &Value) -> bool {
        let has = |key: &str, wanted: &str| words(&rule[key]).any(|word| word == "*" || word == wanted);
        if !self.path.is_empty() {
            let covers = |url: &str| url == self.path || url.ends_with('*') && self.path.starts_with(url.trim_end_matches('*'));
            return has("verbs", &self.verb) && words(&rule["nonResourceURLs"]).any(covers);
        }
        let covers = |word: &str| match word.split_once('/') {
            Some((resource, part)) if !self.subresource.is_empty() => {
                part == self.subresource && (resource == "*" || resource == self.resource)
            }
            _ => word == "*" || self.subresource.is_empty() && word == self.resource,
        };
        has("apiGroups", &self.group)
            && words(&rule["resources"]).any(covers)
            && has("verbs", &self.verb)
            && (items(&rule["resourceNames"]).is_empty()
                || !self.name.is_empty() && words(&rule["resourceNames"]).any(|name| name == self.name))
    }

    /// Describes the request, as in `list resource "pods" in API group ""`.
    fn action(&self) -> String {
        let Self { verb, group, resource, subresource, path, .. } = self;
        if !path.is_empty() {
            return format!("{verb} path {path:?}");
        }
        format!("{verb} resource {:?} in API group {group:?}", format!("{resource}/{subresource}").trim_end_matches('/'))
    }

    /// Returns the message of a refusal, in the form that programs and their users look for.
    pub fn refusal(&self, user: &str) -> String {
        let Self { group, resource, namespace, name, .. } = self;
        let dot = if group.is_empty() { "" } else { "." };
        let object = if name.is_empty() { String::new() } else { format!(" {name:?}") };
        let place =
            if namespace.is_empty() { "at the cluster scope".to_owned() } else { format!("in the namespace {namespace:?}") };
        format!("{resource}{dot}{group}{object} is forbidden: User {user:?} cannot {} {place}", self.action())
    }
}

/// Describes a right that the `wanted` rules grant and the `held` ones do not.
pub fn first_uncovered(wanted: &[&Value], held: &[&Value]) -> Option<String> {
    let count = |rule: &Value| {
        let lists = ["verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs"];
        lists.iter().fold(1, |product: usize, key| product.saturating_mul(items(&rule[*key]).len().max(1)))
    };
    if wanted.iter().fold(0, |sum: usize, rule| sum.saturating_add(count(rule))) > RIGHTS_MAX {
        return Some(format!("more than {RIGHTS_MAX} rights, which need the verb escalate or bind"));
    }
    let mut rights = wanted.iter().flat_map(|rule| single_rights(rule));
    rights.find(|right| !held.iter().any(|rule| right.matches(rule))).map(|right| right.action())
}

fn single_rights(rule: &Value) -> Vec<Attributes> {
    let (mut all, mut names) = (Vec::new(), Vec::from_iter(words(&rule["resourceNames"])));
    names.extend(names.is_empty().then_some(""));
    for verb in words(&rule["verbs"]) {
        let base = Attributes { verb: verb.to_owned(), ..Attributes::default() };
        all.extend(words(&rule["nonResourceURLs"]).map(|path| Attributes { path: path.to_owned(), ..base.clone() }));
        for group in words(&rule["apiGroups"]) {
            for word in words(&rule["resources"]) {
                let (resource, subresource) = word.split_once('/').unwrap_or((word, ""));
                for &name in &names {
                    let [group, resource, subresource, name] = [group, resource, subresource, name].map(str::to_owned);
                    all.push(Attributes { group, resource, subresource, name, ..base.clone() });
                }
            }
        }
    }
    all
}
