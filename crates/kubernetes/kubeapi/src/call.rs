//! One authorised request for a resource.

use std::sync::Arc;

use admit::access::Actor;
use kubeobject::{path::Target, rbac::Attributes};
use service::{Services, kubernetes::namespace_view::Namespaces};

/// A request without its headers and body.
#[derive(Clone)]
pub struct Call {
    pub services: Arc<Services>,
    /// The caller, whose scope is the project of the target's namespace if it has one.
    pub actor: Actor,
    pub target: Target,
    /// The decoded query parameters, in order.
    pub query: Vec<(String, String)>,
}

impl Call {
    /// Reads the current revision of the cluster.
    pub fn namespaces(&self) -> Namespaces {
        Namespaces::read(&self.services)
    }

    /// Returns the first value of a query parameter, unless it is empty.
    pub fn parameter(&self, key: &str) -> Option<&str> {
        parameter(&self.query, key)
    }

    /// Whether a Boolean query parameter is set. As in Kubernetes, every value but `0` and `false` is true.
    pub fn flag(&self, key: &str) -> bool {
        flag(&self.query, key)
    }
}

fn parameter<'a>(query: &'a [(String, String)], key: &str) -> Option<&'a str> {
    query.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
}

fn flag(query: &[(String, String)], key: &str) -> bool {
    parameter(query, key).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
}

/// Returns what a service account's bindings must allow for a request. It reads the query exactly as the handlers do.
pub fn attributes(method: &str, target: &Target, query: &str) -> Attributes {
    let query: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let mut asked = Attributes::of(method, target);
    asked.apply_query(flag(&query, "watch"), parameter(&query, "fieldSelector").unwrap_or_default());
    asked
}
