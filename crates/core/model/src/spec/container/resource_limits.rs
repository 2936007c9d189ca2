//! Resource limits and reservations of a container.

use crate::{
    error::{Error, Result},
    primitives::quantity::{Bytes, Cpu},
    spec::{DiskIoLimits, is_default},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// A container's resource limits and reservations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    /// Hard memory limit.
    #[serde(default)]
    pub memory: Option<Bytes>,
    /// The CPU quota.
    #[serde(default)]
    pub cpu: Option<Cpu>,
    /// The maximum number of processes and threads. Default: [`DEFAULT_PIDS`].
    #[serde(default)]
    pub pids: Option<u32>,
    /// The maximum disk space for the container's writable layer and logs, excluding volumes. A container that exceeds it is
    /// stopped. Default: no limit, but if the server's disk is nearly full, the container that filled it is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<Bytes>,
    /// The memory that is reserved at placement. Under memory pressure it is reclaimed last. Default: the memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_reservation: Option<Bytes>,
    /// The CPU that is reserved at placement. Default: the CPU quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_reservation: Option<Cpu>,
    /// The limit on memory and swap together. Default: the memory limit, so that the container never swaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swap: Option<Swap>,
    /// The container's CPU weight under contention: 2 to 262144. Default: 1024.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_shares: Option<u32>,
    /// The cores that the container may run on, such as `0-2,5`. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpuset: Option<String>,
    /// The NUMA nodes that the container's memory is allocated from, such as `0-1`. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_nodes: Option<String>,
    /// How readily the container is swapped out, from 0 (never) to 100. Default: the server's setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swappiness: Option<u8>,
    /// Disables the OOM killer. At its memory limit, the container waits for memory instead of being killed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits_for_memory: bool,
    /// The disk I/O limits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disks: DiskIoLimits,
}

impl Limits {
    /// Returns these limits, with unset fields taken from `earlier`.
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

    /// Returns the memory reservation, which defaults to the limit.
    pub fn reserved_memory(&self) -> Bytes {
        self.memory_reservation.or(self.memory).unwrap_or_default()
    }
    /// Returns the CPU reservation, which defaults to the quota.
    pub fn reserved_cpu(&self) -> Cpu {
        self.cpu_reservation.or(self.cpu).unwrap_or_default()
    }
    /// Returns one error message for each invalid or contradictory limit.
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

/// Whether the text is in the kernel's cpuset list format: comma-separated numbers and ranges.
fn is_cpuset_list(text: &str) -> bool {
    let number = |text: &str| (1..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split(',').all(|part| part.split_once('-').map_or_else(|| number(part), |(from, to)| number(from) && number(to)))
}

/// The limit on memory and swap together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Swap {
    /// A total in bytes, including memory.
    Total(Bytes),
    /// The container may use all of the server's swap space.
    Unlimited,
}

impl FromStr for Swap {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if text == "-1" { Ok(Self::Unlimited) } else { text.parse().map(Self::Total) }
    }
}

/// The default limit on a container's processes and threads. It stops a fork bomb and is high enough for a database.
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
