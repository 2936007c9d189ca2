//! Binds a system container that has a CPU limit to as many cores as the limit needs.
//!
//! A quota alone leaves all cores visible. `nproc` and most thread pools ask the kernel for the cores that they may use, and lxcfs
//! cannot change that answer. A container keeps its cores until it stops or its limit changes.

use crate::cgroup::CgroupLayout;
use base::sync::IgnorePoison as _;
use model::{InstanceId, Name, collections::Order as _, spec::Limits};
use nix::{
    sched::{CpuSet, sched_getaffinity},
    unistd::Pid,
};
use std::{collections::BTreeMap, sync::Mutex};

/// The thousandths in one core, which are the unit of a CPU limit.
const CORE: u32 = 1000;

/// The limits of this server's system containers, with the cores that each is bound to.
#[derive(Default)]
pub struct Cores(Mutex<BTreeMap<(InstanceId, Name), Limits>>);

impl Cores {
    /// Records a container's limits, and returns them with a choice of the `usable` cores. A set that the user gave is kept.
    pub fn bind(&self, id: InstanceId, container: &Name, limits: &Limits, usable: &[usize]) -> Limits {
        let (mut all, key) = (self.0.lock().ignore_poison(), (id, container.clone()));
        let held = all.remove(&key).map(|before| members(&before, usable)).unwrap_or_default();
        let others: Vec<&Limits> = all.values().collect();
        let cpuset = limits.cpuset.clone().or_else(|| choose(limits.cpu?.0, usable, &held, &others));
        let bound = Limits { cpuset, ..limits.clone() };
        all.insert(key, bound.clone());
        bound
    }

    /// Frees the cores of a pod that has stopped.
    pub fn release(&self, id: InstanceId) {
        self.0.lock().ignore_poison().retain(|(own, _), _| *own != id);
    }
}

/// Returns the cores that containers can be bound to: those of the agent, or none on a server without the cpuset controller.
pub fn usable(layout: &CgroupLayout) -> Vec<usize> {
    let is_listed = |text: String| text.split_whitespace().any(|controller| controller == "cpuset");
    let has_cpusets = layout
        .hierarchy("cpuset")
        .is_some_and(|root| !layout.is_v2() || std::fs::read_to_string(root.join("cgroup.controllers")).is_ok_and(is_listed));
    match sched_getaffinity(Pid::from_raw(0)) {
        Ok(own) if has_cpusets => (0..CpuSet::count()).filter(|core| own.is_set(*core).unwrap_or(false)).collect(),
        _ => Vec::new(),
    }
}

/// Returns the least loaded cores for a limit of `cpu` thousandths, or `None` if it needs all. The `held` cores come first, so
/// that a change of the limits moves no program without need.
fn choose(cpu: u32, usable: &[usize], held: &[usize], others: &[&Limits]) -> Option<String> {
    let count = cpu.div_ceil(CORE).max(1) as usize;
    if count >= usable.len() {
        return None;
    }
    let mut load = BTreeMap::<usize, u64>::new();
    for other in others {
        let cores = members(other, usable);
        for core in &cores {
            *load.entry(*core).or_default() += u64::from(other.cpu.map_or(CORE, |limit| limit.0)) / cores.len() as u64;
        }
    }
    let mut cores = usable.to_vec();
    cores.order_by_key(|core| (!held.contains(core), load.get(core).copied(), *core));
    Some(cores.iter().take(count).map(usize::to_string).collect::<Vec<_>>().join(","))
}

/// Returns those of the `usable` cores that are in a container's cpuset, which is a list such as `0-2,5`.
fn members(limits: &Limits, usable: &[usize]) -> Vec<usize> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<usize>().ok()?..=last.parse::<usize>().ok()?)
    };
    let ranges: Vec<_> = limits.cpuset.as_deref().unwrap_or_default().split(',').filter_map(range).collect();
    usable.iter().copied().filter(|core| ranges.iter().any(|range| range.contains(core))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Cpu;

    /// Binds a container on a server with four cores, and returns its cpuset.
    fn bind(cores: &Cores, id: u64, cpu: Option<u32>, own: Option<&str>) -> String {
        let limits = Limits { cpu: cpu.map(Cpu), cpuset: own.map(str::to_owned), ..Limits::default() };
        let name = Name::parse("container", "main").unwrap();
        cores.bind(InstanceId(id), &name, &limits, &[0, 1, 2, 3]).cpuset.unwrap_or_else(|| "all".to_owned())
    }

    #[test]
    fn containers_get_the_least_loaded_cores() {
        let cores = Cores::default();
        assert_eq!(bind(&cores, 1, Some(2000), Some("0-1")), "0-1");
        assert_eq!(bind(&cores, 2, Some(1000), None), "2");
        assert_eq!(bind(&cores, 3, Some(200), None), "3");
        assert_eq!(bind(&cores, 4, Some(200), None), "3");
        cores.release(InstanceId(1));
        assert_eq!(bind(&cores, 5, Some(1500), None), "0,1");
        assert_eq!([bind(&cores, 6, None, None), bind(&cores, 7, Some(3500), None)], ["all", "all"]);
    }

    #[test]
    fn a_changed_limit_only_adds_or_removes_cores() {
        let cores = Cores::default();
        assert_eq!([bind(&cores, 1, Some(1000), None), bind(&cores, 2, Some(1000), None)], ["0", "1"]);
        cores.release(InstanceId(1));
        let sets = [Some(1000), Some(2000), Some(500), None].map(|cpu| bind(&cores, 2, cpu, None));
        assert_eq!(sets, ["1", "1,0", "0", "all"]);
    }
}
