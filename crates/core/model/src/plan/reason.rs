//! The reason why an instance is on its server, and its wording.

use crate::Name;
use serde::{Deserialize, Serialize};
use std::{fmt, net::Ipv4Addr};

/// Why an instance was placed, and why on its server. It is displayed as a clause, such as `s2 lost; fullest with room`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredReason")]
pub struct PlacementReason {
    pub choice: ServerChoice,
    /// Why the slot's previous instance was replaced. It is absent for new slots and upgrades.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<ReplacementCause>,
}

/// The rule that chose an instance's server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerChoice {
    /// The spec names the server.
    Requested,
    /// The spec asks for this address, which is in the server's subnet.
    Address(Ipv4Addr),
    /// The job runs on every server.
    Global,
    /// A rebalance chose the server.
    Balance,
    /// The job's placement group is on the server.
    Group,
    /// The server had the largest free share, in percent.
    FreeShare(u64),
    /// The server had the fewest instances of the job, namely this many.
    Fewest(u32),
    /// Bin packing found no room on the servers in use.
    LargestEmpty,
    /// Bin packing chose the fullest server with room.
    Fullest,
    /// The container was moved or copied from this server.
    Transferred(Name),
    /// The container followed its volumes from this server.
    WithVolumes(Name),
    /// A sentence from an older format that matches no rule.
    Other(Box<str>),
}

/// Why an instance replaces an earlier one in its slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplacementCause {
    Failed,
    Unhealthy,
    /// The earlier instance was on this server, which is lost.
    Lost(Name),
    /// The earlier instance had to leave this server.
    Moved(Name),
    Rebalanced,
}

impl From<ServerChoice> for PlacementReason {
    fn from(choice: ServerChoice) -> Self {
        Self { choice, cause: None }
    }
}

impl fmt::Display for PlacementReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Some(cause) => write!(f, "{cause}; {}", self.choice),
            None => self.choice.fmt(f),
        }
    }
}

impl fmt::Display for ServerChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested => f.write_str("the server asked for"),
            Self::Address(address) => write!(f, "address {address} is its"),
            Self::Global => f.write_str("the job runs on every server"),
            Self::Balance => f.write_str("the server had fewer of the job"),
            Self::Group => f.write_str("its group is there"),
            Self::FreeShare(percent) => write!(f, "largest free share, {percent} %"),
            Self::Fewest(count) => write!(f, "fewest of the job, {count}"),
            Self::LargestEmpty => f.write_str("none in use has room, the largest empty one"),
            Self::Fullest => f.write_str("fullest with room"),
            Self::Transferred(server) => write!(f, "transferred from {server}"),
            Self::WithVolumes(server) => write!(f, "moved from {server} with its volumes"),
            Self::Other(sentence) => f.write_str(sentence),
        }
    }
}

impl fmt::Display for ReplacementCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed => f.write_str("the one before failed"),
            Self::Unhealthy => f.write_str("the one before is unhealthy"),
            Self::Lost(server) => write!(f, "{server} lost"),
            Self::Moved(server) => write!(f, "moved from {server}"),
            Self::Rebalanced => f.write_str("moved by a rebalance"),
        }
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum StoredReason {
    Value {
        choice: ServerChoice,
        cause: Option<ReplacementCause>,
    },
    /// The reason as text, which is how store formats 1 and 2 kept it.
    Sentence(String),
}

impl From<StoredReason> for PlacementReason {
    fn from(stored: StoredReason) -> Self {
        match stored {
            StoredReason::Value { choice, cause } => Self { choice, cause },
            StoredReason::Sentence(text) => parse_sentence(&text).unwrap_or_else(|| ServerChoice::Other(text.into()).into()),
        }
    }
}

fn parse_sentence(text: &str) -> Option<PlacementReason> {
    match text.split_once("; ") {
        Some((cause, choice)) => Some(PlacementReason { choice: parse_choice(choice)?, cause: Some(parse_cause(cause)?) }),
        None => parse_choice(text).map(Into::into),
    }
}

fn parse_choice(text: &str) -> Option<ServerChoice> {
    use ServerChoice::*;
    let mut plain = [Requested, Global, Balance, Group, LargestEmpty, Fullest].into_iter();
    parse_between(text, "largest free share, ", " %")
        .map(FreeShare)
        .or_else(|| parse_between(text, "fewest of the job, ", "").map(Fewest))
        .or_else(|| parse_between(text, "address ", " is its").map(Address))
        .or_else(|| parse_between(text, "transferred from ", "").map(Transferred))
        .or_else(|| parse_between(text, "moved from ", " with its volumes").map(WithVolumes))
        .or_else(|| plain.find(|choice| choice.to_string() == text))
}

fn parse_cause(text: &str) -> Option<ReplacementCause> {
    use ReplacementCause::*;
    parse_between(text, "", " lost")
        .map(Lost)
        .or_else(|| parse_between(text, "moved from ", "").map(Moved))
        .or_else(|| [Failed, Unhealthy, Rebalanced].into_iter().find(|cause| cause.to_string() == text))
}

fn parse_between<T: std::str::FromStr>(text: &str, prefix: &str, suffix: &str) -> Option<T> {
    text.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok()
}
