//! What a container may use, and what is reserved for it.

use crate::{
    error::{Error, Result},
    primitives::quantity::{Bytes, Cpu},
    spec::{DiskIoLimits, is_default},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// What a container may use, and what its server keeps free for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    /// Hard memory limit.
    #[serde(default)]
    pub memory: Option<Bytes>,
    /// Processor quota.
    #[serde(default)]
    pub cpu: Option<Cpu>,
    /// Largest number of processes and threads. Default [`DEFAULT_PIDS`].
    #[serde(default)]
    pub pids: Option<u32>,
    /// Largest size on disk of the files it writes or changes, volumes excepted, and of its logs. One that has more is stopped. Default:
    /// what is free, until the server's disk is nearly full; then whoever filled it is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<Bytes>,
    /// Memory that is kept free for it when it is placed, and left to it longest when memory is short. Default: its limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_reservation: Option<Bytes>,
    /// Processor time that is kept free for it when it is placed. Default: its quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_reservation: Option<Cpu>,
    /// Memory and swap space together. Default: its memory limit, so that it never swaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swap: Option<Swap>,
    /// Its weight when processor time is short: 2 to 262144. Default: 1024.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_shares: Option<u32>,
    /// Cores it may run on, by their numbers: `0-2,5`. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpuset: Option<String>,
    /// Memory nodes of the server that its memory is taken from, by their numbers: `0-1`. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_nodes: Option<String>,
    /// How readily it is swapped out: 0, not at all, to 100. Default: as the server does it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swappiness: Option<u8>,
    /// When it needs more memory than it may use, it waits until there is some, instead of being ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits_for_memory: bool,
    /// Its share of the server's disks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disks: DiskIoLimits,
}

impl Limits {
    /// These limits, and the earlier ones where these say nothing.
    #[must_use]
    pub fn or(self, earlier: Self) -> Self {
        Self {
            memory: self.memory.or(earlier.memory),
            cpu: self.cpu.or(earlier.cpu),
            pids: self.pids.or(earlier.pids),
            disk: self.disk.or(earlier.disk),
            memory_reservation: self.memory_reservation.or(earlier.memory_reservation),
            cpu_reservation: self.cpu_reservation.or(earlier.cpu_reservation),
            swap: self.swap.or(earlier.swap),
            cpu_shares: self.cpu_shares.or(earlier.cpu_shares),
            cpuset: self.cpuset.or(earlier.cpuset),
            memory_nodes: self.memory_nodes.or(earlier.memory_nodes),
            swappiness: self.swappiness.or(earlier.swappiness),
            waits_for_memory: self.waits_for_memory || earlier.waits_for_memory,
            disks: if self.disks == Self::default().disks { earlier.disks } else { self.disks },
        }
    }

    /// Memory that is kept free for it.
    pub fn reserved_memory(&self) -> Bytes {
        self.memory_reservation.or(self.memory).unwrap_or_default()
    }
    /// Processor time that is kept free for it.
    pub fn reserved_cpu(&self) -> Cpu {
        self.cpu_reservation.or(self.cpu).unwrap_or_default()
    }
    /// Which of them contradict each other, a sentence each.
    pub fn validate(&self) -> Vec<String> {
        let above =
            |reserved: Option<u64>, limit: Option<u64>| reserved.zip(limit).is_some_and(|(reserved, limit)| reserved > limit);
        let bytes = |bytes: Option<Bytes>| bytes.map(|bytes| bytes.0);
        let cores = |cpu: Option<Cpu>| cpu.map(|cpu| u64::from(cpu.0));
        let total = match self.swap {
            Some(Swap::Total(total)) => Some(total.0),
            _ => None,
        };
        let all = [
            (above(bytes(self.memory_reservation), bytes(self.memory)), "more memory is reserved than it may use"),
            (above(cores(self.cpu_reservation), cores(self.cpu)), "more processor time is reserved than it may use"),
            (total.is_some() && self.memory.is_none(), "memory and swap together can only be limited beside a memory limit"),
            (above(bytes(self.memory), total), "memory and swap together cannot be less than its memory limit"),
            (self.cpu_shares.is_some_and(|shares| !(2..=262_144).contains(&shares)), "cpu shares are 2 to 262144"),
            (self.cpuset.as_deref().is_some_and(|set| !is_cpuset_list(set)), "cores are written as in 0-2,5"),
            (self.memory_nodes.as_deref().is_some_and(|set| !is_cpuset_list(set)), "memory nodes are written as in 0-1"),
            (self.swappiness.is_some_and(|swappiness| swappiness > 100), "swappiness is 0 to 100"),
        ];
        let own = all.into_iter().filter(|(wrong, _)| *wrong).map(|(_, why)| why.to_owned());
        own.chain(self.disks.validate()).collect()
    }
}

/// Numbers and ranges with commas between, as the kernel reads them.
fn is_cpuset_list(text: &str) -> bool {
    let number = |text: &str| (1..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split(',').all(|part| part.split_once('-').map_or_else(|| number(part), |(from, to)| number(from) && number(to)))
}

/// Most memory and swap space together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Swap {
    /// This much, memory included.
    Total(Bytes),
    /// As much swap space as the server has.
    Unlimited,
}

impl FromStr for Swap {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if text == "-1" { Ok(Self::Unlimited) } else { text.parse().map(Self::Total) }
    }
}

/// Processes and threads a container may have when nothing is said: stops a fork bomb, lets a database live.
pub const DEFAULT_PIDS: u32 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_defaults_to_the_limit_and_cannot_exceed_it() {
        let limits = Limits { memory: Some(Bytes(64 << 20)), cpu: Some(Cpu(500)), ..Limits::default() };
        assert_eq!((limits.reserved_memory(), limits.reserved_cpu()), (Bytes(64 << 20), Cpu(500)));
        let less = Limits { memory_reservation: Some(Bytes(8 << 20)), cpu_reservation: Some(Cpu(10)), ..limits.clone() };
        assert_eq!((less.reserved_memory(), less.reserved_cpu()), (Bytes(8 << 20), Cpu(10)));
        assert!(less.validate().is_empty());
        let more = Limits { memory_reservation: Some(Bytes(65 << 20)), cpu_reservation: Some(Cpu(501)), ..limits };
        assert_eq!(more.validate().len(), 2);
    }

    #[test]
    fn invalid_limits_are_rejected() {
        let wrong = |limits: Limits| limits.validate().len();
        let memory = Some(Bytes(64 << 20));
        assert_eq!(wrong(Limits { swap: Some(Swap::Total(Bytes(64 << 20))), ..Limits::default() }), 1);
        assert_eq!(wrong(Limits { memory, swap: Some(Swap::Total(Bytes(1 << 20))), ..Limits::default() }), 1);
        assert_eq!(wrong(Limits { memory, swap: Some(Swap::Unlimited), ..Limits::default() }), 0);
        assert_eq!(wrong(Limits { swappiness: Some(101), ..Limits::default() }), 1);
        assert_eq!(wrong(Limits { disks: DiskIoLimits { weight: Some(1), ..DiskIoLimits::default() }, ..Limits::default() }), 1);
        for (set, right) in [("0", true), ("0-2,5", true), ("", false), ("a", false), ("1-", false), ("0,,1", false)] {
            assert_eq!(wrong(Limits { cpuset: Some(set.to_owned()), ..Limits::default() }), usize::from(!right), "{set}");
            assert_eq!(wrong(Limits { memory_nodes: Some(set.to_owned()), ..Limits::default() }), usize::from(!right), "{set}");
        }
    }
}
