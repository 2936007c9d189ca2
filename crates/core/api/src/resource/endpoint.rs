//! The endpoint resource: service discovery through DNS and a Consul-compatible HTTP API.

pub use model::path::{PROJECT_DISCOVERY as PROJECT_ROUTE, discovery_dir as socket_dir};

use super::Resource;
use crate::{primitives::name::Name, spec::ImageRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// The name of the image that the manager builds from its own binary. Roost's own containers run from it.
pub const ROOST_IMAGE: &str = concat!("roost:", env!("CARGO_PKG_VERSION"));
/// The values of [`ROOST_IMAGE`] in earlier releases. Older command lines send these names, and stored specs contain them.
const EARLIER_ROOST_IMAGES: &[&str] = &["roost:0.1.0", "roost:0.2.0"];

/// Whether the manager builds the image with this stored name from its own binary.
pub fn is_roost_image(name: &str) -> bool {
    let name = crate::project::local_name(name);
    name == ROOST_IMAGE || EARLIER_ROOST_IMAGES.contains(&name)
}

/// A container that serves DNS and Consul's HTTP API at a fixed address. All endpoints of a project serve the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// The server that the endpoint runs on.
    pub server: Name,
    /// The endpoint's address, in that server's container subnet.
    pub address: Ipv4Addr,
    /// The URL of an agent of an existing Consul cluster to exchange services with, as in `http://192.0.2.7:8500`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consul: Option<String>,
    /// The credentials for that Consul agent.
    #[serde(default, skip_serializing_if = "ConsulAccess::is_empty")]
    pub access: ConsulAccess,
    /// The endpoint's image. The manager builds it on demand.
    #[serde(default = "default_image")]
    pub image: ImageRef,
}

/// The ACL token and TLS settings for connecting to a Consul agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConsulAccess {
    /// The secret that holds the ACL token.
    pub token: Option<Name>,
    /// For `https`: the trusted CA certificates, as PEM.
    pub authority: Option<String>,
    /// For `https`: the name in the agent's certificate. Default: the host of its URL.
    pub server_name: Option<String>,
    /// For `https`: the secret that holds a client certificate and its key, as PEM.
    pub client: Option<Name>,
}

impl ConsulAccess {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn validate(&self, url: Option<&str>) -> Option<&'static str> {
        let Some(url) = url else {
            return (!self.is_empty()).then_some("a token and TLS are for an agent of Consul: add --engine consul and --agent");
        };
        if !url.starts_with("https://") {
            let has_tls = self.authority.is_some() || self.server_name.is_some() || self.client.is_some();
            return has_tls.then_some("settings of TLS have no effect with this agent: begin its URL with https://");
        }
        match &self.authority {
            None => Some("the agent's certificate cannot be verified: give the certificate of its authority with --ca-file"),
            Some(text) if text.contains("PRIVATE KEY") => {
                Some("the authority's file has a private key: give only its certificate")
            }
            Some(text) if !text.contains("-----BEGIN CERTIFICATE-----") => {
                Some("the authority's file has no certificate in PEM form")
            }
            Some(_) => None,
        }
    }
}

fn default_image() -> ImageRef {
    ImageRef { name: ROOST_IMAGE.to_owned(), digest: None }
}

impl Endpoint {
    /// Creates an endpoint with the default image and no Consul agent.
    pub fn new(server: Name, address: Ipv4Addr) -> Self {
        Self { server, address, consul: None, access: ConsulAccess::default(), image: default_image() }
    }
}

/// Returns the `host:port` of a Consul agent's URL, or `None` if the URL is invalid.
pub fn consul_agent_address(url: &str) -> Option<&str> {
    let at = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?.trim_end_matches('/');
    let (host, port) = at.rsplit_once(':')?;
    (!host.is_empty() && !host.contains(['/', '@', ' ']) && port.parse::<u16>().is_ok_and(|port| port > 0)).then_some(at)
}

impl Resource for Endpoint {
    fn validate(&self) -> Vec<String> {
        let wrong = self.consul.iter().filter(|url| consul_agent_address(url).is_none());
        let wrong = wrong.map(|url| format!("{url:?} is not the URL of a Consul agent: write it as http://192.0.2.7:8500"));
        wrong.chain(self.access.validate(self.consul.as_deref()).map(str::to_owned)).collect()
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        vec![&mut self.image]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_needs_https_and_an_authority() {
        let with = |text: &str| ConsulAccess { authority: Some(text.to_owned()), ..ConsulAccess::default() };
        let (good, https) = (with("-----BEGIN CERTIFICATE-----"), Some("https://consul:8501"));
        assert_eq!((good.validate(https), https.and_then(consul_agent_address)), (None, Some("consul:8501")));
        assert!(good.validate(None).is_some() && good.validate(Some("http://consul:8500")).is_some());
        for wrong in [ConsulAccess::default(), with("x"), with("-----BEGIN CERTIFICATE----- -----BEGIN EC PRIVATE KEY-----")] {
            assert!(wrong.validate(https).is_some(), "{wrong:?}");
        }
    }

    #[test]
    fn an_agent_of_consul_is_a_host_and_a_port() {
        assert_eq!(
            (consul_agent_address("http://192.0.2.7:8500"), consul_agent_address("http://consul:8500/")),
            (Some("192.0.2.7:8500"), Some("consul:8500"))
        );
        for wrong in
            ["192.0.2.7:8500", "ftp://consul:8501", "http://consul", "http://consul:0", "http://consul:8500/ui", "http://a@b:1"]
        {
            assert_eq!(consul_agent_address(wrong), None, "{wrong}");
        }
    }
}
