//! Admission webhooks: which of them a request concerns, what they are sent, and what follows from their answers.

mod chain;
mod review;
mod rules;
#[cfg(test)]
mod tests;

use serde_json::Value;

pub use chain::Chain;
pub use review::answer;
pub(crate) use rules::uncalled;

use crate::{
    custom::Definition,
    resource::{Kind, Resource},
};

/// The kinds that configure webhooks. Their own objects pass no webhook, so that a broken one can always be removed.
pub const CONFIGURATIONS: [Kind; 2] = [Kind::MutatingWebhookConfiguration, Kind::ValidatingWebhookConfiguration];

/// A webhook's `response` with its patch decoded, or why the call failed.
pub type Answer = Result<Value, String>;

/// One webhook of a valid configuration.
#[derive(Clone, Copy, Debug)]
pub struct Webhook<'a> {
    pub configuration: &'a Value,
    /// Its entry in the list `webhooks`.
    pub spec: &'a Value,
}

impl<'a> Webhook<'a> {
    pub fn all(configuration: &'a Value) -> impl Iterator<Item = Self> {
        items(&configuration["webhooks"]).map(move |spec| Self { configuration, spec })
    }

    pub fn name(self) -> &'a str {
        text(&self.spec["name"])
    }

    pub fn is_mutating(self) -> bool {
        self.configuration["kind"] == Kind::MutatingWebhookConfiguration.as_str()
    }

    /// Returns the kind and name of its configuration.
    pub fn source(self) -> String {
        format!("{} {}", text(&self.configuration["kind"]), text(&self.configuration["metadata"]["name"]))
    }
}

/// A request that webhooks review, without the new object. Objects are in the preferred version, and null where there is none.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The kind, in the version of the request.
    pub resource: &'static Resource,
    pub definition: Option<Definition>,
    /// `status`, `scale` or nothing.
    pub subresource: &'a str,
    pub name: &'a str,
    /// The namespace and its labels, unless the kind has none.
    pub namespace: Option<(&'a str, Value)>,
    pub old: &'a Value,
    /// The `resourceVersion` of the old object.
    pub version: Option<String>,
    pub user: Value,
    /// The fields of the `CreateOptions`, `UpdateOptions` or `DeleteOptions`.
    pub options: Value,
    pub dry_run: bool,
}

impl Request<'_> {
    fn operation(&self, object: &Value) -> &'static str {
        match (self.old, object) {
            (Value::Null, _) => "Create",
            (_, Value::Null) => "Delete",
            _ => "Update",
        }
    }
}

/// The parts of a webhook's `url`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Url<'a> {
    /// The host. An IPv6 address has its brackets.
    pub host: &'a str,
    pub port: u16,
    pub path: &'a str,
}

impl<'a> Url<'a> {
    /// Parses an `https` URL without a user, a query or a fragment.
    pub fn parse(url: &'a str) -> Option<Self> {
        let rest = url.strip_prefix("https://").filter(|rest| !rest.contains(['?', '#']))?;
        let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
        let (host, port) = authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, "443"));
        let is_host = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte));
        is_host.then_some(Self { host, port: port.parse().ok()?, path })
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().map(|items| items.iter()).unwrap_or_default()
}
