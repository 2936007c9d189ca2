//! Services and checks as people see them.

use crate::{
    primitives::{name::Name, quantity::Span},
    report::CheckState,
    spec::Probe,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A service or a check, of one instance that offers or has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceView {
    /// Which of the two.
    pub kind: ServiceKind,
    /// Its name: that which a service is found under.
    pub name: String,
    /// Whose it is: `c1`, `web/3`. None: somebody's outside of the cluster's containers.
    #[serde(default)]
    pub container: Option<String>,
    /// Where that is, once it has a place.
    #[serde(default)]
    pub server: Option<Name>,
    /// Where a service is reached, with its port: that of a container while it runs.
    #[serde(default)]
    pub address: Option<String>,
    /// Words that tell instances of a service apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// What a check tries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// Whether it is well. None: its container does not run, and nobody is told of it.
    #[serde(default)]
    pub state: Option<CheckState>,
    /// Why a check fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

/// A service or a check outside of the cluster's containers, to be made known to all endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// Its name.
    pub name: Name,
    /// An address or a host name, where a service is, or a check is made.
    pub host: String,
    /// The port.
    pub port: u16,
    /// What is tried there. None: it is a service.
    #[serde(default)]
    pub check: Option<ExternalCheck>,
    /// The tags of a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The options of a check.
    #[serde(default, skip_serializing_if = "ExternalCheckOptions::is_default")]
    pub options: ExternalCheckOptions,
}

/// The options of a check that endpoints run.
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
    /// The time between two tries. Default: 5 s.
    pub interval: Option<Span>,
    /// The time that one try may take. Default: 3 s.
    pub timeout: Option<Span>,
}

impl ExternalCheckOptions {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What endpoints try of something outside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "OutsideCheck")]
pub enum ExternalCheck {
    /// A connection.
    Tcp,
    /// A request of this path, beginning with `/`.
    Http(String),
    /// The health protocol of gRPC for this service, or for the whole server when the name is empty.
    Grpc(String),
}

/// What a line in the list of services is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    /// A service.
    Service,
    /// A check.
    Check,
}
