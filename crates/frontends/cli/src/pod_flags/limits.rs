//! The flags for a container's resource limits and reservations.

use super::block_io::DiskArgs;
use crate::parser::values::StorageArg;
use api::{
    Bytes, Cpu,
    spec::{Limits, Swap},
};
use clap::Args;
use dockermap::container::options::{cpu_of_quota, pids_limit};

/// The flags for CPU, memory, process and disk limits.
#[derive(Args, Clone, Default)]
pub struct LimitArgs {
    /// CPU limit and reservation, in cores
    #[arg(long, alias = "cpus", value_name = "CORES")]
    pub cpu: Option<Cpu>,
    /// CPU reservation in cores, if it should be lower than the limit
    #[arg(long, value_name = "CORES")]
    pub cpu_reservation: Option<Cpu>,
    /// CPU time in microseconds that the container may use per period; an alternative to --cpu
    #[arg(long, value_name = "MICROSECONDS", conflicts_with = "cpu", allow_negative_numbers = true)]
    pub cpu_quota: Option<i64>,
    /// Length of the period for --cpu-quota, in microseconds (default: 100000)
    #[arg(long, value_name = "MICROSECONDS", requires = "cpu_quota", value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub cpu_period: Option<u32>,
    /// Relative CPU weight under contention (default: 1024)
    #[arg(short = 'c', long, value_name = "WEIGHT")]
    pub cpu_shares: Option<u32>,
    /// CPU cores that the container may use, such as 0-2,5
    #[arg(long, value_name = "CORES")]
    pub cpuset_cpus: Option<String>,
    /// NUMA memory nodes that the container may use, such as 0-1
    #[arg(long, value_name = "NODES")]
    pub cpuset_mems: Option<String>,
    /// Memory limit and reservation
    #[arg(short, long, value_name = "SIZE")]
    pub memory: Option<Bytes>,
    /// Memory reservation, if it should be lower than the limit
    #[arg(long, value_name = "SIZE")]
    pub memory_reservation: Option<Bytes>,
    /// Limit for memory plus swap; -1 for unlimited swap
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub memory_swap: Option<Swap>,
    /// Tendency to swap the container's memory, from 0 (never) to 100
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true, value_parser = clap::value_parser!(i8).range(-1..=100))]
    pub memory_swappiness: Option<i8>,
    /// At the memory limit, make processes wait for memory instead of killing them
    #[arg(long)]
    pub oom_kill_disable: bool,
    /// Maximum number of processes and threads
    #[arg(long, alias = "pids-limit", value_name = "COUNT", allow_negative_numbers = true)]
    pub pids: Option<i64>,
    /// Disk space limit for the container's own files and logs, without volumes, such as size=2G. A container that exceeds it is
    /// stopped
    #[arg(long, value_name = "size=SIZE")]
    pub storage_opt: Option<StorageArg>,
    #[command(flatten)]
    pub disks: DiskArgs,
}

impl LimitArgs {
    /// Converts the flags to the API type.
    pub fn limits(&self) -> Limits {
        Limits {
            // As in Docker, 0 means no limit.
            memory: self.memory.filter(|memory| memory.0 != 0),
            cpu: self.cpu.or_else(|| cpu_of_quota(self.cpu_quota?, self.cpu_period)),
            pids: self.pids.map(pids_limit),
            disk: self.storage_opt.map(|StorageArg(size)| size),
            memory_reservation: self.memory_reservation,
            cpu_reservation: self.cpu_reservation,
            swap: self.memory_swap,
            // As in Docker, 0 means the default.
            cpu_shares: self.cpu_shares.filter(|shares| *shares != 0),
            cpuset: self.cpuset_cpus.clone().filter(|set| !set.is_empty()),
            memory_nodes: self.cpuset_mems.clone().filter(|set| !set.is_empty()),
            // As in Docker, -1 means the server's setting.
            swappiness: self.memory_swappiness.and_then(|percent| u8::try_from(percent).ok()),
            waits_for_memory: self.oom_kill_disable,
            disks: self.disks.disks(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_a_share_of_its_period() {
        let cores = |quota, period| LimitArgs { cpu_quota: Some(quota), cpu_period: period, ..LimitArgs::default() }.limits().cpu;
        assert_eq!(cores(50_000, None), Some(Cpu(500)));
        assert_eq!(cores(50_000, Some(25_000)), Some(Cpu(2000)));
        assert_eq!((cores(-1, None), cores(0, None)), (None, None));
        assert_eq!((pids_limit(-1), pids_limit(7)), (1 << 22, 7));
    }
}
