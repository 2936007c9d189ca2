//! API access with bearer tokens: roles, and the connection link that `roost context add` takes.

use crate::{Error, Name, Result, Timestamp, path::MANAGER_PORT, user::ProjectRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

/// The prefix of every API token, so that secret scanners can recognise one.
pub const TOKEN_PREFIX: &str = "roost_";
const SCHEME: &str = "roost://";
/// The number of hex digits in a SHA-256 fingerprint.
const FINGERPRINT_LEN: usize = 64;
/// The maximum length of a host name (RFC 1035, section 2.3.4).
const HOST_MAX: usize = 253;

/// The permissions of a caller. A token without a user is `admin`, `auditor`, `read`, `metrics` or `deploy:<job>`. A user's token
/// is `user`, or is limited to `viewer`, `operator`, `deployer`, `owner`, `auditor` or `deploy:<job>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend(
    "pattern" = "^(admin|auditor|user|viewer|operator|deployer|owner|read|metrics|deploy:[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)$"
))]
pub enum Role {
    /// Full access, which includes root on every server.
    Admin,
    /// Read access to lists, logs and metrics.
    Read,
    /// Access to the endpoints that Prometheus needs.
    Metrics,
    /// Permission to push images for this job or stack, and to deploy it. The manager stores the name with its project.
    Deploy(Name),
    /// Read access to the audit log and to all projects, without secret values.
    Auditor,
    /// A role in a project.
    Project(ProjectRole),
    /// Whatever roles a user holds. By itself it permits only the management of the user's own tokens.
    User,
}

impl Role {
    /// Whether a user's token with this role has all the rights of the same user's token with `other`.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::User, _) => true,
            (Self::Project(own), Self::Project(other)) => own >= other,
            (Self::Project(own), Self::Deploy(_)) => *own >= ProjectRole::Deployer,
            _ => self == other,
        }
    }

    /// Returns the role as users see it, without a project's prefix.
    #[must_use]
    pub fn local(&self) -> Self {
        let Self::Deploy(target) = self else { return self.clone() };
        Self::Deploy(target.local().parse().unwrap_or_else(|_| target.clone()))
    }
}

impl FromStr for Role {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match (text, text.strip_prefix("deploy:")) {
            ("admin", _) => Ok(Self::Admin),
            ("read", _) => Ok(Self::Read),
            ("metrics", _) => Ok(Self::Metrics),
            ("auditor", _) => Ok(Self::Auditor),
            ("user", _) => Ok(Self::User),
            (_, Some(job)) => Name::parse("job", job).map(Self::Deploy),
            _ => ProjectRole::ALL.into_iter().find(|role| role.word() == text).map(Self::Project).ok_or_else(|| {
                Error::usage(format!("{text:?} is not a role: use admin, read, metrics or deploy:<job>"))
                    .hint("a user's token may be limited to viewer, operator, deployer, owner or auditor")
            }),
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
            Self::Auditor => f.write_str("auditor"),
            Self::Project(role) => f.write_str(role.word()),
            Self::User => f.write_str("user"),
        }
    }
}

/// An address of the API: a host name or an IP address, with an optional port (default: 7443).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct ApiAddress {
    /// The host, in lower case. An IPv6 address has no brackets.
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

/// The role and scope of an API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiGrant {
    /// The token's role.
    pub role: Role,
    /// A note about which user or system uses the token.
    #[serde(default)]
    pub description: String,
    /// Repositories that a `deploy` role may push to and upgrade from. A final `*` matches any text. Default: `team/<job>*`.
    #[serde(default)]
    pub repositories: Vec<String>,
    /// Additional addresses at which the token's user reaches the manager. The manager's certificate includes them while the
    /// token exists.
    #[serde(default)]
    pub addresses: Vec<ApiAddress>,
    /// The user to whom the token belongs. It never has more rights than that user has at the time of a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl ApiGrant {
    /// Returns a grant with all the rights of a user.
    pub fn for_user(user: &str, description: &str) -> Self {
        let (user, description) = (Some(user.to_owned()), description.to_owned());
        Self { role: Role::User, description, repositories: Vec::new(), addresses: Vec::new(), user }
    }
}

/// An API token, as shown in lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiToken {
    /// The token's role and scope.
    pub grant: ApiGrant,
    /// The project of a `deploy` role, unless it is the default one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Whether a `deploy` role names a stack instead of a job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stack: bool,
    /// When a request last used the token.
    pub last_used: Option<Timestamp>,
    /// The connection link for `roost context add`. Present only in the response that creates the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// A connection link with everything that a client needs: `roost://<token>@<address>,<address>/<fingerprint>`. It does not
/// implement `Debug`, because it contains the token.
#[derive(Clone, PartialEq, Eq)]
pub struct Link {
    /// The bearer token.
    pub token: String,
    /// Addresses of the manager, the preferred one first.
    pub addresses: Vec<ApiAddress>,
    /// The SHA-256 fingerprint of the cluster's CA certificate, in hex.
    pub authority: String,
}

impl Link {
    /// Returns the addresses, separated by commas.
    pub fn address_list(&self) -> String {
        self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// Returns the full link, including the secret token.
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
    /// Parses a link. White space is skipped, because mail programs break long lines. Errors never quote the input, which
    /// contains a token.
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
