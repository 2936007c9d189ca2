//! Access to the API with bearer tokens: roles, and the link that a context is made from.

use crate::{Error, Name, Result, Timestamp, path::MANAGER_PORT};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

/// Every API token begins with this, so that secret scanners can find one.
pub const TOKEN_PREFIX: &str = "roost_";
const SCHEME: &str = "roost://";
/// Hex digits of a SHA-256 hash.
const FINGERPRINT_LEN: usize = 64;
/// Longest host name (RFC 1035, section 2.3.4).
const HOST_MAX: usize = 253;

/// What a token may do: `admin`, `read`, `metrics` or `deploy:<job>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("pattern" = "^(admin|read|metrics|deploy:[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)$"))]
pub enum Role {
    /// Everything, which includes root on every server.
    Admin,
    /// Lists, logs and metrics.
    Read,
    /// What Prometheus needs.
    Metrics,
    /// Pushes images for this job, and upgrades it.
    Deploy(Name),
}

impl FromStr for Role {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match (text, text.strip_prefix("deploy:")) {
            ("admin", _) => Ok(Self::Admin),
            ("read", _) => Ok(Self::Read),
            ("metrics", _) => Ok(Self::Metrics),
            (_, Some(job)) => Name::parse("job", job).map(Self::Deploy),
            _ => Err(Error::usage(format!("{text:?} is not a role: use admin, read, metrics or deploy:<job>"))),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admin => f.write_str("admin"),
            Self::Read => f.write_str("read"),
            Self::Metrics => f.write_str("metrics"),
            Self::Deploy(job) => write!(f, "deploy:{job}"),
        }
    }
}

/// An address of the API: a host name or an IP address, with a port unless that is 7443.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct ApiAddress {
    /// In lower case. An IPv6 address has no brackets here.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl From<SocketAddr> for ApiAddress {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_string(), port: address.port() }
    }
}

impl FromStr for ApiAddress {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if let Ok(address) = text.parse::<SocketAddr>().or_else(|_| text.parse().map(|ip: IpAddr| (ip, MANAGER_PORT).into())) {
            return Ok(address.into());
        }
        let (host, port) = text.split_once(':').map_or((text, Some(MANAGER_PORT)), |(host, port)| (host, port.parse().ok()));
        let host = host.to_ascii_lowercase();
        let is_host = host.len() <= HOST_MAX && host.split('.').all(|label| label.parse::<Name>().is_ok());
        port.filter(|_| is_host).map(|port| Self { host, port }).ok_or_else(|| {
            Error::usage(format!("{text:?} is not an address: write a host and perhaps a port, as in example.org:7443"))
        })
    }
}

impl fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.parse::<Ipv6Addr>().is_ok() { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

macro_rules! impl_string_conversions {
    ($($kind:ty),*) => {$(
        impl TryFrom<String> for $kind {
            type Error = Error;
            fn try_from(text: String) -> Result<Self> {
                text.parse()
            }
        }

        impl From<$kind> for String {
            fn from(value: $kind) -> Self {
                value.to_string()
            }
        }
    )*};
}
impl_string_conversions!(Role, ApiAddress);

/// What an API token is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiGrant {
    /// What it may do.
    pub role: Role,
    /// Who or what uses it.
    #[serde(default)]
    pub description: String,
    /// Repositories that a `deploy` role may push to and upgrade from. A final `*` matches any text. Default: `team/<job>*`.
    #[serde(default)]
    pub repositories: Vec<String>,
    /// Further addresses at which its user reaches the manager. The manager's certificate names them while the token exists.
    #[serde(default)]
    pub addresses: Vec<ApiAddress>,
}

/// An API token in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiToken {
    /// What it is for.
    pub grant: ApiGrant,
    /// When a request last came with it.
    pub last_used: Option<Timestamp>,
    /// The line for `roost context add`, only in the answer that creates the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// All that a client needs, in one word: `roost://<token>@<address>,<address>/<fingerprint>`. It has no `Debug`, because it is secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Link {
    /// The bearer token.
    pub token: String,
    /// Addresses of the manager, the preferred one first.
    pub addresses: Vec<ApiAddress>,
    /// SHA-256 of the authority's certificate, hex.
    pub authority: String,
}

impl Link {
    /// The addresses with commas between them.
    pub fn address_list(&self) -> String {
        self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// The whole line, with the token in it.
    pub fn reveal(&self) -> String {
        format!("{SCHEME}{}@{}/{}", self.token, self.address_list(), self.authority)
    }

    fn parse_body(text: &str) -> Option<Self> {
        let (token, rest) = text.split_once('@')?;
        let (addresses, authority) = rest.split_once('/')?;
        let addresses = addresses.split(',').map(|address| address.parse().ok()).collect::<Option<_>>()?;
        let is_token = token.strip_prefix(TOKEN_PREFIX)?.bytes().all(|b| b.is_ascii_alphanumeric());
        let is_fingerprint = authority.len() == FINGERPRINT_LEN && authority.bytes().all(|b| b.is_ascii_hexdigit());
        (is_token && is_fingerprint).then(|| Self { token: token.to_owned(), addresses, authority: authority.to_lowercase() })
    }
}

impl FromStr for Link {
    type Err = Error;
    /// Skips white space, because mail programs break long lines. No error quotes the text.
    fn from_str(text: &str) -> Result<Self> {
        let text: String = text.split_whitespace().collect();
        let rest = text.strip_prefix(SCHEME).ok_or_else(|| {
            Error::usage(format!("that is not a link: one begins with {SCHEME}"))
                .hint("make one on a server: roost token create --role admin --link")
        })?;
        Self::parse_body(rest).ok_or_else(|| Error::usage("the link is damaged: copy the whole line"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_get_the_default_port() {
        for (typed, read) in [("A.example", "a.example:7443"), ("10.0.0.1:443", "10.0.0.1:443"), ("::1", "[::1]:7443")] {
            assert_eq!(typed.parse::<ApiAddress>().unwrap().to_string(), read);
        }
        for wrong in ["", "https://a", "a:b", "a,b", "*.example", "a:70000"] {
            assert!(wrong.parse::<ApiAddress>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_link_survives_line_breaks_and_errors_do_not_leak_its_token() {
        let line = format!("roost://roost_abc@a.example:443,[::1]:7443/{}", "0f".repeat(32));
        for at in 0..line.len() {
            let (head, tail) = line.split_at(at);
            assert_eq!(format!("{head}\r\n {tail}\n").parse::<Link>().unwrap().reveal(), line);
            assert!(!head.parse::<Link>().err().unwrap().message.contains("abc"));
        }
    }
}
