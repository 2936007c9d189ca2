//! Backends: where a load balancer or a site sends its requests.

use crate::{Error, Name, Result};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddrV4, str::FromStr};

/// Largest weight. The kernel's balancer has a map entry for each unit of weight.
const WEIGHT_MAX: u8 = 100;
/// Longest host name (RFC 1035, 2.3.4).
const HOST_MAX: usize = 253;

/// A backend, written `[name:]host:port`, `service:name[:port]` or `job:name[:port]`, each with an optional `=weight`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Backend {
    /// Its name in statistics.
    pub label: Option<Name>,
    /// Where it is.
    pub place: Place,
    /// Its share of the requests, 1 to 100.
    pub weight: u8,
}

/// Where a backend is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// At a fixed address.
    Address(SocketAddrV4),
    /// Behind a name: `wordpress.app`, `minio.consul`, `example.org`.
    Host(String, u16),
    /// At every healthy instance of a service. Default port: the service's.
    Service(Name, Option<u16>),
    /// At every healthy instance of a job. Default port: that of its first service, else its first published one, else 80.
    Job(Name, Option<u16>),
}

impl Backend {
    /// Whether a person who types this text means this backend: its name or its place is enough.
    pub fn is_meant_by(&self, text: &str) -> bool {
        self.label.as_ref().is_some_and(|label| label.as_str() == text)
            || text.parse::<Self>().is_ok_and(|other| other.place == self.place)
    }
}

fn port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0 && !text.starts_with('+'))
}

fn at(host: &str, port: u16) -> Option<Place> {
    if host.bytes().all(|b| b.is_ascii_digit() || b == b'.') {
        let address = SocketAddrV4::new(host.parse().ok()?, port);
        let ip = address.ip();
        // The first two would be the balancer itself, with its administration port.
        return (!ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()).then_some(Place::Address(address));
    }
    let is_name = host.len() <= HOST_MAX && host.split('.').all(|label| label.parse::<Name>().is_ok());
    (is_name && host != "localhost").then(|| Place::Host(host.to_owned(), port))
}

fn unweighted(text: &str) -> Option<Backend> {
    let (label, place) = match text.split(':').collect::<Vec<_>>()[..] {
        ["service", name] => (None, Place::Service(name.parse().ok()?, None)),
        ["service", name, number] => (None, Place::Service(name.parse().ok()?, Some(port(number)?))),
        ["job", name] => (None, Place::Job(name.parse().ok()?, None)),
        ["job", name, number] => (None, Place::Job(name.parse().ok()?, Some(port(number)?))),
        [host, number] => (None, at(host, port(number)?)?),
        [label, host, number] => (Some(label.parse().ok()?), at(host, port(number)?)?),
        _ => return None,
    };
    Some(Backend { label, place, weight: 1 })
}

impl FromStr for Backend {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (rest, weight) = text.split_once('=').unwrap_or((text, "1"));
        let backend = unweighted(rest).ok_or_else(|| {
            Error::usage(format!(
                "{text:?} does not say where it is served: use an address or name, and a port, as in wordpress.app:80, or service:NAME or job:NAME"
            ))
        })?;
        match weight.parse() {
            Ok(weight @ 1..=WEIGHT_MAX) => Ok(Self { weight, ..backend }),
            _ => Err(Error::usage(format!("{weight:?} is not a weight: use 1 to {WEIGHT_MAX}"))),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = |port: &Option<u16>| port.map(|port| format!(":{port}")).unwrap_or_default();
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Host(host, port) => write!(f, "{host}:{port}"),
            Self::Service(name, port) => write!(f, "service:{name}{}", at(port)),
            Self::Job(name, port) => write!(f, "job:{name}{}", at(port)),
        }
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.label.iter().try_for_each(|label| write!(f, "{label}:"))?;
        match self.weight {
            1 => write!(f, "{}", self.place),
            weight => write!(f, "{}={weight}", self.place),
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
    fn its_name_or_its_place_means_a_backend() {
        let backend: Backend = "web1:10.0.4.20:9000=2".parse().unwrap();
        let meant =
            ["web1", "10.0.4.20:9000", "web1:10.0.4.20:9000", "web2", "10.0.4.20:80"].map(|text| backend.is_meant_by(text));
        assert_eq!(meant, [true, true, true, false, false]);
    }
}
