//! How health is found out.

use crate::primitives::quantity::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How health is found out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthCheck {
    /// What is tried.
    pub probe: Probe,
    /// Time between two tries once healthy. While starting, tries are made every [`HealthCheck::STARTING_INTERVAL`].
    #[serde(default = "HealthCheck::default_interval")]
    pub interval: Span,
    /// Time one try may take.
    #[serde(default = "HealthCheck::default_timeout")]
    pub timeout: Span,
    /// So many failures in a row make it unhealthy.
    #[serde(default = "HealthCheck::default_retries")]
    pub retries: u32,
    /// Failures in this time after the start do not count.
    #[serde(default)]
    pub start_period: Span,
    /// Time between two tries while it has never been healthy. Default: [`HealthCheck::STARTING_INTERVAL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<Span>,
}

impl HealthCheck {
    /// Tries while an instance has never been healthy come this often, so that a fast start is seen fast.
    pub const STARTING_INTERVAL: Span = Span::millis(50);
    /// Time between tries when nothing is said.
    pub const fn default_interval() -> Span {
        Span::seconds(5)
    }
    /// Time one try may take when nothing is said.
    pub const fn default_timeout() -> Span {
        Span::seconds(3)
    }
    /// Failures in a row when nothing is said.
    pub const fn default_retries() -> u32 {
        3
    }
    /// Time in which a container that was healthy and fails from now on is found unhealthy.
    pub const fn failure_detection_time(&self) -> Span {
        Span(self.interval.0.saturating_mul(self.retries as u64))
    }
    /// A check with every default.
    pub const fn new(probe: Probe) -> Self {
        Self {
            probe,
            interval: Self::default_interval(),
            timeout: Self::default_timeout(),
            retries: Self::default_retries(),
            start_period: Span(0),
            start_interval: None,
        }
    }
}

/// When a check is tried, said apart from what is tried: of the image's own check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Pace")]
pub struct CheckTiming {
    /// As in [`HealthCheck`]; what is absent stays as the image says.
    pub interval: Option<Span>,
    /// The same.
    pub timeout: Option<Span>,
    /// The same.
    pub retries: Option<u32>,
    /// The same.
    pub start_period: Option<Span>,
    /// The same.
    pub start_interval: Option<Span>,
}

impl CheckTiming {
    /// The check at this pace.
    pub fn apply_to(&self, check: HealthCheck) -> HealthCheck {
        HealthCheck {
            probe: check.probe,
            interval: self.interval.unwrap_or(check.interval),
            timeout: self.timeout.unwrap_or(check.timeout),
            retries: self.retries.unwrap_or(check.retries),
            start_period: self.start_period.unwrap_or(check.start_period),
            start_interval: self.start_interval.or(check.start_interval),
        }
    }
}

/// What a check tries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// A command in the container; healthy when it exits 0.
    Command(Vec<String>),
    /// A TCP connection to this port.
    Tcp(u16),
    /// An HTTP GET; healthy on status 200 to 399.
    Http {
        /// Port to connect to.
        port: u16,
        /// Path, beginning with `/`.
        path: String,
        /// Host header; the instance's address when absent.
        #[serde(default)]
        host: Option<String>,
        /// TLS, further headers, and what the answer must be.
        #[serde(default, skip_serializing_if = "super::is_default")]
        options: Box<HttpOptions>,
    },
    /// The health protocol of gRPC (`grpc.health.v1`).
    Grpc {
        /// Port to connect to.
        port: u16,
        /// The service that is asked about; the whole server when empty.
        #[serde(default)]
        service: String,
        /// Connect with TLS. The certificate is not verified.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        tls: bool,
    },
    /// Nothing, and the image's own check does not count either: healthy when running.
    Off,
}

impl Probe {
    /// A plain HTTP GET.
    pub fn http(port: u16, path: impl Into<String>) -> Self {
        Self::Http { port, path: path.into(), host: None, options: Box::default() }
    }
}

/// What an HTTP check sends and expects beyond a plain GET.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpOptions {
    /// Ask by HTTPS. The certificate is not verified, as in Kubernetes: the request never leaves the server.
    pub tls: bool,
    /// Headers of the request, by name.
    pub headers: std::collections::BTreeMap<String, String>,
    /// Status codes that pass, 100 to 599. Default: 200 to 399.
    pub status: Vec<u16>,
    /// Text that the first 64 KiB of the body must contain.
    pub body: Option<String>,
    /// The request method. Default: `GET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The request body, at most 64 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

impl HttpOptions {
    /// Bytes in the body of a check's request.
    pub const DATA_MAX: usize = 64 * 1024;

    /// What is wrong with these options.
    pub fn validate(&self) -> Option<String> {
        if let Some(status) = self.status.iter().find(|status| !(100..=599).contains(*status)) {
            return Some(format!("{status} is not an HTTP status: use 100 to 599"));
        }
        let is_token = |name: &str| !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        if let Some(method) = self.method.as_ref().filter(|method| !is_token(method)) {
            return Some(format!("{method:?} is not an HTTP method: use one word, such as POST"));
        }
        if self.data.as_ref().is_some_and(|data| data.len() > Self::DATA_MAX) {
            return Some("the request body is larger than 64 KiB".to_owned());
        }
        let (name, _) = self.headers.iter().find(|(name, value)| !is_token(name) || value.contains(char::is_control))?;
        Some(format!("header {name:?} cannot be sent: write it on one line, as in \"Accept: text/plain\""))
    }

    /// Why an answer fails the check.
    pub fn failure_reason(&self, status: u16, body: &str) -> Option<String> {
        let passes = if self.status.is_empty() { (200..=399).contains(&status) } else { self.status.contains(&status) };
        if !passes {
            return Some(format!("status {status}"));
        }
        self.body.as_ref().filter(|text| !body.contains(*text)).map(|text| format!("the body does not contain {text:?}"))
    }
}

/// Probes that each do one thing, as in Kubernetes, beside the health check, which does all: while that fails, nothing leads to an instance,
/// and in the end it is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Probes {
    /// Until it has succeeded once, no other probe is tried. When it fails too often, the container is started again in place.
    pub startup: Option<HealthCheck>,
    /// While it fails, no name and no port leads to the container, which runs on.
    pub readiness: Option<HealthCheck>,
    /// When it fails, the container is started again in place.
    pub liveness: Option<HealthCheck>,
}

impl Probes {
    /// Each that there is, with its name.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &HealthCheck)> {
        let named = [("startup", &self.startup), ("readiness", &self.readiness), ("liveness", &self.liveness)];
        named.into_iter().filter_map(|(name, probe)| Some((name, probe.as_ref()?)))
    }
}
