//! The parser of ports, ranges and mappings such as `127.0.0.1:8080:80/tcp`, for every format that Roost reads.

use crate::{
    Error,
    spec::{PortRange, Protocol, PublishedPort},
};
use std::{
    net::{IpAddr, Ipv4Addr},
    ops::RangeInclusive,
    str::FromStr,
};

/// A format's rules for ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Flags, stack files, apps and the console. The protocols are `tcp` and `udp`, and an address may be `localhost`.
    Roost,
    /// Compose files and Dockerfiles. A protocol may also be `sctp`, empty or in upper case. A host port may be 0, or a range from
    /// which to choose.
    Docker,
}

/// The part of a mapping that is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortError<'a> {
    Protocol(&'a str),
    Address(&'a str),
    Host(&'a str),
    Container(&'a str),
    /// The numbers of host ports and of container ports, which differ.
    Lengths(usize, usize),
}

/// The parts of `[[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping<'a> {
    /// The IP address as it was written, without brackets.
    pub address: Option<&'a str>,
    pub host: Option<RangeInclusive<u16>>,
    pub container: RangeInclusive<u16>,
    /// The protocol in lower case.
    pub protocol: &'static str,
}

/// Parses a port from 1 to 65535.
pub fn number(text: &str) -> Option<u16> {
    digits(text).filter(|port| *port > 0)
}

fn digits(text: &str) -> Option<u16> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// Parses one port or a rising range such as `8000-8010`. It may start at 0.
pub fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(digits(first)?..=digits(last)?).filter(|range| !range.is_empty())
}

/// Splits `/tcp` or `/udp` from the end of a text. The default is TCP.
pub fn split_protocol(text: &str) -> crate::Result<(&str, Protocol)> {
    let (ports, name) = Dialect::Roost.split_protocol(text).map_err(|error| error.in_text(text))?;
    Ok((ports, protocol_named(name)))
}

/// Parses one port with an optional protocol, such as `5432` or `53/udp`.
pub fn with_protocol(text: &str) -> crate::Result<(u16, Protocol)> {
    let parsed = split_protocol(text).ok().and_then(|(port, protocol)| Some((number(port)?, protocol)));
    parsed.ok_or_else(|| Error::usage(format!("{text:?} is not a port: use 1 to 65535, as in 5432 or 53/udp")))
}

fn protocol_named(name: &str) -> Protocol {
    if name == Protocol::Udp.as_str() { Protocol::Udp } else { Protocol::Tcp }
}

impl Dialect {
    /// Parses a mapping, in which both ports may be ranges.
    pub fn mapping(self, text: &str) -> Result<Mapping<'_>, PortError<'_>> {
        let (ports, protocol) = self.split_protocol(text)?;
        let (mut parts, is_docker) = (ports.rsplitn(3, ':'), self == Self::Docker);
        let [container, host, address] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        let address = match address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address) {
            "" => None,
            "localhost" if !is_docker => Some("127.0.0.1"),
            bare if bare.parse::<IpAddr>().is_ok() => Some(bare),
            _ => return Err(PortError::Address(address)),
        };
        let container = range(container).filter(|ports| !ports.contains(&0)).ok_or(PortError::Container(container))?;
        let host = match host {
            "" => None,
            _ => Some(range(host).filter(|ports| is_docker || !ports.contains(&0)).ok_or(PortError::Host(host))?),
        };
        match host.as_ref().map(ExactSizeIterator::len).filter(|_| !is_docker || container.len() > 1) {
            Some(count) if count != container.len() => Err(PortError::Lengths(count, container.len())),
            _ => Ok(Mapping { address, host, container, protocol }),
        }
    }

    fn split_protocol(self, text: &str) -> Result<(&str, &'static str), PortError<'_>> {
        let (ports, name) = text.split_once('/').unwrap_or((text, "tcp"));
        let known = match self {
            Self::Roost => ["tcp", "udp"].into_iter().find(|known| *known == name),
            Self::Docker => ["tcp", "udp", "sctp"].into_iter().find(|known| name.is_empty() || known.eq_ignore_ascii_case(name)),
        };
        Ok((ports, known.ok_or(PortError::Protocol(name))?))
    }
}

impl PortError<'_> {
    /// Returns the error for `text` in Roost's own dialect.
    pub fn in_text(self, text: &str) -> Error {
        Error::usage(match self {
            Self::Protocol(name) => format!("{name:?} is not a protocol: use tcp or udp, as in 53/udp"),
            Self::Address(address) => format!("{address:?} in {text:?} is not an address: write it as in 127.0.0.1:8080:80"),
            Self::Lengths(host, container) => format!("{text:?} maps {host} ports to {container}: give as many on both sides"),
            Self::Host(part) | Self::Container(part) => match part.strip_suffix('.') {
                Some(port) => format!("{text:?} is not a port: leave out the full stop, as in {port}"),
                None if part.contains('-') => format!("{text:?} is not a range of ports: use 1 to 65535, the smaller one first"),
                None => format!("{text:?} is not a port: use 1 to 65535, as in 8080:80"),
            },
        })
    }
}

impl FromStr for PortRange {
    type Err = Error;
    fn from_str(text: &str) -> crate::Result<Self> {
        let ports = text.parse::<PublishedPort>()?.container_ports();
        if text.contains(':') {
            return Err(Error::usage(format!("{text:?} is not a port of the container alone: write it as in 80 or 53/udp")));
        }
        Ok(ports)
    }
}

/// Publishes a container's ports on host ports that admission chooses.
impl From<PortRange> for PublishedPort {
    fn from(ports: PortRange) -> Self {
        Self { host: 0, container: ports.first, count: ports.count(), protocol: ports.protocol, address: None }
    }
}

/// Parses a mapping in Roost's dialect. A missing host port becomes 0, so that admission chooses one.
impl FromStr for PublishedPort {
    type Err = Error;
    fn from_str(text: &str) -> crate::Result<Self> {
        let Mapping { address, host, container, protocol } = Dialect::Roost.mapping(text).map_err(|error| error.in_text(text))?;
        let single = |_| Error::usage(format!("{text:?} names a single IPv6 address: use [::] or no address for all of them"));
        let address = address.filter(|address| *address != "::").map(str::parse::<Ipv4Addr>).transpose().map_err(single)?;
        let ports = PortRange { first: *container.start(), last: *container.end(), protocol: protocol_named(protocol) };
        Ok(Self { host: host.map_or(0, |host| *host.start()), address, ..ports.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ipv4_address_keeps_a_port_from_ipv6() {
        let address = |text: &str| text.parse::<PublishedPort>().unwrap().address;
        assert_eq!(["80:80", "[::]:80:80", "0.0.0.0:80:80"].map(address), [None, None, Some(Ipv4Addr::UNSPECIFIED)]);
        let both = ["0.0.0.0:80:80", "[::]:80:80"].map(|text| text.parse::<PublishedPort>().unwrap());
        assert_eq!(crate::spec::normalize_ports(both.to_vec()), both[1..]);
    }

    #[test]
    fn the_dialects_accept_what_their_formats_allow() {
        for (texts, expected) in [
            (&["80", "8080:80/udp", "[::]:80:80", "127.0.0.1::80", "1-65535:1-65535"][..], (true, true)),
            (&["localhost:80:80"], (true, false)),
            (&["80/", "53/UDP", "80/sctp", "0:80", "8000-8010:80", "[::1]:80:80"], (false, true)),
            (&["", "0", "+80", "65536", "9-8", "80-", "1-3:1-2", "web:80:80", "80/tcp/tcp", "80/tcp:80"], (false, false)),
        ] {
            for text in texts {
                assert_eq!((text.parse::<PublishedPort>().is_ok(), Dialect::Docker.mapping(text).is_ok()), expected, "{text}");
            }
        }
    }
}
