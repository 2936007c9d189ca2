//! Backends: where a load balancer or a site sends its requests.

use crate::{Error, Name, Result, spec::NamedPort};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddrV4, str::FromStr};

/// Largest weight. The kernel's balancer has a map entry for each unit of weight.
const WEIGHT_MAX: u8 = 100;
/// Longest host name (RFC 1035, 2.3.4).
const HOST_MAX: usize = 253;
/// Longest path or URL, in bytes.
const PATH_MAX: usize = 1_024;

/// A backend, written `[name:]host:port`, `service:name[:port]` or `job:name[:port]`, each with an optional `=weight`.
///
/// A scheme may come first, as in `https://host:port`, and a path may follow the port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Backend {
    /// The backend's name in statistics.
    pub label: Option<Name>,
    /// The backend's address, host name, service or job.
    pub place: BackendTarget,
    /// The backend's share of requests, from 1 to 100.
    pub weight: u8,
    /// The protocol used to connect to the backend.
    pub scheme: Scheme,
    /// The path that replaces the site's path in requests. If `None`, requests are forwarded unchanged.
    pub path: Option<String>,
}

/// The protocol used to connect to a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scheme {
    /// HTTP/1.1, or the raw traffic that a TCP or UDP load balancer forwards.
    #[default]
    Http,
    /// HTTP/1.1 over TLS.
    Https,
    /// gRPC without TLS.
    Grpc,
    /// gRPC over TLS.
    Grpcs,
}

impl Scheme {
    /// Returns the URL scheme, without `://`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Grpc => "grpc",
            Self::Grpcs => "grpcs",
        }
    }

    /// Whether the connection is encrypted.
    pub const fn is_tls(self) -> bool {
        matches!(self, Self::Https | Self::Grpcs)
    }

    /// Whether the backend uses gRPC, and therefore HTTP/2.
    pub const fn is_grpc(self) -> bool {
        matches!(self, Self::Grpc | Self::Grpcs)
    }
}

impl FromStr for Scheme {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found =
            [Self::Http, Self::Https, Self::Grpc, Self::Grpcs].into_iter().find(|one| one.as_str().eq_ignore_ascii_case(text));
        found.ok_or_else(|| Error::usage(format!("{text:?} is not a protocol of backends: use http, https, grpc or grpcs")))
    }
}

/// The destination of a backend.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackendTarget {
    /// A fixed address.
    Address(SocketAddrV4),
    /// A host name, such as `wordpress.app`, `minio.consul` or `example.org`, and a port.
    Host(String, u16),
    /// Every healthy instance of a service. The port defaults to the service's port.
    Service(Name, Option<u16>),
    /// Every healthy instance of a job. The default port is that of the job's first service, then its first published port,
    /// then 80.
    Job(Name, Option<u16>),
    /// The instances behind a TCP port of a virtual service, written `vservice::name:port`. The port is a number or a name.
    /// With a single colon, `vservice` is the label of a host.
    Vservice(Name, String),
}

impl Backend {
    /// Whether the user's `text` refers to this backend, by either its label or its destination.
    pub fn matches(&self, text: &str) -> bool {
        self.label.as_ref().is_some_and(|label| label.as_str() == text)
            || text.parse::<Self>().is_ok_and(|other| other.place == self.place)
    }
}

/// Whether a part of a URL contains only characters that are safe in a configuration file. `more` lists additional allowed
/// characters.
pub(crate) fn is_plain(text: &str, more: &str) -> bool {
    let is_fine = |c: char| c.is_ascii_alphanumeric() || "/-._~".contains(c) || more.contains(c);
    (1..=PATH_MAX).contains(&text.len()) && text.chars().all(is_fine)
}

/// Whether the text is a path such as `/api/v1`, with only characters that are safe in a configuration file and no trailing
/// slash.
pub(crate) fn is_path(path: &str) -> bool {
    is_plain(path, "") && path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(|part| !matches!(part, "" | "." | "..")))
}

fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0 && !text.starts_with('+'))
}

fn parse_target(host: &str, port: u16) -> Option<BackendTarget> {
    if host.bytes().all(|b| b.is_ascii_digit() || b == b'.') {
        let address = SocketAddrV4::new(host.parse().ok()?, port);
        let ip = address.ip();
        // A loopback or unspecified address would reach the load balancer itself, including its administration port.
        return (!ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()).then_some(BackendTarget::Address(address));
    }
    let is_name = host.len() <= HOST_MAX && host.split('.').all(|label| label.parse::<Name>().is_ok());
    (is_name && host != "localhost").then(|| BackendTarget::Host(host.to_owned(), port))
}

fn parse_unweighted(text: &str) -> Option<Backend> {
    let (label, place) = match text.split(':').collect::<Vec<_>>()[..] {
        ["service", name] => (None, BackendTarget::Service(name.parse().ok()?, None)),
        ["service", name, number] => (None, BackendTarget::Service(name.parse().ok()?, Some(parse_port(number)?))),
        ["job", name] => (None, BackendTarget::Job(name.parse().ok()?, None)),
        ["job", name, number] => (None, BackendTarget::Job(name.parse().ok()?, Some(parse_port(number)?))),
        ["vservice", "", name, port] if NamedPort::is_name(port) => {
            (None, BackendTarget::Vservice(name.parse().ok()?, port.to_owned()))
        }
        [host, number] => (None, parse_target(host, parse_port(number)?)?),
        [label, host, number] => (Some(label.parse().ok()?), parse_target(host, parse_port(number)?)?),
        _ => return None,
    };
    Some(Backend { label, place, weight: 1, scheme: Scheme::Http, path: None })
}

/// Parses the text that follows a backend's `scheme://` prefix. Without a port, the scheme's default port is used.
fn parse_with_scheme(text: &str, scheme: Option<Scheme>) -> Option<Backend> {
    let port = match scheme {
        Some(Scheme::Http) => Some(80),
        Some(Scheme::Https | Scheme::Grpcs) => Some(443),
        Some(Scheme::Grpc) | None => None,
    };
    let backend = match port.filter(|_| !text.contains(':')) {
        Some(port) => parse_unweighted(&format!("{text}:{port}")),
        None => parse_unweighted(text),
    };
    Some(Backend { scheme: scheme.unwrap_or_default(), ..backend? })
}

fn checked_path(path: &str, scheme: Scheme) -> Result<Option<String>> {
    match path {
        "" => Ok(None),
        _ if scheme.is_grpc() => Err(Error::usage("the path of a gRPC call names its method, so a gRPC backend takes no path")),
        _ if path == "/" || is_path(path.strip_suffix('/').unwrap_or(path)) => Ok(Some(path.to_owned())),
        _ => Err(Error::usage(format!("{path:?} is not a path: use letters, digits and -._~, as in /api/v1"))),
    }
}

impl FromStr for Backend {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (rest, weight) = text.split_once('=').unwrap_or((text, "1"));
        let (scheme, rest) = match rest.split_once("://") {
            Some((scheme, rest)) => (Some(scheme.parse()?), rest),
            None => (None, rest),
        };
        let (rest, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let backend = parse_with_scheme(rest, scheme).ok_or_else(|| {
            Error::usage(format!(
                "{text:?} is not a backend address: use an address or name, and a port, as in wordpress.app:80, or service:NAME or job:NAME"
            ))
        })?;
        let path = checked_path(path, backend.scheme)?;
        match weight.parse() {
            Ok(weight @ 1..=WEIGHT_MAX) => Ok(Self { weight, path, ..backend }),
            _ => Err(Error::usage(format!("{weight:?} is not a weight: use 1 to {WEIGHT_MAX}"))),
        }
    }
}

impl fmt::Display for BackendTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = |port: &Option<u16>| port.map(|port| format!(":{port}")).unwrap_or_default();
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Host(host, port) => write!(f, "{host}:{port}"),
            Self::Service(name, port) => write!(f, "service:{name}{}", at(port)),
            Self::Vservice(name, port) => write!(f, "vservice::{name}:{port}"),
            Self::Job(name, port) => write!(f, "job:{name}{}", at(port)),
        }
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.scheme != Scheme::Http {
            write!(f, "{}://", self.scheme.as_str())?;
        }
        self.label.iter().try_for_each(|label| write!(f, "{label}:"))?;
        let path = self.path.as_deref().unwrap_or_default();
        match self.weight {
            1 => write!(f, "{}{path}", self.place),
            weight => write!(f, "{}{path}={weight}", self.place),
        }
    }
}

impl TryFrom<String> for Backend {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<Backend> for String {
    fn from(backend: Backend) -> Self {
        backend.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backend_is_printed_as_it_was_typed() {
        for text in ["web1:10.0.4.20:9000", "10.0.4.10:80=3", "blog.app:80", "service:web", "service:web:81", "job:web:8=100"] {
            assert_eq!(text.parse::<Backend>().unwrap().to_string(), text);
        }
        for text in ["10.0.4.10", "web1:10.0.4.10", "a:80=0", "a:80=101", "127.0.0.1:9999", "job:", "a\nb:80", "a:b:c:1"] {
            assert!(text.parse::<Backend>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_backend_may_have_a_scheme_and_a_path() {
        for (text, printed) in [
            ("https://10.0.4.10:8443", "https://10.0.4.10:8443"),
            ("HTTPS://example.org/v1/=2", "https://example.org:443/v1/=2"),
            ("http://web/", "web:80/"),
            ("grpc://job:api", "grpc://job:api"),
            ("grpcs://one:api.app:50051=3", "grpcs://one:api.app:50051=3"),
            ("service:web/", "service:web/"),
        ] {
            let backend: Backend = text.parse().unwrap();
            assert_eq!((backend.to_string().as_str(), &printed.parse::<Backend>().unwrap()), (printed, &backend));
        }
        for (text, says) in [
            ("ftp://a:21", "not a protocol"),
            ("grpc://a", "and a port"),
            ("grpc://a:1/", "takes no path"),
            ("https://localhost", "and a port"),
            ("https://me@a:1", "and a port"),
            ("a:80/$uri", "not a path"),
            ("a:80/b/../c", "not a path"),
            ("a:80//", "not a path"),
        ] {
            assert!(text.parse::<Backend>().unwrap_err().message.contains(says), "{text}");
        }
    }

    #[test]
    fn vservice_is_still_a_label() {
        for (text, is_label) in [("vservice:web:80", true), ("vservice:10.0.4.20:80", true), ("vservice::web:80", false)] {
            let backend: Backend = text.parse().unwrap();
            assert_eq!((backend.to_string().as_str(), backend.label.is_some()), (text, is_label));
        }
    }

    #[test]
    fn a_backend_matches_its_label_or_its_address() {
        let backend: Backend = "web1:10.0.4.20:9000=2".parse().unwrap();
        let meant = ["web1", "10.0.4.20:9000", "web1:10.0.4.20:9000", "web2", "10.0.4.20:80"].map(|text| backend.matches(text));
        assert_eq!(meant, [true, true, true, false, false]);
    }
}
