//! Resource limits and the restart policy, which can be set at creation and changed later.

use super::{
    given,
    options::{cpu_of_quota, pids_limit},
};
use api::{
    Bytes, Cpu, Error, Result,
    spec::{DeviceIoLimits, DiskIoLimits, Limits, Restart, Swap},
    view::{LimitName, LimitsRequest},
};
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Resources {
    memory: u64,
    memory_reservation: u64,
    memory_swap: i64,
    memory_swappiness: Option<i64>,
    oom_kill_disable: bool,
    nano_cpus: u64,
    cpu_quota: i64,
    cpu_period: u32,
    cpu_shares: u32,
    cpuset_cpus: String,
    cpuset_mems: String,
    pids_limit: i64,
    blkio_weight: u16,
    blkio_weight_device: Vec<DeviceLimit>,
    blkio_device_read_bps: Vec<DeviceLimit>,
    blkio_device_write_bps: Vec<DeviceLimit>,
    blkio_device_read_i_ops: Vec<DeviceLimit>,
    blkio_device_write_i_ops: Vec<DeviceLimit>,
    restart_policy: RestartPolicy,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DeviceLimit {
    path: String,
    weight: u16,
    rate: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RestartPolicy {
    name: String,
    maximum_retry_count: u32,
}

impl Resources {
    pub(super) fn limits(&self) -> Limits {
        let cpu = given(&self.nano_cpus).map(|nanos| Cpu(nanos.div_ceil(1_000_000).try_into().unwrap_or(u32::MAX)));
        Limits {
            memory: given(&self.memory).map(Bytes),
            memory_reservation: given(&self.memory_reservation).map(Bytes),
            swap: given(&self.memory_swap)
                .map(|total| total.try_into().map_or(Swap::Unlimited, |total| Swap::Total(Bytes(total)))),
            swappiness: self
                .memory_swappiness
                .filter(|percent| *percent >= 0)
                .map(|percent| percent.try_into().unwrap_or(u8::MAX)),
            waits_for_memory: self.oom_kill_disable,
            cpu: cpu.or_else(|| cpu_of_quota(self.cpu_quota, Some(self.cpu_period))),
            cpu_shares: given(&self.cpu_shares),
            cpuset: given(&self.cpuset_cpus),
            memory_nodes: given(&self.cpuset_mems),
            pids: given(&self.pids_limit).map(pids_limit),
            disks: self.disks(),
            ..Limits::default()
        }
    }

    fn disks(&self) -> DiskIoLimits {
        let mut disks = DiskIoLimits { weight: given(&self.blkio_weight), ..DiskIoLimits::default() };
        let mut set = |list: &[DeviceLimit], apply: fn(&mut DeviceIoLimits, &DeviceLimit)| {
            list.iter().for_each(|one| apply(disks.each.entry(one.path.clone()).or_default(), one));
        };
        set(&self.blkio_weight_device, |disk, one| disk.weight = given(&one.weight));
        set(&self.blkio_device_read_bps, |disk, one| disk.read_bytes = given(&one.rate));
        set(&self.blkio_device_write_bps, |disk, one| disk.write_bytes = given(&one.rate));
        set(&self.blkio_device_read_i_ops, |disk, one| disk.reads = given(&one.rate));
        set(&self.blkio_device_write_i_ops, |disk, one| disk.writes = given(&one.rate));
        disks
    }

    /// Returns the restart policy, if there is one, and the maximum number of restarts.
    pub(super) fn restart(&self) -> Result<(Option<Restart>, Option<u32>)> {
        match self.restart_policy.name.as_str() {
            "" => Ok((None, None)),
            "no" => Ok((Some(Restart::No), None)),
            "always" | "unless-stopped" => Ok((Some(Restart::Always), None)),
            "on-failure" => Ok((Some(Restart::OnFailure), given(&self.restart_policy.maximum_retry_count))),
            other => {
                Err(Error::usage(format!("{other:?} is not a restart policy: use no, on-failure, always or unless-stopped")))
            }
        }
    }

    /// Converts the body of an update.
    pub fn to_request(&self) -> Result<LimitsRequest> {
        let (Limits { memory, cpu, pids, cpu_shares, swap, .. }, (restart, restarts_max)) = (self.limits(), self.restart()?);
        let without = Vec::from_iter((self.cpu_quota < 0).then_some(LimitName::Cpu));
        Ok(LimitsRequest { memory, cpu, pids, cpu_shares, swap, restart, restarts_max, without, disk: None })
    }
}
