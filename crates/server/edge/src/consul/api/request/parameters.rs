//! Validates the query parameters of each route. An unsupported parameter is rejected, because a client would assume that the
//! answer had taken it into account.

use super::selectors::Shape;
use crate::consul::api::{ApiCall, Reply};
use http::Method;
use model::{Error, Result};

/// The parameters that every route accepts, because clients add them to all requests. There are no ACLs, so every token has full
/// access. `wait` has an effect only together with `index` or `hash`.
const COMMON_PARAMETERS: [&str; 9] =
    ["dc", "datacenter", "pretty", "token", "wait", "stale", "consistent", "cached", "max_stale"];

/// Groups of parameters, each with their default values. A default value requests nothing, so it is accepted even on a route that
/// does not support the parameter.
const DEFAULT_VALUES: [(&[&str], &[&str]); 5] = [
    (&["ns", "namespace", "partition", "ap"], &["", "default"]),
    (&["peer", "sameness-group", "filter", "near", "tag", "node-meta", "hash"], &[""]),
    (&["segment"], &["", "_all"]),
    (&["index", "relay-factor"], &["", "0"]),
    (&["connect", "wan", "merge-central-config", "passing"], &["false", "0"]),
];

/// The pairs of parameters that cannot be used together.
const CONFLICTS: [(&str, &str); 3] = [("stale", "consistent"), ("acquire", "release"), ("cas", "recurse")];

/// The query parameters that one route accepts.
struct Route {
    parameters: &'static [&'static str],
    /// The kind of value that the `filter` parameter is applied to, or `None` if the route has no filter.
    filter: Option<Shape>,
}

const fn plain(parameters: &'static [&'static str]) -> Route {
    Route { parameters, filter: None }
}

const fn filtered(shape: Shape, parameters: &'static [&'static str]) -> Route {
    Route { parameters, filter: Some(shape) }
}

/// Returns the accepted parameters of the `GET` route at this path.
fn read_route(path: &[&str]) -> Option<Route> {
    Some(match path {
        ["agent", "self"] | ["catalog", "datacenters"] | ["status", "leader" | "peers"] => plain(&[]),
        ["agent", "members"] => filtered(Shape::Member, &["index"]),
        ["agent", "services"] | ["catalog", "node" | "node-services", ..] => filtered(Shape::Service, &["index"]),
        ["agent", "checks"] => filtered(Shape::Check, &["index"]),
        ["agent", "service", ..] => plain(&["index", "hash"]),
        ["agent", "health", "service", "name" | "id", ..] => plain(&["index", "format"]),
        ["catalog", "nodes"] => filtered(Shape::Node, &["index", "near", "node-meta"]),
        ["catalog", "services"] => filtered(Shape::Catalog, &["index", "node-meta"]),
        ["catalog", "service", ..] => filtered(Shape::Catalog, &["index", "near", "node-meta", "tag"]),
        ["health", "service", ..] => filtered(Shape::Health, &["index", "near", "node-meta", "tag", "passing"]),
        ["health", "node" | "checks" | "state", ..] => filtered(Shape::Check, &["index", "near", "node-meta"]),
        // Consul accepts the misspelling `seperator`, and old clients send it.
        ["kv", ..] => plain(&["index", "recurse", "raw", "keys", "separator", "seperator"]),
        ["session", "list"] | ["session", "info" | "node", _] => plain(&["index"]),
        ["event", "list"] => filtered(Shape::Event, &["index", "name"]),
        _ => return None,
    })
}

/// Returns the accepted parameters of the write route with this method and path.
fn write_route(method: &Method, path: &[&str]) -> Option<Route> {
    Some(plain(match path {
        ["kv", ..] if method == Method::DELETE => &["recurse", "cas"],
        _ if method != Method::PUT && method != Method::POST => return None,
        ["kv", ..] => &["flags", "cas", "acquire", "release"],
        ["agent", "service", "register"] => &["replace-existing-checks"],
        ["agent", "service", "maintenance", ..] | ["agent", "maintenance"] => &["enable", "reason"],
        ["agent", "check", "pass" | "warn" | "fail", ..] => &["note"],
        ["event", "fire", ..] => &["node", "service", "tag"],
        ["agent", "service", "deregister", ..] | ["agent", "check", "register" | "deregister" | "update", ..] => &[],
        ["catalog", "register" | "deregister"] | ["session", "create" | "destroy" | "renew", ..] | ["txn"] => &[],
        _ => return None,
    }))
}

/// Returns an error reply if the request's method or parameters are not accepted. Unknown paths are left to the handlers.
pub fn refusal(call: &ApiCall, path: &[&str]) -> Option<Reply> {
    let ["v1", path @ ..] = path else { return None };
    let is_read = call.method == Method::GET || call.method == Method::HEAD;
    match if is_read { read_route(path) } else { write_route(&call.method, path) } {
        Some(route) => route.validate(call).err().map(|error| Reply::error(&error)),
        None => read_route(path).map(|_| Reply::text(405, format!("method {} not allowed", call.method))),
    }
}

impl Route {
    fn validate(&self, call: &ApiCall) -> Result<()> {
        if let Some((name, _)) = call.parameters().find(|(name, value)| !self.accepts(name, value)) {
            let own: Vec<_> = self.parameters.iter().copied().chain(self.filter.map(|_| "filter")).collect();
            let error = Error::usage(format!("Roost does not support the parameter {name:?} on this route"));
            return Err(if own.is_empty() { error } else { error.hint(format!("the route takes {}", own.join(", "))) });
        }
        let is_set = |name: &str| if name == "cas" { call.get(name).is_some() } else { call.has(name) };
        if let Some((first, second)) = CONFLICTS.iter().find(|(first, second)| is_set(first) && is_set(second)) {
            return Err(Error::usage(format!("the parameters {first} and {second} exclude each other")));
        }
        one_of(call, "format", &["", "text", "json"])?;
        one_of(call, "passing", &["", "true", "t", "1", "false", "f", "0"])?;
        match (self.filter, call.filter()?) {
            (Some(shape), Some(filter)) => filter.validate(&shape.sample()),
            _ => Ok(()),
        }
    }

    fn accepts(&self, name: &str, value: &str) -> bool {
        let is_default = |(names, values): &(&[&str], &[&str])| {
            names.contains(&name) && values.iter().any(|default| default.eq_ignore_ascii_case(value))
        };
        self.parameters.contains(&name)
            || COMMON_PARAMETERS.contains(&name)
            || name == "filter" && self.filter.is_some()
            || DEFAULT_VALUES.iter().any(is_default)
    }
}

fn one_of(call: &ApiCall, name: &str, choices: &[&str]) -> Result<()> {
    match call.all(name).find(|value| !choices.iter().any(|choice| choice.eq_ignore_ascii_case(value))) {
        Some(value) => Err(Error::usage(format!("{name}={value} is not supported: use {}", choices[1..].join(", ")))),
        None => Ok(()),
    }
}
