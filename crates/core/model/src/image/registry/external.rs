//! External registries: their names and connection settings.

use super::egress::EgressLimits;
use crate::{
    error::{Error, Result},
    project::local_name,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The registry of an image name that specifies none: Docker Hub.
pub const HUB: &str = "docker.io";

/// The connection settings of an external registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Outside")]
pub struct ExternalRegistry {
    /// Mirrors to try in order before the registry itself, such as `mirror.example:5000`, or `http://10.0.0.9:5000` for plain
    /// HTTP.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<String>,
    /// Skip certificate verification, and fall back to plain HTTP if the registry does not support TLS.
    pub insecure: bool,
    /// PEM certificates to trust for the registry and its mirrors, in addition to each server's own roots. This can be a private
    /// CA or the registry's self-signed certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The HTTP proxy for the registry and its mirrors, as in `http://proxy.example:3128`. It overrides the daemon's environment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// The largest bundle of certificates for one registry, in bytes. It is sent along with every pull and build.
pub const CA_MAX: usize = 64 << 10;

/// The cluster's settings for connections to one registry, as the manager passes them to an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RegistryConnection {
    /// Further trusted certificates, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The URL of an HTTP proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// The addresses that the request must not reach.
    #[serde(skip_serializing_if = "EgressLimits::is_unlimited")]
    pub egress: EgressLimits,
}

impl RegistryConnection {
    /// Whether no certificates, proxy or limits are set.
    pub const fn is_default(&self) -> bool {
        self.ca.is_none() && self.proxy.is_none() && self.egress.is_unlimited()
    }
}

impl ExternalRegistry {
    /// Returns the certificates and proxy that an agent needs to connect to this registry, together with the limits.
    pub fn connection(&self, egress: EgressLimits) -> RegistryConnection {
        RegistryConnection { ca: self.ca.clone(), proxy: self.proxy.clone(), egress }
    }

    /// Refuses settings that cannot work, and those that would store a secret where every user can read it.
    pub fn validate(&self) -> Result<()> {
        self.mirrors.iter().try_for_each(|mirror| parse_address(mirror).map(drop))?;
        self.ca.as_deref().map_or(Ok(()), validate_ca)?;
        self.proxy.as_deref().map_or(Ok(()), validate_proxy)
    }
}

fn validate_ca(pem: &str) -> Result<()> {
    if pem.len() > CA_MAX {
        return Err(Error::usage(format!("the CA file has more than {} KiB: give only this registry's CA", CA_MAX >> 10)));
    }
    if pem.contains("PRIVATE KEY-----") {
        return Err(Error::usage("the CA file contains a private key: give only the certificate"));
    }
    let count = |marker: &str| pem.lines().filter(|line| line.trim_end() == marker).count();
    match (count("-----BEGIN CERTIFICATE-----"), count("-----END CERTIFICATE-----")) {
        (0, _) => Err(Error::usage("the CA file contains no certificate in PEM format")),
        (begun, ended) if begun != ended => Err(Error::usage("a certificate in the CA file is incomplete")),
        _ => Ok(()),
    }
}

/// Validates a proxy URL. Error messages do not quote it, because it may contain a password.
fn validate_proxy(url: &str) -> Result<()> {
    if url.contains('@') {
        return Err(Error::usage("the proxy's URL contains a login, and every user of the cluster can read this setting")
            .hint("set HTTPS_PROXY in the daemon's environment instead"));
    }
    match parse_address(url) {
        Ok(_) if url.contains("://") => Ok(()),
        _ => Err(Error::usage("the proxy must be an http or https URL without a path, as in http://proxy.example:3128")),
    }
}

/// Returns the registry of an image name. As in the distribution project, the first path component is a registry if it has a dot
/// or a port, or is `localhost`.
pub fn registry_of_image(name: &str) -> &str {
    match local_name(name).split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => HUB,
    }
}

/// Parses a registry address such as `registry.example` or `http://10.0.0.9:5000/`. Returns the host and whether it uses plain
/// HTTP.
pub fn parse_address(text: &str) -> Result<(&str, bool)> {
    let (host, plain) = match text.split_once("://") {
        Some(("http", host)) => (host, true),
        Some(("https", host)) => (host, false),
        Some((scheme, _)) => return Err(Error::usage(format!("registries speak https or http, not {scheme}"))),
        None => (text, false),
    };
    let host = host.trim_end_matches('/');
    let allowed = |c: char| c.is_ascii_alphanumeric() || ".-:[]_".contains(c);
    // The text after the last colon is a port, unless it is inside the brackets of an IPv6 address.
    let port = host.rsplit_once(':').map(|(_, port)| port).filter(|port| !port.ends_with(']'));
    let has_port = port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port > 0));
    if host.is_empty() || host.starts_with('-') || !host.chars().all(allowed) || !has_port {
        return Err(Error::usage(format!("{text:?} is not a registry: write a host, as in registry.example:5000")));
    }
    Ok((host, plain))
}

/// Returns a registry's name as it appears in image references. Docker Hub's aliases all map to [`HUB`].
pub fn canonical_name(text: &str) -> Result<&str> {
    // Docker's configuration files append an API version to the host.
    let host = text.trim_end_matches('/').trim_end_matches("/v1").trim_end_matches("/v2");
    let (host, _) = parse_address(host)?;
    Ok(if matches!(host, "index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com") { HUB } else { host })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_are_found_in_names() {
        for (image, registry) in [
            ("nginx", HUB),
            ("grafana/grafana:1", HUB),
            ("ghcr.io/a/b", "ghcr.io"),
            ("localhost/x", "localhost"),
            ("127.0.0.1:5000/x", "127.0.0.1:5000"),
        ] {
            assert_eq!(registry_of_image(image), registry, "{image}");
        }
    }

    #[test]
    fn settings_that_cannot_work_or_hold_secrets_are_refused() {
        let certificate = "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
        let ca = |text: &str| ExternalRegistry { ca: Some(text.to_owned()), ..ExternalRegistry::default() }.validate();
        assert_eq!(ca(certificate), Ok(()));
        for (text, says) in [
            ("", "no certificate"),
            ("-----BEGIN CERTIFICATE-----\nAAAA", "incomplete"),
            (&format!("{certificate}-----BEGIN EC PRIVATE KEY-----"), "private key"),
            (&certificate.repeat(2000), "64 KiB"),
        ] {
            assert!(ca(text).unwrap_err().message.contains(says), "{says}");
        }
        let proxy = |url: &str| ExternalRegistry { proxy: Some(url.to_owned()), ..ExternalRegistry::default() }.validate();
        assert_eq!(proxy("http://10.0.0.9:3128/"), Ok(()));
        for bad in ["", "proxy:3128", "socks5://proxy:1080", "http://proxy/secret", "http://me:secret@proxy"] {
            assert!(!proxy(bad).unwrap_err().message.contains("secret"), "{bad}");
        }
    }

    #[test]
    fn registry_addresses_are_parsed() {
        assert_eq!(parse_address("http://10.0.0.9:5000/").unwrap(), ("10.0.0.9:5000", true));
        assert_eq!(parse_address("https://mirror.example").unwrap(), ("mirror.example", false));
        for bad in ["", "http://", "ftp://x", "a/b", "-x", "a b", "https://user@x", "javascript:x", "x:", "x:0"] {
            assert!(parse_address(bad).is_err(), "{bad}");
        }
        assert_eq!(canonical_name("https://index.docker.io/v1/").unwrap(), HUB);
        assert_eq!(canonical_name("ghcr.io").unwrap(), "ghcr.io");
    }
}
