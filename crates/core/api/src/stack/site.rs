//! The sites that a stack has on a web server which it does not own, so that several stacks can share ports 80 and 443.

use crate::resource::{Acme, Tls, frontend::visitors::VisitorOptions};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A host name that a web server of the cluster serves for a stack. The site's other settings are left as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackSite {
    /// The site's destination, such as `job:web:80`.
    pub backend: String,
    /// Serves HTTPS with a self-signed certificate, which the manager creates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub self_signed: bool,
    /// A certificate of your own for HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// The ACME CA that issues the certificate for HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme: Option<Acme>,
    /// Compression, lists of addresses, authentication by a service, sticky sessions and maintenance. Omitted options stay.
    #[serde(default, skip_serializing_if = "VisitorOptions::is_empty")]
    pub visitors: VisitorOptions,
    /// The fewest servers for the site's web server. The manager adds servers to it, and never removes one. This is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_servers: Option<u8>,
}

impl StackSite {
    /// Whether the site is served over HTTPS.
    pub const fn is_secure(&self) -> bool {
        self.self_signed || self.tls.is_some() || self.acme.is_some()
    }
}
