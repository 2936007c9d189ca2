//! Health checks and probes.

use crate::{primitives::quantity::Span, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A health check: a probe and its timing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthCheck {
    /// The probe to run.
    pub probe: Probe,
    /// The time between probes once the container is healthy. During start-up, probes run every
    /// [`HealthCheck::STARTING_INTERVAL`].
    #[serde(default = "HealthCheck::default_interval")]
    pub interval: Span,
    /// The timeout for one probe.
    #[serde(default = "HealthCheck::default_timeout")]
    pub timeout: Span,
    /// The number of consecutive failures after which the container is unhealthy.
    #[serde(default = "HealthCheck::default_retries")]
    pub retries: u32,
    /// The period after the container starts in which failures are not counted.
    #[serde(default)]
    pub start_period: Span,
    /// The time between probes until the container first becomes healthy. Default: [`HealthCheck::STARTING_INTERVAL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<Span>,
    /// The time after the container starts in which no probe runs.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub initial_delay: Span,
    /// The number of consecutive successes after which the check passes. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successes: Option<u32>,
}

impl HealthCheck {
    /// The default time between probes until an instance first becomes healthy. It is short so that a fast start is detected
    /// quickly.
    pub const STARTING_INTERVAL: Span = Span::millis(50);
    pub const fn default_interval() -> Span {
        Span::seconds(5)
    }
    pub const fn default_timeout() -> Span {
        Span::seconds(3)
    }
    pub const fn default_retries() -> u32 {
        3
    }
    /// Returns how long the check takes to mark a container unhealthy once it starts failing.
    pub const fn failure_detection_time(&self) -> Span {
        Span(self.interval.0.saturating_mul(self.retries as u64))
    }
    /// Returns the time that a start may take before failures count: the initial delay, the start period, and the intervals
    /// between the required successes.
    pub fn uncounted_time(&self) -> Span {
        let repeats = self.interval.0.saturating_mul(u64::from(self.successes.unwrap_or(1).saturating_sub(1)));
        Span(self.initial_delay.0.saturating_add(self.start_period.0).saturating_add(repeats))
    }
    /// Creates a check with the default timing.
    pub const fn new(probe: Probe) -> Self {
        Self {
            probe,
            interval: Self::default_interval(),
            timeout: Self::default_timeout(),
            retries: Self::default_retries(),
            start_period: Span(0),
            start_interval: None,
            initial_delay: Span(0),
            successes: None,
        }
    }
}

/// Overrides for the timing of the image's own health check. Absent fields keep the image's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Pace")]
pub struct CheckTiming {
    /// The time between probes once the container is healthy.
    pub interval: Option<Span>,
    /// The timeout for one probe.
    pub timeout: Option<Span>,
    /// The number of consecutive failures after which the container is unhealthy.
    pub retries: Option<u32>,
    /// The period after the container starts in which failures are not counted.
    pub start_period: Option<Span>,
    /// The time between probes until the container first becomes healthy.
    pub start_interval: Option<Span>,
}

impl CheckTiming {
    /// Returns the check with these overrides applied.
    pub fn apply_to(&self, check: HealthCheck) -> HealthCheck {
        HealthCheck {
            interval: self.interval.unwrap_or(check.interval),
            timeout: self.timeout.unwrap_or(check.timeout),
            retries: self.retries.unwrap_or(check.retries),
            start_period: self.start_period.unwrap_or(check.start_period),
            start_interval: self.start_interval.or(check.start_interval),
            ..check
        }
    }
}

/// The test that a health check runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// A command in the container; healthy when it exits 0.
    Command(#[serde(serialize_with = "content::sensitive")] Vec<String>),
    /// A TCP connection to this port.
    Tcp(u16),
    /// An HTTP GET; healthy on status 200 to 399.
    Http {
        /// Port to connect to.
        port: u16,
        /// Path, beginning with `/`.
        #[serde(serialize_with = "content::url")]
        path: String,
        /// The `Host` header. Default: the instance's address.
        #[serde(default)]
        host: Option<String>,
        /// TLS, extra headers and the expected response.
        #[serde(default, skip_serializing_if = "super::is_default")]
        options: Box<HttpOptions>,
    },
    /// The health protocol of gRPC (`grpc.health.v1`).
    Grpc {
        /// Port to connect to.
        port: u16,
        /// The service to check. If empty, the whole gRPC server is checked.
        #[serde(default)]
        service: String,
        /// Connect with TLS. The certificate is not verified.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        tls: bool,
    },
    /// Disables checking, including the image's own check. The container is healthy while it runs.
    Off,
}

impl Probe {
    /// A plain HTTP GET.
    pub fn http(port: u16, path: impl Into<String>) -> Self {
        Self::Http { port, path: path.into(), host: None, options: Box::default() }
    }
}

/// The request options and the expected response of an HTTP check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpOptions {
    /// Uses HTTPS. As in Kubernetes, the certificate is not verified, because the request never leaves the server.
    pub tls: bool,
    /// Headers of the request, by name.
    #[serde(serialize_with = "content::sensitive")]
    pub headers: std::collections::BTreeMap<String, String>,
    /// Status codes that pass, 100 to 599. Default: 200 to 399.
    pub status: Vec<u16>,
    /// Text that the first 64 KiB of the body must contain.
    #[serde(serialize_with = "content::user_text")]
    pub body: Option<String>,
    /// The request method. Default: `GET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The request body, at most 64 KiB.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "content::sensitive")]
    pub data: Option<String>,
}

impl HttpOptions {
    /// The maximum size of a check's request body, in bytes.
    pub const DATA_MAX: usize = 64 * 1024;

    /// Returns an error message if the options are invalid.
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

    /// Returns the reason why a response fails the check, or `None` if it passes.
    pub fn failure_reason(&self, status: u16, body: &str) -> Option<String> {
        let passes = if self.status.is_empty() { (200..=399).contains(&status) } else { self.status.contains(&status) };
        if !passes {
            return Some(format!("status {status}"));
        }
        self.body.as_ref().filter(|text| !body.contains(*text)).map(|text| format!("the body does not contain {text:?}"))
    }
}

/// Kubernetes-style probes, each with a single effect. By contrast, a failing health check has two: it takes the instance out of
/// DNS and routes, and eventually gets it replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Probes {
    /// The startup probe. No other probe runs until it has succeeded once. If it fails too often, the container is restarted in
    /// place.
    pub startup: Option<HealthCheck>,
    /// The readiness probe. While it fails, the container keeps running but is left out of DNS and routes.
    pub readiness: Option<HealthCheck>,
    /// The liveness probe. If it fails, the container is restarted in place.
    pub liveness: Option<HealthCheck>,
}

impl Probes {
    /// Returns the configured probes with their names.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &HealthCheck)> {
        let named = [("startup", &self.startup), ("readiness", &self.readiness), ("liveness", &self.liveness)];
        named.into_iter().filter_map(|(name, probe)| Some((name, probe.as_ref()?)))
    }
}
