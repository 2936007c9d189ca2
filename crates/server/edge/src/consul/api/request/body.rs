//! Parses request bodies in the forms that Consul clients send. Field names may be in any case, with or without `_`, and
//! durations may be text or nanoseconds.

use super::fields::{NoOtherFields, folded_name, refused_field};
use crate::consul::prober::request;
use discovery::{Check, Labels, Probe, Request, Service, Status, TaggedAddress, Tls, Weights};
use model::{
    Error, Result,
    primitives::duration::{Dialect, MILLISECOND},
    spec::{HttpOptions, oversized_tags},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The fields that hold maps with user-defined keys, which must not be normalised.
const VERBATIM_FIELDS: [&str; 3] = ["meta", "nodemeta", "header"];
/// The default interval of a check in milliseconds.
const DEFAULT_INTERVAL_MS: u64 = 10_000;
/// The default timeout of one probe in milliseconds.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

/// Parses a JSON request body after normalising its field names. An empty body counts as an empty object.
pub fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    let value: Value = serde_json::from_slice(body).map_err(|error| Error::usage(format!("the body is not JSON: {error}")))?;
    serde_json::from_value(normalise_fields(value)).map_err(|error| match refused_field(&error, body) {
        Some(field) => Error::usage(format!("Roost does not support the field {field:?}")),
        None => Error::usage(format!("the body does not fit: {error}")),
    })
}

fn normalise_fields(value: Value) -> Value {
    match value {
        Value::Array(elements) => elements.into_iter().map(normalise_fields).collect(),
        Value::Object(fields) => {
            let fold = |(name, value): (String, Value)| {
                let name = folded_name(&name);
                let value = match value {
                    Value::Object(addresses) if name == "taggedaddresses" => {
                        addresses.into_iter().map(|(tag, address)| (tag, normalise_fields(address))).collect()
                    }
                    value if VERBATIM_FIELDS.contains(&name.as_str()) => value,
                    value => normalise_fields(value),
                };
                (name, value)
            };
            // Treat a null field as absent.
            Value::Object(fields.into_iter().filter(|(_, value)| !value.is_null()).map(fold).collect::<Map<_, _>>())
        }
        other => other,
    }
}

/// The maximum duration in milliseconds. It matches Go's limit of 63 bits of nanoseconds. A duration within this limit cannot
/// overflow a deadline.
const MILLIS_MAX: u64 = i64::MAX as u64 / 1_000_000;

/// Parses a Go duration such as `1m30s` or `500ms` into milliseconds.
pub fn parse_duration(text: &str) -> Result<u64> {
    let wrong = || Error::usage(format!("{text:?} is not a duration: write it like 10s or 1m30s"));
    let nanos = if text.is_empty() { 0 } else { Dialect::Consul.nanoseconds(text).ok_or_else(wrong)? };
    let millis = u64::try_from(nanos.saturating_add(MILLISECOND / 2) / MILLISECOND).ok();
    millis.filter(|millis| *millis <= MILLIS_MAX).ok_or_else(|| Error::usage(format!("{text:?} is longer than 292 years")))
}

/// A duration in a request body: either Go's text form or a number of nanoseconds.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Time {
    Text(String),
    Nanos(u64),
}

impl Time {
    /// Returns the duration in milliseconds.
    pub fn millis(&self) -> Result<u64> {
        match self {
            Self::Text(text) => parse_duration(text),
            Self::Nanos(nanos) => Ok(nanos / 1_000_000),
        }
    }
}

/// Returns a duration in milliseconds, or `otherwise` if it is absent or zero. Go clients send `0s` for a duration that was not
/// set.
fn millis(time: Option<&Time>, otherwise: u64) -> Result<u64> {
    Ok(time.map(Time::millis).transpose()?.filter(|millis| *millis > 0).unwrap_or(otherwise))
}

/// A health check definition in a request body.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct CheckDefinition {
    pub id: String,
    pub checkid: String,
    pub name: String,
    pub notes: String,
    pub status: String,
    pub serviceid: String,
    pub output: String,
    pub tcp: String,
    pub http: String,
    pub ttl: Option<Time>,
    pub interval: Option<Time>,
    pub timeout: Option<Time>,
    pub successbeforepassing: u32,
    pub failuresbeforecritical: u32,
    pub deregistercriticalserviceafter: Option<Time>,
    pub node: String,
    pub args: Vec<String>,
    pub scriptargs: Vec<String>,
    pub script: String,
    pub grpc: String,
    pub grpcusetls: bool,
    pub tlsskipverify: bool,
    pub tlsservername: String,
    pub disableredirects: bool,
    pub failuresbeforewarning: u32,
    pub dockercontainerid: String,
    pub method: String,
    pub header: BTreeMap<String, Vec<String>>,
    pub body: String,
    pub definition: Option<Box<CheckDefinition>>,
    #[serde(flatten)]
    pub _other: NoOtherFields,
}

impl CheckDefinition {
    /// Returns the probe that endpoints run, or `None` for a check whose status a client reports.
    fn probe(&self) -> Result<Option<Probe>, String> {
        if !self.args.is_empty() || !self.scriptargs.is_empty() || !self.script.is_empty() || !self.dockercontainerid.is_empty() {
            return Err("it runs a program, which endpoints do not: add a command check to the container instead".to_owned());
        }
        let tls = Box::new(Tls { skip_verify: self.tlsskipverify, server_name: self.tlsservername.clone(), ..Tls::default() });
        let request = match (self.tcp.as_str(), self.http.as_str(), self.grpc.as_str()) {
            ("", "", "") => return Ok(None),
            (address, "", "") => return Ok(Some(Probe::Tcp(address.to_owned()))),
            ("", url, "") => Request {
                url: url.to_owned(),
                method: self.method.to_ascii_uppercase(),
                // The values of a repeated header are joined into one line (RFC 9110, section 5.3).
                headers: self.header.iter().map(|(name, values)| (name.clone(), values.join(", "))).collect(),
                body: self.body.clone(),
                grpc: None,
                tls,
                no_redirects: self.disableredirects,
            },
            ("", "", target) => {
                let (address, service) = target.split_once('/').unwrap_or((target, ""));
                if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
                    return Err("GRPC must be host:port or host:port/service".to_owned());
                }
                let url = format!("{}://{address}", if self.grpcusetls { "https" } else { "http" });
                Request { url, grpc: Some(service.to_owned()), tls, ..Request::default() }
            }
            _ => return Err("only one of TCP, HTTP and GRPC can be set".to_owned()),
        };
        if request.body.len() > HttpOptions::DATA_MAX {
            return Err("the request body is larger than 64 KiB".to_owned());
        }
        request::validate(&request).map(|()| Some(Probe::Http(request)))
    }

    /// Whether this is the empty object that some clients send for a service without a check.
    pub fn is_empty(&self) -> bool {
        let is_unset = |time: &Option<Time>| millis(time.as_ref(), 0).is_ok_and(|millis| millis == 0);
        self.definition.is_none() && self.probe() == Ok(None) && is_unset(&self.ttl) && is_unset(&self.interval)
    }

    /// Converts the definition into a check for the agent API, which requires either a probe or a TTL. A check with neither would
    /// never be updated.
    pub fn to_agent_check(&self, node: &str, before: impl Fn(&str) -> Option<Status>) -> Result<Check> {
        let check = self.to_check(node, before)?;
        if check.probe.is_some() == (check.ttl > 0) {
            return Err(Error::usage(format!("check {:?} needs exactly one of TTL, TCP, HTTP and GRPC", check.id)));
        }
        Ok(check)
    }

    /// Converts the definition into a check on `node`. If the definition has no status, the check keeps its previous status,
    /// which `before` looks up by check id.
    pub fn to_check(&self, node: &str, before: impl Fn(&str) -> Option<Status>) -> Result<Check> {
        let id = [&self.checkid, &self.id, &self.name].into_iter().find(|id| !id.is_empty()).cloned().unwrap_or_default();
        let status = match self.status.as_str() {
            "" => before(&id).unwrap_or_default(),
            word => Status::parse(word)
                .ok_or_else(|| Error::usage(format!("{word:?} is not a status: use passing, warning or critical")))?,
        };
        if !self.node.is_empty() && self.node != node {
            return Err(Error::usage(format!("check {id:?} names node {:?}, but is registered on {node}", self.node)));
        }
        let trying = self.definition.as_deref().unwrap_or(self);
        let probe = trying.probe().map_err(|why| Error::usage(format!("check {id:?}: {why}")))?;
        let tried = |otherwise| if probe.is_some() { otherwise } else { 0 };
        Ok(Check {
            node: node.to_owned(),
            name: if self.name.is_empty() { id.clone() } else { self.name.clone() },
            id,
            status,
            notes: self.notes.clone(),
            output: self.output.clone(),
            service: self.serviceid.clone(),
            interval: millis(trying.interval.as_ref(), tried(DEFAULT_INTERVAL_MS))?,
            timeout: millis(trying.timeout.as_ref(), tried(DEFAULT_TIMEOUT_MS))?,
            ttl: millis(self.ttl.as_ref(), 0)?,
            successes: self.successbeforepassing,
            failures: self.failuresbeforecritical,
            failures_before_warning: self.failuresbeforewarning,
            withdraw_after: millis(
                self.deregistercriticalserviceafter.as_ref().or(trying.deregistercriticalserviceafter.as_ref()),
                0,
            )?,
            probe,
            ..Check::default()
        })
    }
}

/// The load-balancing weights of a service in a request body.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default)]
pub struct WeightsBody {
    passing: u16,
    warning: u16,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl Default for WeightsBody {
    fn default() -> Self {
        Self { passing: 1, warning: 1, _other: NoOtherFields }
    }
}

/// A service definition in a request body of the agent or catalog API.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceDefinition {
    pub id: String,
    pub name: String,
    pub service: String,
    pub tags: Vec<String>,
    pub address: String,
    pub port: u16,
    pub meta: Labels,
    pub weights: WeightsBody,
    pub kind: String,
    pub check: Option<CheckDefinition>,
    pub checks: Vec<CheckDefinition>,
    enabletagoverride: bool,
    taggedaddresses: BTreeMap<String, TaggedAddress>,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl ServiceDefinition {
    /// Converts the definition into a service instance on `node`.
    pub fn to_service(&self, node: &str) -> Result<Service> {
        if !self.kind.is_empty() {
            return Err(Error::usage(format!(
                "services of the kind {:?} belong to Connect, which Roost does not support",
                self.kind
            )));
        }
        let name = if self.name.is_empty() { &self.service } else { &self.name };
        if let Some(why) = oversized_tags(&self.tags) {
            return Err(Error::usage(format!("service {name:?}: {why}")));
        }
        Ok(Service {
            node: node.to_owned(),
            id: if self.id.is_empty() { name.clone() } else { self.id.clone() },
            name: name.clone(),
            address: self.address.clone(),
            port: self.port,
            tags: self.tags.clone(),
            meta: self.meta.clone(),
            weights: match self.weights {
                // The Go client sends zeros for weights that were not set.
                WeightsBody { passing: 0, warning: 0, .. } => Weights::default(),
                WeightsBody { passing, warning, .. } => Weights { passing, warning },
            },
            tag_override: self.enabletagoverride,
            tagged_addresses: self.taggedaddresses.clone(),
            ..Service::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_writes_them() {
        for (text, want) in [("10s", 10_000), ("1m30s", 90_000), ("500ms", 500), ("1.5h", 5_400_000), ("5", 5000), ("0", 0)] {
            assert_eq!(parse_duration(text).unwrap(), want, "{text}");
        }
        for text in ["s", "10x", "-1s", "1s.", "ten", "9999999999999999h"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn fields_are_found_however_they_are_written() {
        let bodies = [
            r#"{"ID":"w1","Name":"web","Port":80,"Meta":{"A_b":"c"},"Check":{"TTL":"10s","DeregisterCriticalServiceAfter":"1m"}}"#,
            r#"{"id":"w1","name":"web","port":80,"meta":{"A_b":"c"},"check":{"ttl":10000000000,"deregister_critical_service_after":"1m"}}"#,
        ];
        for body in bodies {
            let given: ServiceDefinition = parse_body(body.as_bytes()).unwrap();
            let service = given.to_service("n").unwrap();
            assert_eq!((service.id.as_str(), service.port, service.meta["A_b"].as_str()), ("w1", 80, "c"));
            let check = given.check.unwrap().to_check("n", |_| None).unwrap();
            assert_eq!((check.ttl, check.withdraw_after, check.status), (10_000, 60_000, Status::Critical));
        }
    }
}
