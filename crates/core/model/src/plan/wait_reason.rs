//! The reasons why a slot has no instance, and their wording.

use super::retry_delay;
use crate::{
    Bytes, Cpu, Name,
    spec::{PortRange, Protocol},
};
use serde::{Deserialize, Serialize};
use std::{fmt, net::Ipv4Addr, ops::Deref};

/// All reasons of one slot. The list is serialised as sentences, which the API returns. A [`super::PlanPiece`] stores the values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "Vec<String>")]
pub struct WaitReasons(pub Vec<WaitReason>);

/// One reason why a slot waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitReason {
    /// The cluster has no servers.
    NoServers,
    /// This many servers cannot take the instance. Only the `first` reason of a list has the word "servers".
    Excluded { servers: usize, first: bool, why: Exclusion },
    /// The slot starts after this container or job.
    Dependency(Name, DependencyState),
    /// This deleted job still uses the slot's data.
    Predecessor(Name),
    /// The slot has failed this many times in a row.
    BackOff(u32),
    /// The slot of an exclusive job has an instance on this lost server.
    MayStillRun(Name),
    /// The slot has the same reasons as many before it.
    AsAbove,
    /// A sentence, such as one from the API or from an older store.
    #[serde(untagged)]
    Text(String),
}

/// Why a start-up dependency keeps a slot waiting.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DependencyState {
    Missing,
    NotStarted,
    NotHealthy,
    NotCompleted,
    Upgrading,
    /// The dependency will not meet its condition by itself. The clause says why, and may quote a failure.
    Stuck(String),
}

/// Why some servers cannot take an instance.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exclusion {
    Lost,
    AgentAway,
    NoReport,
    /// Release 0.2.0 cannot decode this, so a plan stores its sentence instead.
    DiskFailing,
    Draining,
    Cordoned,
    OldAgent,
    /// Stored as a sentence, like [`Self::DiskFailing`].
    NoMemoryController,
    /// Stored as a sentence, like [`Self::DiskFailing`].
    ReservedForBuilds,
    NotListed,
    NoIsolation,
    Platform {
        image: String,
        needed: String,
        found: String,
    },
    Volumes {
        names: Vec<String>,
        on: Vec<Name>,
    },
    Label {
        key: String,
        value: String,
    },
    Group {
        name: String,
        on: Name,
    },
    Avoided {
        other: Name,
        by: Name,
    },
    PerServer(u32),
    NotSelected,
    Taint(crate::spec::Taint),
    Affinity {
        topology: String,
    },
    AntiAffinity {
        topology: String,
    },
    Skew {
        topology: String,
    },
    Ports {
        first: u16,
        last: u16,
        protocol: Protocol,
        owners: Vec<String>,
    },
    AddressOutside(Ipv4Addr),
    AddressTaken(Ipv4Addr),
    NoAddress,
    Memory(Shortage<Bytes>),
    Cpu(Shortage<Cpu>),
    /// A sentence about missing GPUs.
    Gpus(String),
}

/// The largest free amount of a resource, the server that has it, and the amount that an instance asks for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Shortage<T> {
    pub free: T,
    pub on: Name,
    pub asked: T,
    /// Whether the instance is a standalone container.
    pub standalone: bool,
}

impl WaitReasons {
    /// Returns one sentence for each reason.
    pub fn lines(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    /// Returns the sentences as one text.
    pub fn join(&self, separator: &str) -> String {
        self.lines().join(separator)
    }
}

impl Deref for WaitReasons {
    type Target = [WaitReason];

    fn deref(&self) -> &[WaitReason] {
        &self.0
    }
}

impl From<WaitReason> for WaitReasons {
    fn from(reason: WaitReason) -> Self {
        Self(vec![reason])
    }
}

impl From<Vec<String>> for WaitReasons {
    fn from(lines: Vec<String>) -> Self {
        Self(lines.into_iter().map(WaitReason::Text).collect())
    }
}

impl Serialize for WaitReasons {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.lines().serialize(serializer)
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoServers => f.write_str("the cluster has no servers"),
            Self::Excluded { servers: 1, first: true, why } => write!(f, "1 server: {why}"),
            Self::Excluded { servers, first: true, why } => write!(f, "{servers} servers: {why}"),
            Self::Excluded { servers, first: false, why } => write!(f, "{servers}: {why}"),
            Self::Dependency(name, state) => write!(f, "it comes after {name}, {state}"),
            Self::Predecessor(name) => write!(f, "the deleted job {name} is still stopping, and uses the same data"),
            Self::BackOff(count) => {
                let times = if *count == 1 { "once".to_owned() } else { format!("{count} times in a row") };
                write!(f, "failed {times}: tried again after a pause of {}", retry_delay(*count))
            }
            Self::MayStillRun(server) => write!(f, "{server} is lost, and the previous instance may still run there"),
            Self::AsAbove => f.write_str("waits for the same reason as the instances before it"),
            Self::Text(sentence) => f.write_str(sentence),
        }
    }
}

impl fmt::Display for DependencyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("which is not there"),
            Self::NotStarted => f.write_str("which has not started yet"),
            Self::NotHealthy => f.write_str("which is not healthy yet"),
            Self::NotCompleted => f.write_str("which has not done its work yet"),
            Self::Upgrading => f.write_str("whose upgrade has not succeeded yet"),
            Self::Stuck(why) => write!(f, "which {why}"),
        }
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => f.write_str("lost"),
            Self::AgentAway => f.write_str("agent away"),
            Self::NoReport => f.write_str("no report yet"),
            Self::DiskFailing => f.write_str("disk cannot be written"),
            Self::Draining => f.write_str("draining"),
            Self::Cordoned => f.write_str("cordoned"),
            Self::OldAgent => f.write_str("older release, which would ignore some of the pod's settings"),
            Self::NoMemoryController => f.write_str("cannot limit memory, because that cgroup controller is off"),
            Self::ReservedForBuilds => f.write_str("reserved for builds"),
            Self::NoIsolation => {
                f.write_str("cannot isolate projects or enforce policies (older release, or no nftables for bridges)")
            }
            Self::NotListed => f.write_str("not among the servers asked for"),
            Self::Platform { image, needed, found } => write!(f, "image {image} is for {needed}, not for {found}"),
            Self::Volumes { names, on } => {
                let (noun, verb) = if names.len() == 1 { ("volume", "is") } else { ("volumes", "are") };
                let servers: Vec<&str> = if on.is_empty() { vec!["no server"] } else { on.iter().map(Name::as_str).collect() };
                write!(f, "{noun} {} {verb} on {}", names.join(", "), servers.join(", "))
            }
            Self::Label { key, value } => write!(f, "without label {key}={value}"),
            Self::Group { name, on } => write!(f, "group {name} is on {on}"),
            Self::Avoided { other, by } => write!(f, "{other} is there, which {by} must avoid"),
            Self::Taint(taint) => write!(f, "tainted with {taint}, which the pod does not tolerate"),
            Self::NotSelected => f.write_str("not matched by the job's server selectors"),
            Self::Affinity { topology } => write!(f, "no instance that it must run with has the same {topology}"),
            Self::AntiAffinity { topology } => write!(f, "an instance that it must be apart from has the same {topology}"),
            Self::Skew { topology } => write!(f, "without label {topology}, or the spread over it would be too uneven"),
            Self::PerServer(most) => write!(f, "at most {most} per server"),
            Self::Ports { first, last, protocol, owners } => {
                let ports = PortRange { first: *first, last: *last, protocol: *protocol };
                write!(f, "{} taken by {}", ports.describe(), owners.join(", "))
            }
            Self::AddressOutside(address) => write!(f, "address {address} is not one of its subnet's"),
            Self::AddressTaken(address) => write!(f, "address {address} is taken"),
            Self::NoAddress => f.write_str("no address free"),
            Self::Memory(shortage) => write!(f, "not enough memory ({shortage})"),
            Self::Cpu(shortage) => write!(f, "not enough cpu ({shortage})"),
            Self::Gpus(sentence) => f.write_str(sentence),
        }
    }
}

impl<T: fmt::Display> fmt::Display for Shortage<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = if self.standalone { "it" } else { "each instance" };
        write!(f, "largest free: {} on {}; {subject} asks for {}", self.free, self.on, self.asked)
    }
}
