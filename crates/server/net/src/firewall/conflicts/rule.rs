//! Reads one rule of nft's listing, and tells what it can do to a packet. This module does no I/O.
//!
//! Only matches on interfaces, addresses, protocols, ports and the state of a connection are understood. Any other may or may not apply.

use super::packets::{Hook, Packet};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict<'a> {
    Accept,
    Drop,
    #[default]
    Continue,
    Return,
    Jump(&'a str),
    Goto(&'a str),
}

impl<'a> Verdict<'a> {
    fn parse(words: &[&'a str]) -> Option<Self> {
        Some(match words {
            // A program decides about a queued packet, and a named map or an inline chain is not read. Each may accept it.
            ["accept" | "queue" | "vmap", ..] | ["jump" | "goto", "{"] => Self::Accept,
            ["drop" | "reject", ..] | ["xt", "target", "REJECT" | "\"REJECT\"", ..] => Self::Drop,
            ["continue", ..] => Self::Continue,
            ["return", ..] => Self::Return,
            ["jump", chain, ..] => Self::Jump(chain),
            ["goto", chain, ..] => Self::Goto(chain),
            _ => return None,
        })
    }
}

/// The property of a packet that a match reads.
#[derive(Clone, Copy)]
enum Field<'a> {
    Input,
    Output,
    Source,
    Destination,
    Protocol,
    /// The destination port, of `tcp`, `udp` or, with `th`, any protocol.
    Port(&'a str),
    Family,
    State,
    Status,
    AddressType,
}

impl<'a> Field<'a> {
    /// Returns the field that the words start with, and the remaining words.
    fn parse<'w>(words: &'w [&'a str]) -> Option<(Self, &'w [&'a str])> {
        Some(match words {
            ["iifname" | "iif", rest @ ..] => (Self::Input, rest),
            ["oifname" | "oif", rest @ ..] => (Self::Output, rest),
            ["ip", "saddr", rest @ ..] => (Self::Source, rest),
            ["ip", "daddr", rest @ ..] => (Self::Destination, rest),
            ["ip", "protocol", rest @ ..] | ["meta", "l4proto", rest @ ..] => (Self::Protocol, rest),
            [protocol, "dport", rest @ ..] => (Self::Port(protocol), rest),
            ["meta", "nfproto", rest @ ..] => (Self::Family, rest),
            ["ct", "state", rest @ ..] => (Self::State, rest),
            ["ct", "status", rest @ ..] => (Self::Status, rest),
            ["fib", "daddr", "type", rest @ ..] => (Self::AddressType, rest),
            _ => return None,
        })
    }

    /// Whether the packet's field has a value or one of a list of values, or `None` if that is unknown.
    fn has(self, values: &str, packet: &Packet) -> Option<bool> {
        let mut answer = Some(false);
        for value in elements(values) {
            match self.equals(value, packet) {
                Some(true) => return Some(true),
                Some(false) => {}
                None => answer = None,
            }
        }
        answer
    }

    fn equals(self, value: &str, packet: &Packet) -> Option<bool> {
        if value.starts_with('@') {
            return None;
        }
        match self {
            Self::Input => is_link(value, packet.input.as_deref()),
            Self::Output => is_link(value, packet.output.as_deref()),
            Self::Source => is_address(value, packet.source?),
            Self::Destination => is_address(value, packet.destination?),
            Self::Protocol => Some(value == packet.protocol),
            Self::Port(protocol) if protocol != "th" && protocol != packet.protocol => Some(false),
            Self::Port(_) => is_in_range(value, packet.port?),
            Self::Family => Some(value == "ipv4"),
            Self::State => Some(value == "new"),
            Self::Status => Some(false),
            Self::AddressType => Some(value == if packet.hook == Hook::Input { "local" } else { "unicast" }),
        }
    }
}

fn is_link(value: &str, name: Option<&str>) -> Option<bool> {
    let pattern = value.trim_matches('"');
    let Some(name) = name else { return (pattern == "lo").then_some(false) };
    Some(pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix)))
}

fn is_address(value: &str, address: Ipv4Addr) -> Option<bool> {
    value.parse::<Ipv4Net>().map_or_else(|_| is_in_range(value, address), |subnet| Some(subnet.contains(&address)))
}

/// Compares with one value or a range such as `8000-8100`.
fn is_in_range<T: std::str::FromStr + PartialOrd>(value: &str, actual: T) -> Option<bool> {
    let (low, high) = value.split_once('-').unwrap_or((value, value));
    Some((low.parse::<T>().ok()?..=high.parse().ok()?).contains(&actual))
}

fn elements(values: &str) -> impl Iterator<Item = &str> {
    values.trim_matches(['{', '}']).split(',').map(str::trim)
}

enum Condition<'a> {
    Compare {
        field: Field<'a>,
        values: &'a str,
        is_negated: bool,
    },
    /// A header of `tcp`, `udp`, `icmp` or the like is read, which only packets of that protocol have.
    Header(&'a str),
    Unknown,
}

impl Condition<'_> {
    fn holds(&self, packet: &Packet) -> Option<bool> {
        match self {
            Self::Compare { field, values, is_negated } => field.has(values, packet).map(|has| has != *is_negated),
            Self::Header(protocol) => Some(*protocol == packet.protocol),
            Self::Unknown => None,
        }
    }
}

#[derive(Default)]
pub struct Rule<'a> {
    conditions: Vec<Condition<'a>>,
    verdict: Verdict<'a>,
    /// A map from a field's values to verdicts, which the rule has in place of one verdict.
    map: Option<(Field<'a>, &'a str)>,
}

impl<'a> Rule<'a> {
    pub fn parse(line: &'a str) -> Self {
        let (all, mut rule) = (split(line), Self::default());
        let mut words = all.as_slice();
        while let [first, after @ ..] = words {
            if let Some(verdict) = Verdict::parse(words) {
                return Self { verdict, ..rule };
            }
            if matches!(*first, "tcp" | "udp" | "sctp" | "icmp" | "icmpv6" | "igmp" | "esp" | "ah" | "ip6")
                && after.first().is_some_and(|field| Verdict::parse(&[field]).is_none())
            {
                rule.conditions.push(Condition::Header(first));
            }
            words = match (Field::parse(words), words) {
                (Some((field, ["vmap", map, ..])), _) if map.starts_with('{') => return Self { map: Some((field, map)), ..rule },
                (Some((field, ["!=", values, rest @ ..])), _) => {
                    rule.add(Condition::Compare { field, values, is_negated: true }, rest)
                }
                (Some((field, [values, rest @ ..])), _) if !is_operator(values) && rest.first() != Some(&"/") => {
                    rule.add(Condition::Compare { field, values, is_negated: false }, rest)
                }
                // In a concatenation, the words after the dot do not start a match of their own.
                (_, ["." | "original" | "reply", rest @ ..]) => {
                    rule.add(Condition::Unknown, Field::parse(rest).map_or(rest, |(_, rest)| rest))
                }
                (
                    _,
                    ["counter", "name", _, rest @ ..]
                    | ["prefix" | "level" | "comment", _, rest @ ..]
                    | ["counter" | "log", rest @ ..],
                ) => rest,
                _ => rule.add(Condition::Unknown, after),
            };
        }
        rule
    }

    fn add<'w>(&mut self, condition: Condition<'a>, rest: &'w [&'a str]) -> &'w [&'a str] {
        self.conditions.push(condition);
        rest
    }

    /// Returns every verdict that the packet may get from this rule.
    pub fn verdicts(&self, packet: &Packet) -> Vec<Verdict<'a>> {
        let mut possible = Vec::new();
        for condition in &self.conditions {
            match condition.holds(packet) {
                Some(false) => return vec![Verdict::Continue],
                None if possible.is_empty() => possible.push(Verdict::Continue),
                _ => {}
            }
        }
        if let Some((field, map)) = self.map {
            for (value, verdict) in elements(map).filter_map(|entry| entry.split_once(" : ")) {
                let is_match = field.equals(value, packet);
                possible.extend(Verdict::parse(&split(verdict)).filter(|_| is_match != Some(false)));
                if is_match == Some(true) {
                    return possible;
                }
            }
        }
        possible.push(self.verdict);
        possible
    }
}

fn is_operator(word: &str) -> bool {
    matches!(word, "." | "vmap" | "map" | "set" | "&" | "|" | "!" | "==" | "<" | ">" | "<=" | ">=")
}

/// Splits a line at spaces, but keeps quoted text and sets in braces whole.
fn split(line: &str) -> Vec<&str> {
    let (mut is_quoted, mut depth) = (false, 0_usize);
    let is_separator = |character: char| {
        match character {
            '"' => is_quoted = !is_quoted,
            '{' if !is_quoted => depth += 1,
            '}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        character == ' ' && !is_quoted && depth == 0
    };
    line.split(is_separator).filter(|word| !word.is_empty()).collect()
}
