//! Translates a service's limits, reservations and kernel settings.

use crate::{
    model::{self, BlockIo, DeviceRate, Service},
    translate::{Entry, given, report::Report},
};
use api::{
    Bytes, Cpu,
    collections::CollectMap as _,
    spec::{DeviceIoLimits, DiskIoLimits, Limits, Swap, Tuning, Ulimit},
};
use std::collections::BTreeMap;

/// The default of `cpu_period`, in microseconds.
const CPU_PERIOD: i64 = 100_000;
/// The kernel's limit on processes, which stands for no limit.
const PIDS_UNLIMITED: u32 = 1 << 22;

/// Converts a size. Zero and negative sizes mean that there is no limit.
pub fn size(bytes: model::Bytes) -> Option<Bytes> {
    u64::try_from(bytes.0).ok().filter(|bytes| *bytes > 0).map(Bytes)
}

fn cores(count: f32) -> Option<Cpu> {
    (count > 0.0).then(|| Cpu(((count * 1000.0).round() as u32).max(1)))
}

pub fn ulimits(all: &BTreeMap<String, model::Ulimit>) -> BTreeMap<String, Ulimit> {
    let convert = |limit: &model::Ulimit| Ulimit { soft: u64::try_from(limit.soft).ok(), hard: u64::try_from(limit.hard).ok() };
    all.iter().map(|(name, limit)| (name.clone(), convert(limit))).collect_map()
}

pub(super) fn limits(entry: Entry, report: &mut Report) -> Limits {
    let service = entry.service;
    let resources = service.deploy.as_ref().map(|deploy| &deploy.resources);
    let most = resources.and_then(|resources| resources.limits.clone()).unwrap_or_default();
    let least = resources.and_then(|resources| resources.reservations.clone()).unwrap_or_default();
    let period = if service.cpu_period > 0 { service.cpu_period } else { CPU_PERIOD };
    let cpu = cores(service.cpus).or(cores(most.cpus)).or(cores(service.cpu_quota as f32 / period as f32));
    let memory = size(service.mem_limit).or(size(most.memory));
    let pids = [service.pids_limit, most.pids].into_iter().find(|count| *count != 0);
    Limits {
        memory,
        cpu,
        pids: pids.map(|count| u32::try_from(count).map_or(PIDS_UNLIMITED, |count| count.min(PIDS_UNLIMITED))),
        disk: disk_limit(entry, report),
        // In Docker a limit reserves nothing, whereas Roost would reserve all of it by default.
        memory_reservation: size(service.mem_reservation).or(size(least.memory)).or(memory.map(|_| Bytes(0))),
        cpu_reservation: cores(least.cpus).or(cpu.map(|_| Cpu(0))),
        swap: memory.and(if service.memswap_limit.0 < 0 {
            Some(Swap::Unlimited)
        } else {
            size(service.memswap_limit).map(Swap::Total)
        }),
        cpu_shares: u32::try_from(service.cpu_shares).ok().filter(|shares| *shares > 0),
        cpuset: given(&service.cpuset),
        memory_nodes: None,
        swappiness: size(service.mem_swappiness).map(|percent| u8::try_from(percent.0).unwrap_or(u8::MAX)),
        waits_for_memory: service.oom_kill_disable,
        disks: service.blkio_config.as_ref().map(disk_io).unwrap_or_default(),
    }
}

fn disk_limit(entry: Entry, report: &mut Report) -> Option<Bytes> {
    let parse = |(key, value): (&String, &String)| {
        let size = value.parse().ok().filter(|_| key == "size");
        report.check(size.ok_or_else(|| entry.at(&["storage_opt", key]).error("the only storage option is size, as in size: 2G")))
    };
    entry.service.storage_opt.iter().filter_map(parse).max()
}

/// Selects one of the limits on a disk.
type RateField = fn(&mut DeviceIoLimits) -> &mut Option<u64>;

fn disk_io(own: &BlockIo) -> DiskIoLimits {
    let mut limits = DiskIoLimits { weight: (own.weight > 0).then_some(own.weight), each: BTreeMap::new() };
    for device in &own.weight_device {
        limits.each.entry(device.path.clone()).or_default().weight = Some(device.weight);
    }
    let rates: [(&[DeviceRate], RateField); 4] = [
        (&own.device_read_bps, |disk| &mut disk.read_bytes),
        (&own.device_write_bps, |disk| &mut disk.write_bytes),
        (&own.device_read_iops, |disk| &mut disk.reads),
        (&own.device_write_iops, |disk| &mut disk.writes),
    ];
    for (devices, field) in rates {
        for device in devices {
            *field(limits.each.entry(device.path.clone()).or_default()) = size(device.rate).map(|rate| rate.0);
        }
    }
    limits
}

/// Translates the kernel settings, except mounts in memory.
pub(super) fn tuning(service: &Service) -> Tuning {
    Tuning {
        init: service.init == Some(true),
        stop_signal: given(&service.stop_signal),
        shm: size(service.shm_size),
        oom_score: i16::try_from(service.oom_score_adj).ok().filter(|score| *score != 0),
        ulimits: ulimits(&service.ulimits),
        sysctls: service.sysctls.clone(),
        tmpfs: BTreeMap::new(),
    }
}
