//! The limits of the cgroup that holds the commands of all builds. They share one budget, which follows the server's load.
//!
//! The cgroup is beside the parent of all pods, and is normally idle (cgroup-v2.rst, `cpu.idle`): a workload that wakes up takes
//! the processor from a build at once. Its memory limit makes the kernel kill a build's process before the server runs short.

use super::{
    CgroupLayout,
    background::{self, DiskPriority},
    limits::Setting,
    parse_key,
};
use crate::Result;
use base::sync::IgnorePoison as _;
use driver::build::{BuildBudget, BuildMemory};
use model::Bytes;
use std::{
    fs,
    sync::Mutex,
    time::{Duration, Instant},
};

const MIB: u64 = 1 << 20;
/// The shortest time between two adjustments.
const INTERVAL: Duration = Duration::from_millis(500);
/// The age beyond which a sample says nothing about the current load.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(3);
/// The free memory that builds leave for the growth and the file cache of workloads: one in this many parts.
const HEADROOM_PARTS: u64 = 4;
/// The least headroom, in bytes, unless that is more than half of the free memory.
const MIN_HEADROOM: u64 = 128 * MIB;
/// The lowest memory limit, in bytes. With less, a container may not even start.
const MIN_MEMORY: u64 = 32 * MIB;
/// The most swap for builds, in bytes. It lets a small server build, and bounds what a runaway build writes to the disk.
const MAX_SWAP: u64 = 2048 * MIB;
/// A limit from this value on means none. Cgroups v1 show that as a number close to 2^63.
const UNLIMITED: u64 = 1 << 62;
/// The idle processor time, in per cent, below which a server is saturated.
const SATURATED_IDLE_PERCENT: u64 = 5;
/// The processor time, in per cent, below which builds on a saturated server get a weight. It exceeds the share that this weight
/// gives them, so that they keep it while the server stays busy.
const STARVED_PERCENT: u64 = 15;
/// The length of a tick of `/proc/stat`, in microseconds.
const TICK_MICROS: u64 = 10_000;

/// The memory and swap that builds may use together, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Allowance {
    memory: u64,
    swap: u64,
}

impl Allowance {
    /// Computes the allowance from the memory and swap that would be free without any build.
    fn of(free: u64, free_swap: u64) -> Self {
        let headroom = (free / HEADROOM_PARTS).max(MIN_HEADROOM.min(free / 2));
        Self { memory: (free - headroom).max(MIN_MEMORY) / MIB * MIB, swap: (free_swap / 2).min(MAX_SWAP) }
    }

    /// Returns the settings. On v1 the limit of memory plus swap must never be below that of memory, so it is written before and
    /// after. V1 also rejects a limit below the current use, where v2 kills a process, so the builds are then held at `used`.
    fn settings(self, layout: &CgroupLayout, used: u64) -> Vec<Setting> {
        let setting = |file, bytes: u64| ("memory", file, bytes.to_string());
        if layout.is_v2() {
            return vec![setting("memory.swap.max", self.swap), setting("memory.max", self.memory)];
        }
        let memory = self.memory.max(used);
        let with_swap = setting("memory.memsw.limit_in_bytes", memory + self.swap);
        vec![with_swap.clone(), setting("memory.limit_in_bytes", memory), with_swap]
    }
}

/// Processor time in microseconds, summed over all cores.
#[derive(Clone, Copy, Debug)]
struct CpuTimes {
    all: u64,
    idle: u64,
    builds: u64,
}

impl CpuTimes {
    /// Parses the first line of `/proc/stat` (proc_stat(5)). Its fourth and fifth columns are idle time.
    fn parse(stat: &str, builds: u64) -> Self {
        let columns = stat.lines().next().unwrap_or_default().split_whitespace().skip(1).take(8);
        let micros: Vec<u64> = columns.map(|ticks| ticks.parse().unwrap_or(0) * TICK_MICROS).collect();
        Self { all: micros.iter().sum(), idle: micros.iter().skip(3).take(2).sum(), builds }
    }

    /// Whether other work has left builds almost no time since `before`. An idle cgroup would then never finish, not even with the
    /// build that repairs the busy workload.
    const fn starves_builds(self, before: Self) -> bool {
        let all = self.all.saturating_sub(before.all);
        self.idle.saturating_sub(before.idle) * 100 < all * SATURATED_IDLE_PERCENT
            && self.builds.saturating_sub(before.builds) * 100 < all * STARVED_PERCENT
    }
}

/// Returns the settings for processor and disk. The kernel rejects a weight for an idle cgroup, and resets it when that state ends.
/// Before Linux 5.15 there is only the weight.
fn priority_settings(layout: &CgroupLayout, is_idle: bool) -> Vec<Setting> {
    let mut all = background::low_weights(layout);
    all.insert(if is_idle { all.len() } else { 0 }, ("cpu", "cpu.idle", u8::from(is_idle).to_string()));
    all
}

/// Returns a field of `/proc/meminfo` in bytes.
fn meminfo_field(meminfo: &str, name: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kibibytes| kibibytes * 1024)
}

/// The parent cgroup of build commands.
pub struct BuildCgroup {
    layout: CgroupLayout,
    path: String,
    /// The time and the counters of the last adjustment.
    last: Mutex<Option<(Instant, CpuTimes)>>,
}

impl BuildCgroup {
    /// Manages the cgroup `path`, which is at the top of the hierarchy. It is created for the first command.
    pub fn new(path: &str) -> Result<Self> {
        Ok(Self { layout: CgroupLayout::detect()?, path: path.to_owned(), last: Mutex::default() })
    }

    /// Returns the memory that a cgroup and its descendants hold, and that the kernel cannot drop.
    fn held(&self, path: &str) -> u64 {
        let stat = self.layout.file("memory", path, "memory.stat").and_then(|file| fs::read_to_string(file).ok());
        let keys = if self.layout.is_v2() { ["anon", "shmem"] } else { ["total_rss", "total_shmem"] };
        keys.into_iter().map(|key| parse_key(stat.as_deref().unwrap_or_default(), key)).sum()
    }

    fn limit(&self, path: &str) -> Option<u64> {
        let file = if self.layout.is_v2() { "memory.max" } else { "memory.limit_in_bytes" };
        Some(self.layout.read_number("memory", path, file)).filter(|limit| (1..UNLIMITED).contains(limit))
    }

    /// Returns the builds' allowance, given that they hold `used`. The root cgroup has a limit if the server is itself a container.
    fn allowance(&self, meminfo: &str, used: u64) -> Option<Allowance> {
        let in_container = self.limit("").map_or(u64::MAX, |limit| limit.saturating_sub(self.held("")));
        let free = meminfo_field(meminfo, "MemAvailable")?.min(in_container) + used;
        let swapped = match self.layout.is_v2() {
            true => self.layout.read_number("memory", &self.path, "memory.swap.current"),
            false => self.layout.read_key("memory", &self.path, "memory.stat", "total_swap"),
        };
        Some(Allowance::of(free, meminfo_field(meminfo, "SwapFree").unwrap_or(0) + swapped))
    }

    fn apply(&self, meminfo: &str, is_idle: bool) {
        let (layout, used) = (&self.layout, self.held(&self.path));
        background::enable_controllers(layout);
        for root in ["cpu", "memory", "blkio"].into_iter().filter_map(|controller| layout.hierarchy(controller)) {
            // If this fails, so does the start of the command, with the reason.
            let _ = fs::create_dir(root.join(&self.path));
        }
        let mut settings = priority_settings(layout, is_idle);
        settings.extend(self.allowance(meminfo, used).into_iter().flat_map(|allowance| allowance.settings(layout, used)));
        background::write_all(layout, &self.path, &settings);
    }
}

impl BuildBudget for BuildCgroup {
    fn run_yielding(&self, work: &mut (dyn FnMut() + Send)) {
        background::run_on_yielding_thread(DiskPriority::Idle, work);
    }

    fn adjust(&self) {
        let (mut last, now) = (self.last.lock().ignore_poison(), base::env::instant());
        if last.is_some_and(|(at, _)| now.duration_since(at) < INTERVAL) {
            return;
        }
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        let times = CpuTimes::parse(&read("/proc/stat"), self.layout.usage(&self.path).cpu_micros);
        // Without a recent sample the builds get a weight, because no adjustment happens while a container is starting.
        let before = last.replace((now, times)).filter(|(at, _)| now.duration_since(*at) < MAX_SAMPLE_AGE);
        self.apply(&read("/proc/meminfo"), before.is_some_and(|(_, before)| !times.starves_builds(before)));
    }

    fn memory(&self) -> BuildMemory {
        BuildMemory { limit: self.limit(&self.path).map(Bytes), used: Bytes(self.held(&self.path)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(all: Vec<Setting>) -> Vec<String> {
        all.into_iter().map(|(_, file, value)| format!("{file} {value}")).collect()
    }

    #[test]
    fn builds_leave_headroom_and_get_half_of_the_swap() {
        let memory = |free: u64| Allowance::of(free * MIB, 0).memory / MIB;
        assert_eq!([8000, 600, 400, 200, 0].map(memory), [6000, 450, 272, 100, 32]);
        assert_eq!([0, 1024, 16_384].map(|free| Allowance::of(0, free * MIB).swap / MIB), [0, 512, 2048]);
    }

    #[test]
    fn the_limit_follows_the_workloads_and_not_what_builds_have_taken() {
        let top = tempfile::tempdir().unwrap();
        let layout = CgroupLayout::V2 { mount: top.path().to_owned() };
        let builds = BuildCgroup { layout, path: "builds".to_owned(), last: Mutex::default() };
        let write = |file: &str, text: String| fs::write(top.path().join(file), text).unwrap();
        let limit = |available: u64| {
            builds.apply(&format!("MemAvailable:  {} kB\nSwapFree: 0 kB\n", available * 1024), true);
            builds.memory().limit.unwrap().0 / MIB
        };
        assert_eq!(limit(4000), 3000);
        write("builds/memory.stat", format!("anon {}\nfile 77\nshmem {}\n", 900 * MIB, 100 * MIB));
        assert_eq!([limit(3000), limit(1000)], [3000, 1500]);
        // The server is a container, in which workloads hold 400M.
        write("memory.max", (2000 * MIB).to_string());
        write("memory.stat", format!("anon {}\n", 1400 * MIB));
        assert_eq!(limit(3000), 1200);
        let read = |file: &str| fs::read_to_string(top.path().join("builds").join(file)).unwrap();
        assert_eq!(["cpu.idle", "io.weight", "memory.swap.max"].map(read), ["1", "1", "0"]);
    }

    #[test]
    fn settings_are_in_an_order_that_the_kernel_accepts() {
        let v1 = CgroupLayout::V1 { mounts: Vec::new(), unified: None, swap: true };
        let held_at_use = ["memory.memsw.limit_in_bytes 75", "memory.limit_in_bytes 70", "memory.memsw.limit_in_bytes 75"];
        assert_eq!(lines(Allowance { memory: 50, swap: 5 }.settings(&v1, 70)), held_at_use);
        assert_eq!(lines(priority_settings(&v1, false))[..2], ["cpu.idle 0", "cpu.shares 102"]);
        assert_eq!(lines(priority_settings(&v1, true)).last().unwrap(), "cpu.idle 1");
    }

    #[test]
    fn builds_are_starved_only_if_other_work_saturates_the_server() {
        let start = CpuTimes::parse("cpu  0 0 0 0 0 0 0 0 0 0\n", 0);
        let is_starved = |idle: u64, builds: u64| {
            let stat = format!("cpu  {} 0 0 {idle} 0 0 0 0 9 9\ncpu0 1 2 3\n", 100 - idle);
            CpuTimes::parse(&stat, builds * TICK_MICROS).starves_builds(start)
        };
        assert!(is_starved(0, 0) && is_starved(1, 9));
        assert!(!is_starved(0, 80) && !is_starved(60, 0));
    }
}
