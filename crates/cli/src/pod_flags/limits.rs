//! Flags about what a container may use, and what is kept free for it.

use super::block_io::DiskArgs;
use crate::parser::values::StorageArg;
use api::{
    Bytes, Cpu,
    spec::{Limits, Swap},
};
use clap::Args;

/// Limits and reservations.
#[derive(Args, Clone, Default)]
pub struct LimitArgs {
    /// Cores it may use, and reserves
    #[arg(long, alias = "cpus", value_name = "CORES")]
    pub cpu: Option<Cpu>,
    /// Cores that are reserved for it, when it may use more
    #[arg(long, value_name = "CORES")]
    pub cpu_reservation: Option<Cpu>,
    /// Processor time in microseconds that it may use in each period, instead of --cpu
    #[arg(long, value_name = "MICROSECONDS", conflicts_with = "cpu", allow_negative_numbers = true)]
    pub cpu_quota: Option<i64>,
    /// Length of a period for --cpu-quota, in microseconds; 100000 when absent
    #[arg(long, value_name = "MICROSECONDS", requires = "cpu_quota", value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub cpu_period: Option<u32>,
    /// Its weight when processor time is short; 1024 when absent
    #[arg(short = 'c', long, value_name = "WEIGHT")]
    pub cpu_shares: Option<u32>,
    /// Cores it may run on: 0-2,5
    #[arg(long, value_name = "CORES")]
    pub cpuset_cpus: Option<String>,
    /// Memory nodes its memory is taken from: 0-1
    #[arg(long, value_name = "NODES")]
    pub cpuset_mems: Option<String>,
    /// Memory it may use, and reserves
    #[arg(short, long, value_name = "SIZE")]
    pub memory: Option<Bytes>,
    /// Memory that is reserved for it, when it may use more
    #[arg(long, value_name = "SIZE")]
    pub memory_reservation: Option<Bytes>,
    /// Memory and swap space together; -1 for as much as there is
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub memory_swap: Option<Swap>,
    /// How readily it is swapped out: 0, not at all, to 100
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true, value_parser = clap::value_parser!(i8).range(-1..=100))]
    pub memory_swappiness: Option<i8>,
    /// Let it wait for memory, instead of ending it, when it needs more than it may use
    #[arg(long)]
    pub oom_kill_disable: bool,
    /// Processes and threads it may have
    #[arg(long, alias = "pids-limit", value_name = "COUNT", allow_negative_numbers = true)]
    pub pids: Option<i64>,
    /// Room on disk for what it changes and logs, volumes excepted: size=2G. With more it is stopped, and says why
    #[arg(long, value_name = "size=SIZE")]
    pub storage_opt: Option<StorageArg>,
    #[command(flatten)]
    pub disks: DiskArgs,
}

impl LimitArgs {
    /// As the API wants them.
    pub fn limits(&self) -> Limits {
        Limits {
            // Docker's 0 is no limit.
            memory: self.memory.filter(|memory| memory.0 != 0),
            cpu: self.cpu.or_else(|| self.quota()),
            pids: self.pids.map(pids_limit),
            disk: self.storage_opt.map(|StorageArg(size)| size),
            memory_reservation: self.memory_reservation,
            cpu_reservation: self.cpu_reservation,
            swap: self.memory_swap,
            // Docker's 0 is its default.
            cpu_shares: self.cpu_shares.filter(|shares| *shares != 0),
            cpuset: self.cpuset_cpus.clone().filter(|set| !set.is_empty()),
            memory_nodes: self.cpuset_mems.clone().filter(|set| !set.is_empty()),
            // Docker's -1 is the server's own.
            swappiness: self.memory_swappiness.and_then(|percent| u8::try_from(percent).ok()),
            waits_for_memory: self.oom_kill_disable,
            disks: self.disks.disks(),
        }
    }

    fn quota(&self) -> Option<Cpu> {
        const PERIOD: u32 = 100_000;
        let quota = u64::try_from(self.cpu_quota?).ok().filter(|quota| *quota > 0)?;
        u32::try_from(quota * 1000 / u64::from(self.cpu_period.unwrap_or(PERIOD))).ok().map(|thousandths| Cpu(thousandths.max(1)))
    }
}

/// -1 is docker's word for as many as the kernel has numbers for.
fn pids_limit(count: i64) -> u32 {
    /// `PID_MAX_LIMIT` (linux/threads.h).
    const PID_MAX_LIMIT: u32 = 1 << 22;
    if count < 0 { PID_MAX_LIMIT } else { u32::try_from(count).unwrap_or(PID_MAX_LIMIT) }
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
