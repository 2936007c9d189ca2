//! The API's views and requests for the services and checks of service discovery.

use crate::{
    primitives::{name::Name, quantity::Span},
    reader::content,
    report::CheckState,
    spec::Probe,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A service or a check of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceView {
    /// Whether this is a service or a check.
    pub kind: ServiceKind,
    /// The name of the service or check. Clients discover a service under this name.
    pub name: String,
    /// The owning container or instance, such as `c1` or `web/3`. It is absent for an external service.
    #[serde(default)]
    pub container: Option<String>,
    /// The container's server, once it is placed.
    #[serde(default)]
    pub server: Option<Name>,
    /// The service's address and port. For a container, it is present while the container runs.
    #[serde(default, serialize_with = "content::url")]
    pub address: Option<String>,
    /// The tags, which distinguish the instances of a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::user_text")]
    pub tags: Vec<String>,
    /// The probe that a check runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// The health state. It is absent if the container is not running, in which case discovery does not list it.
    #[serde(default)]
    pub state: Option<CheckState>,
    /// Why a check fails.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::sensitive")]
    pub output: Option<String>,
}

/// A request to register an external service or check with all discovery endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// The name of the service or check.
    pub name: Name,
    /// The address or host name of the service, or of the check's target.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The check to run. If absent, the request registers a service.
    #[serde(default)]
    pub check: Option<ExternalCheck>,
    /// The tags of a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The options of a check.
    #[serde(default, skip_serializing_if = "ExternalCheckOptions::is_default")]
    pub options: ExternalCheckOptions,
}

/// The options of an external check, which the discovery endpoints run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "OutsideOptions")]
pub struct ExternalCheckOptions {
    /// Connect with TLS, and verify the certificate.
    pub tls: bool,
    /// Accept every certificate.
    pub skip_verify: bool,
    /// The name that is sent in the TLS handshake and verified. Default: the host.
    pub server_name: Option<String>,
    /// The trusted CA certificates in PEM form. Default: the CAs of the manager's machine.
    pub authority: Option<String>,
    /// The HTTP method. Default: `GET`.
    pub method: Option<String>,
    /// HTTP request headers, by name.
    pub headers: BTreeMap<String, String>,
    /// The HTTP request body.
    pub data: Option<String>,
    /// The time between probes. Default: 5 s.
    pub interval: Option<Span>,
    /// The timeout for one probe. Default: 3 s.
    pub timeout: Option<Span>,
}

impl ExternalCheckOptions {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The probe that discovery endpoints run against an external service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "OutsideCheck")]
pub enum ExternalCheck {
    /// A TCP connection.
    Tcp,
    /// An HTTP request for this path, which starts with `/`.
    Http(String),
    /// The health protocol of gRPC for this service, or for the whole server when the name is empty.
    Grpc(String),
}

/// The kind of an entry in the list of services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    /// A service.
    Service,
    /// A check.
    Check,
}
