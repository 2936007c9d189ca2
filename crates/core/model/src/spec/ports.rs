//! Ranges of ports, and the operations on published ports that must treat a range as a whole.

use super::{Protocol, PublishedPort, limits};
use std::{collections::BTreeSet, fmt, net::Ipv4Addr, ops::RangeInclusive};

/// The first port that Linux gives to sockets which ask for any port (`ip_local_port_range`).
pub const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// Consecutive ports of one protocol. It is printed as users type it: `80`, `53/udp`, `8000-8999`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortRange {
    /// The lowest port.
    pub first: u16,
    /// The highest port, which is `first` for a single port.
    pub last: u16,
    /// TCP or UDP.
    pub protocol: Protocol,
}

impl PortRange {
    /// The `count` ports from `first` on. The range has at least one port, and ends at 65535 at the latest.
    pub const fn new(first: u16, count: u16, protocol: Protocol) -> Self {
        Self { first, last: first.saturating_add(count.saturating_sub(1)), protocol }
    }

    /// The number of ports.
    pub const fn count(self) -> u16 {
        self.last.saturating_sub(self.first).saturating_add(1)
    }

    /// Whether the range has exactly one port.
    pub const fn is_single(self) -> bool {
        self.first == self.last
    }

    /// The port numbers.
    pub const fn numbers(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }

    /// Whether the range includes this port.
    pub fn contains(self, port: u16, protocol: Protocol) -> bool {
        self.protocol == protocol && self.numbers().contains(&port)
    }

    /// The ports that both ranges have.
    pub fn overlap(self, other: Self) -> Option<Self> {
        let (first, last) = (self.first.max(other.first), self.last.min(other.last));
        (self.protocol == other.protocol && first <= last).then_some(Self { first, last, ..self })
    }

    /// Whether the range cannot be published while one of the server's own sockets uses this port.
    ///
    /// Servers always have some ephemeral UDP ports open, and WireGuard's port is among them. These do not block a range of
    /// several ports, because otherwise the usual 49152-65535/udp could never be published.
    pub fn is_blocked_by(self, port: u16, protocol: Protocol) -> bool {
        self.contains(port, protocol) && (self.is_single() || protocol == Protocol::Tcp || port < FIRST_EPHEMERAL_PORT)
    }

    /// The numbers without the protocol: `80`, `8000-8999`.
    pub fn span(self) -> String {
        if self.is_single() { self.first.to_string() } else { format!("{}-{}", self.first, self.last) }
    }

    /// The range as the subject of a sentence: `port 80`, `port range 8000-8999/udp`.
    pub fn describe(self) -> String {
        if self.is_single() { format!("port {self}") } else { format!("port range {self}") }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.span(), if self.protocol == Protocol::Udp { "/udp" } else { "" })
    }
}

impl PublishedPort {
    /// Returns the mapping with the container's ports as its host ports, if it has none.
    #[must_use]
    pub const fn with_default_host_port(self) -> Self {
        if self.host == 0 { Self { host: self.container, ..self } } else { self }
    }

    /// The ports on the server.
    pub const fn host_ports(&self) -> PortRange {
        PortRange::new(self.host, self.count, self.protocol)
    }

    /// The ports in the container.
    pub const fn container_ports(&self) -> PortRange {
        PortRange::new(self.container, self.count, self.protocol)
    }

    /// Splits the published range into one entry for each port.
    pub fn singles(self) -> impl Iterator<Item = Self> {
        (0..self.count).map(move |offset| self.slice(offset, 1))
    }

    /// Returns a single-port entry for this container port, if the published range includes it.
    pub fn for_container_port(self, port: u16, protocol: Protocol) -> Option<Self> {
        self.container_ports().contains(port, protocol).then(|| self.slice(port - self.container, 1))
    }

    /// Returns the entries, at most two, that remain when these server ports are no longer published.
    pub fn without(self, removed: PortRange) -> Vec<Self> {
        let own = self.host_ports();
        let Some(gone) = own.overlap(removed) else { return vec![self] };
        let below = self.slice(0, gone.first - own.first);
        let above = self.slice((gone.last - own.first).saturating_add(1), own.last - gone.last);
        [below, above].into_iter().filter(|part| part.count > 0).collect()
    }

    /// Returns `count` ports of the range, starting at `offset`. A host port of 0, which is still to be chosen, stays 0.
    const fn slice(self, offset: u16, count: u16) -> Self {
        let host = if self.host == 0 { 0 } else { self.host.saturating_add(offset) };
        Self { host, container: self.container.saturating_add(offset), count, ..self }
    }
}

/// Converts a container's published ports to their stored form: one entry per port if that stays within
/// [`limits::PORTS_PER_POD`], and otherwise ranges.
///
/// Single ports are preferred, because clients that do not know the `count` field read them correctly. Docker's pair of
/// `0.0.0.0` and `[::]` for one port becomes one entry.
pub fn normalize_ports(mut ports: Vec<PublishedPort>) -> Vec<PublishedPort> {
    let on_all: BTreeSet<PublishedPort> = ports.iter().filter(|port| port.address.is_none()).copied().collect();
    ports.retain(|port| {
        port.address != Some(Ipv4Addr::UNSPECIFIED) || !on_all.contains(&PublishedPort { address: None, ..*port })
    });
    if ports.iter().map(|port| usize::from(port.count)).sum::<usize>() <= limits::PORTS_PER_POD {
        return ports.into_iter().flat_map(PublishedPort::singles).collect();
    }
    let mut merged: Vec<PublishedPort> = Vec::new();
    for port in ports {
        let precedes = |earlier: &&mut PublishedPort| {
            let has_room = earlier.host.max(earlier.container).checked_add(earlier.count).is_some();
            has_room && earlier.slice(earlier.count, port.count) == port
        };
        match merged.iter_mut().rev().take(limits::PORTS_PER_POD).find(precedes) {
            Some(earlier) => earlier.count = earlier.count.saturating_add(port.count),
            None => merged.push(port),
        }
    }
    merged
}

/// Returns one error message for each problem with a pod's published ports.
pub fn validate_ports(ports: &[PublishedPort]) -> Vec<String> {
    if ports.len() > limits::PORTS_PER_POD {
        let (most, given) = (limits::PORTS_PER_POD, ports.len());
        return vec![format!(
            "a container publishes at most {most} ports or ranges, not {given}: join them into ranges such as 8000-8999:8000-8999"
        )];
    }
    let mut out = Vec::new();
    for (index, port) in ports.iter().enumerate() {
        let start = port.host.max(port.container);
        if port.count == 0 {
            out.push(format!("the port range at {} is empty: its count must be at least 1", port.host));
        } else if start.checked_add(port.count - 1).is_none() {
            out.push(format!("a range of {} ports from {start} on ends above 65535", port.count));
        } else if port.host == 0 && port.container != 0 && port.count > 1 {
            out.push(format!(
                "no free range of {} ports was found for {}: name the server's ports",
                port.count,
                port.container_ports()
            ));
        } else if port.host == 0 || port.container == 0 {
            out.push("port 0 cannot be published: use 1 to 65535".to_owned());
        } else if let Some(twice) = ports[..index].iter().find_map(|other| other.host_ports().overlap(port.host_ports())) {
            out.push(format!("{} is published twice", twice.describe()));
        }
    }
    out
}

/// The default of a `count` field.
pub(crate) const fn one_port() -> u16 {
    1
}

/// Keeps the default `count` out of JSON.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) const fn is_one_port(count: &u16) -> bool {
    *count == 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const fn udp(host: u16, container: u16, count: u16) -> PublishedPort {
        PublishedPort { host, container, count, protocol: Protocol::Udp, address: None }
    }

    #[test]
    fn a_single_port_has_no_count_in_json() {
        let text = r#"{"host":53,"container":5353,"protocol":"udp"}"#;
        assert_eq!(serde_json::to_string(&udp(53, 5353, 1)).unwrap(), text);
        assert_eq!(crate::json::from_str::<PublishedPort>(text).unwrap(), udp(53, 5353, 1));
        assert_eq!(crate::json::to_value(udp(49152, 49152, 16384)).unwrap()["count"], 16384);
    }

    #[test]
    fn few_ports_are_stored_one_by_one_and_many_as_ranges() {
        assert_eq!(
            normalize_ports(vec![udp(80, 90, 2), udp(0, 7, 2)]),
            [udp(80, 90, 1), udp(81, 91, 1), udp(0, 7, 1), udp(0, 8, 1)]
        );
        assert_eq!(normalize_ports(vec![udp(100, 100, 64)]).len(), 64);
        assert_eq!(normalize_ports(vec![udp(100, 100, 65)]), [udp(100, 100, 65)]);
        assert_eq!(normalize_ports(udp(0, 10000, 10001).singles().collect()), [udp(0, 10000, 10001)]);
        let apart = vec![udp(100, 100, 50), udp(150, 151, 50), udp(65535, 65535, 1), udp(65535, 65535, 1)];
        assert_eq!(normalize_ports(apart.clone()), apart);
    }

    #[test]
    fn wrong_ranges_are_refused_with_their_cause() {
        let tcp = PublishedPort { protocol: Protocol::Tcp, ..udp(1, 1, 65535) };
        assert_eq!(validate_ports(&[tcp, udp(49152, 49152, 16384), udp(49151, 1, 1)]), [""; 0]);
        for (ports, says) in [
            (vec![udp(8000, 8000, 1000), udp(8999, 1, 1)], "port 8999/udp is published twice"),
            (vec![udp(8500, 1, 1000), udp(8000, 8000, 1000)], "port range 8500-8999/udp is published twice"),
            (vec![udp(49152, 1, 16385)], "ends above 65535"),
            (vec![udp(1, 65535, 2)], "ends above 65535"),
            (vec![udp(80, 80, 0)], "is empty"),
            (vec![udp(80, 0, 9)], "port 0 cannot be published"),
            (vec![udp(0, 1, 40000)], "no free range of 40000 ports"),
            ((1..=65).map(|n| udp(n * 2, n, 1)).collect(), "at most 64 ports or ranges, not 65"),
        ] {
            let said = validate_ports(&ports);
            assert!(said.len() == 1 && said[0].contains(says), "{said:?}");
        }
    }

    #[test]
    fn only_ephemeral_udp_ports_are_left_out_of_a_range() {
        let all = |protocol| PortRange::new(1, 65535, protocol);
        assert!(!all(Protocol::Udp).is_blocked_by(crate::network::wireguard::PORT, Protocol::Udp));
        assert!(all(Protocol::Udp).is_blocked_by(4789, Protocol::Udp));
        assert!(all(Protocol::Tcp).is_blocked_by(51820, Protocol::Tcp));
        assert!(!all(Protocol::Tcp).is_blocked_by(4789, Protocol::Udp));
        assert!(PortRange::new(51820, 1, Protocol::Udp).is_blocked_by(51820, Protocol::Udp));
    }

    proptest! {
        #[test]
        fn removing_ports_never_moves_the_others(count in 1u16..30, first in 65490u16..=65535, gone in 1u16..30) {
            let (range, removed) = (udp(65535 - count + 1, 100, count), PortRange::new(first, gone, Protocol::Udp));
            let left: Vec<_> = range.without(removed).into_iter().flat_map(PublishedPort::singles).collect();
            let wanted: Vec<_> = range.singles().filter(|port| !removed.contains(port.host, Protocol::Udp)).collect();
            prop_assert_eq!(left, wanted);
        }
    }
}
