//! The weights and the memory reservation of a pod's own cgroup, which follow from those of its containers.
//!
//! A weight counts only among the children of one cgroup, and a cgroup's protected memory is capped by that of every ancestor
//! (cgroup-v2.rst, "Resource Distribution Models"). A container's settings alone would therefore count only within its pod.

use crate::{
    Error, Result,
    cgroup::{CgroupLayout, block_io, children, limits},
};
use driver::runtime::ContainerRun;
use model::{
    Bytes,
    spec::{DeviceIoLimits, DiskIoLimits, Limits},
};
use std::{fs, path::Path};

/// The v2 file of the memory that is reclaimed only if no unprotected memory is left.
const PROTECTED_FILE: &str = "memory.low";

/// The settings with which a pod competes against other pods.
#[derive(Debug, PartialEq, Eq)]
pub struct PodShare {
    cpu_shares: u32,
    reserved_memory: Bytes,
    /// The I/O weights, without any limits.
    disks: DiskIoLimits,
}

impl Default for PodShare {
    /// Returns the settings of a new cgroup.
    fn default() -> Self {
        Self { cpu_shares: limits::CPU_SHARES, reserved_memory: Bytes(0), disks: DiskIoLimits::default() }
    }
}

impl PodShare {
    /// Computes the share of a pod with these containers.
    pub fn of(containers: &[ContainerRun]) -> Self {
        Self::of_limits(&containers.iter().map(|one| (&one.limits, one.init_container)).collect::<Vec<_>>())
    }

    /// Adds up the CPU shares and reservations of the containers that run together. An init container, which has the flag set, runs
    /// before them, and so counts only if it needs more. The highest I/O weight stands for the pod.
    fn of_limits(all: &[(&Limits, bool)]) -> Self {
        let total = |value: fn(&Limits) -> u64| {
            let values = |wanted: bool| all.iter().filter(move |(_, is_init)| *is_init == wanted).map(|(one, _)| value(one));
            values(true).fold(values(false).fold(0, u64::saturating_add), u64::max)
        };
        let shares = total(|one| one.cpu_shares.unwrap_or(limits::CPU_SHARES).into());
        let disks = || all.iter().map(|(one, _)| &one.disks);
        let weight_on =
            |disk: &String| disks().filter_map(|one| one.each.get(disk).and_then(|own| own.weight).or(one.weight)).max();
        let weighted = disks().flat_map(|one| &one.each).filter(|(_, own)| own.weight.is_some());
        let each = weighted.map(|(disk, _)| (disk.clone(), DeviceIoLimits { weight: weight_on(disk), ..Default::default() }));
        Self {
            cpu_shares: u32::try_from(shares).unwrap_or(u32::MAX).min(limits::CPU_SHARES_MAX),
            reserved_memory: Bytes(total(|one| one.memory_reservation.unwrap_or_default().0)),
            disks: DiskIoLimits { weight: disks().filter_map(|one| one.weight).max(), each: each.collect() },
        }
    }

    /// Writes the settings that differ from `before` to the pod's cgroup `path`.
    pub fn apply(&self, layout: &CgroupLayout, path: &str, before: &Self) -> Result<()> {
        if self.cpu_shares != before.cpu_shares {
            limits::write_setting(layout, path, &limits::cpu_weight(layout, self.cpu_shares))?;
        }
        // A v1 soft limit needs no help from its ancestors, because the kernel compares all cgroups of the machine.
        if layout.is_v2() && self.reserved_memory != before.reserved_memory {
            limits::write_setting(layout, path, &("memory", PROTECTED_FILE, self.reserved_memory.0.to_string()))?;
            layout.update_parent_reservation(path)?;
        }
        block_io::update(layout, path, &before.disks, &self.disks)
    }
}

impl CgroupLayout {
    /// Removes a pod's cgroup, and takes its memory reservation out of its parent's.
    pub fn remove_pod(&self, path: &str) -> Result<()> {
        let has_reservation = self.is_v2() && self.read_number("memory", path, PROTECTED_FILE) > 0;
        self.remove(path)?;
        if has_reservation { self.update_parent_reservation(path) } else { Ok(()) }
    }

    /// Sets the protected memory of a pod's parent to the sum of all pods. A higher value would protect pods without a reservation,
    /// because systemd mounts the hierarchy with `memory_recursiveprot`, which shares any surplus among the children.
    fn update_parent_reservation(&self, pod: &str) -> Result<()> {
        let Some(parent) = self.hierarchy("memory").zip(Path::new(pod).parent()).map(|(root, parent)| root.join(parent)) else {
            return Ok(());
        };
        // The agent and all shims update the sum. Without the lock, an older sum could be written last.
        let lock = fs::File::open(&parent).map_err(|e| Error::io("open", &parent, e))?;
        lock.lock().map_err(|e| Error::io("lock", &parent, e))?;
        let read = |pod: &std::path::PathBuf| fs::read_to_string(pod.join(PROTECTED_FILE)).ok()?.trim().parse::<u64>().ok();
        let (sum, file) = (children(&parent).iter().filter_map(read).fold(0, u64::saturating_add), parent.join(PROTECTED_FILE));
        let written = fs::write(&file, sum.to_string()).map_err(|e| Error::io("write", &file, e));
        // A process that another thread has forked meanwhile would otherwise hold the lock.
        let _ = lock.unlock();
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(text: &str) -> Limits {
        model::json::from_str(text).unwrap()
    }

    #[test]
    fn containers_add_up_and_an_init_container_counts_only_if_it_needs_more() {
        let small = Limits { cpu_shares: Some(100), memory_reservation: Some(Bytes(10)), ..Limits::default() };
        let large = Limits { cpu_shares: Some(262_144), memory_reservation: Some(Bytes(15)), ..Limits::default() };
        let of = |all: &[(&Limits, bool)]| {
            let share = PodShare::of_limits(all);
            (share.cpu_shares, share.reserved_memory.0)
        };
        assert_eq!(PodShare::of_limits(&[(&Limits::default(), false)]), PodShare::default());
        assert_eq!(of(&[(&small, false), (&Limits::default(), false)]), (1124, 10));
        assert_eq!(of(&[(&large, true), (&small, false), (&small, false)]), (262_144, 20));
        assert_eq!(of(&[(&large, false), (&large, false)]), (262_144, 30));
    }

    #[test]
    fn a_pod_has_the_highest_io_weight_and_no_io_limit() {
        let first =
            limits(r#"{"disks": {"weight": 300, "each": {"/dev/a": {"weight": 900, "reads": 5}, "/dev/c": {"reads": 5}}}}"#);
        let second = limits(r#"{"disks": {"each": {"/dev/b": {"weight": 50}}}}"#);
        let both = limits(r#"{"disks": {"weight": 300, "each": {"/dev/a": {"weight": 900}, "/dev/b": {"weight": 300}}}}"#);
        assert_eq!(PodShare::of_limits(&[(&first, false), (&second, false)]).disks, both.disks);
    }

    #[test]
    fn the_parent_protects_the_sum_of_its_pods() {
        let top = tempfile::tempdir().unwrap();
        let layout = CgroupLayout::V2 { mount: top.path().to_owned() };
        let reserve = |pod: &str, before: u64, now: u64| {
            let share = |bytes| PodShare { reserved_memory: Bytes(bytes), ..PodShare::default() };
            layout.create_parent(pod).unwrap();
            share(now).apply(&layout, pod, &share(before)).unwrap();
            layout.read_number("memory", "roost", PROTECTED_FILE)
        };
        assert_eq!([reserve("roost/a", 0, 30), reserve("roost/b", 0, 12), reserve("roost/a", 30, 0)], [30, 42, 12]);
    }
}
