//! Makes Roost's own heavy work, such as backups, image copies and the packing of layers, yield processor and disk to workloads.
//!
//! The work gets a low weight instead of none, because it holds locks that the agent needs, and must end even on a server that is
//! always busy. All of this is best effort: work that the kernel does not let yield still runs.

use super::{
    CgroupLayout,
    limits::{self, Setting},
};
use std::{
    cell::Cell,
    fs,
    panic::resume_unwind,
    thread,
    time::{Duration, Instant},
};

/// The cgroup of shims and other helper processes. It has the same weight as all pods together.
pub(super) const HELPERS: &str = "roost-helpers";
/// The cgroup of the work that yields. Weights count among siblings, so it is beside the parent of all pods.
pub(super) const BACKGROUND: &str = "roost-background";
/// The CPU weight of work that yields. All pods together have 100.
const CPU_WEIGHT: u32 = 10;
/// The nice value of a thread that yields. It counts within the daemon's cgroup, which a thread cannot leave on v2.
const NICE: i32 = 19;
/// `IOPRIO_WHO_PROCESS` of ioprio_set(2). With the id 0 it means the calling thread.
const IOPRIO_OF_THREAD: libc::c_int = 1;
/// How long a thread works between two checks of whether it delays pods.
const PACE_INTERVAL: Duration = Duration::from_millis(20);
/// The length of a pause, as a multiple of the time for which the thread has competed with pods.
const PAUSE_FACTOR: u32 = 20;
/// The longest pause. It leaves a thread a tenth of its time, as [`CPU_WEIGHT`] would.
const MAX_PAUSE: Duration = Duration::from_millis(180);

/// A priority for the disk's scheduler, as ioprio_set(2) encodes it.
#[derive(Clone, Copy)]
pub(super) enum DiskPriority {
    /// The default, which follows the nice value.
    Normal = 0,
    /// The lowest level of the best-effort class, which always gets some of the disk's time.
    Low = (2 << 13) | 7,
    /// The idle class, which is served when no other request waits.
    Idle = 3 << 13,
}

impl DiskPriority {
    /// Sets the priority of the calling thread, and of the threads and processes that it starts from now on.
    fn set(self) {
        // SAFETY: the call takes only integers.
        unsafe { libc::syscall(libc::SYS_ioprio_set, IOPRIO_OF_THREAD, 0, self as libc::c_int) };
    }
}

/// Runs `work` on a thread that yields to workloads, and waits for it. The threads and helpers that it starts yield too.
pub fn run_in_background(work: &mut (dyn FnMut() + Send)) {
    run_on_yielding_thread(DiskPriority::Low, work);
}

/// Like [`run_in_background`]. The thread is a new one, because raising a priority again needs a capability.
pub(super) fn run_on_yielding_thread(disk: DiskPriority, work: &mut (dyn FnMut() + Send)) {
    let outcome = thread::scope(|scope| {
        let yielding = || {
            lower_thread(disk);
            work();
        };
        thread::Builder::new().name("background".to_owned()).spawn_scoped(scope, yielding).map(thread::ScopedJoinHandle::join)
    });
    match outcome {
        Ok(ended) => ended.unwrap_or_else(|panic| resume_unwind(panic)),
        Err(_) => work(),
    }
}

fn lower_thread(disk: DiskPriority) {
    disk.set();
    // SAFETY: the parameter is valid when zeroed, and lives through the call. On Linux both calls change only the calling thread.
    unsafe {
        let parameter: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const parameter);
        libc::setpriority(libc::PRIO_PROCESS, 0, NICE);
    }
    if CgroupLayout::cached().is_ok_and(|layout| !layout.is_v2()) {
        join_helpers(true);
    }
}

/// Whether the caller is a yielding thread, or was started by one.
pub(super) fn is_inherited() -> bool {
    // SAFETY: the call takes only an integer.
    unsafe { libc::sched_getscheduler(0) == libc::SCHED_BATCH }
}

/// How long a thread and the pods have waited for a processor so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Waits {
    thread: Duration,
    pods: Duration,
}

impl Waits {
    /// Parses a thread's `schedstat` (sched-stats.rst) and the pods' `cpu.pressure` (psi.rst).
    fn parse(schedstat: &str, pressure: &str) -> Option<Self> {
        let thread = schedstat.split_whitespace().nth(1)?.parse().ok()?;
        let pods = pressure.split_whitespace().find_map(|word| word.strip_prefix("total="))?.parse().ok()?;
        Some(Self { thread: Duration::from_nanos(thread), pods: Duration::from_micros(pods) })
    }

    /// Returns the pause that is due since `before`. The thread has competed with pods only for as long as both have waited.
    fn pause_since(self, before: Self) -> Duration {
        let competed = self.thread.saturating_sub(before.thread).min(self.pods.saturating_sub(before.pods));
        competed.saturating_mul(PAUSE_FACTOR).min(MAX_PAUSE)
    }
}

/// Pauses a yielding thread that competes with the pods in the cgroup `pods`, and returns at once on any other thread. This stands
/// in for a low weight on v2, where a thread has the high weight of the daemon's cgroup.
pub fn pace_background(pods: &str) {
    thread_local!(static LAST: Cell<Option<(Instant, Option<Waits>)>> = const { Cell::new(None) });
    if !is_inherited() || LAST.get().is_some_and(|(at, _)| base::env::instant().duration_since(at) < PACE_INTERVAL) {
        return;
    }
    let read = || {
        let CgroupLayout::V2 { mount } = CgroupLayout::cached().ok()? else { return None };
        let pressure = fs::read_to_string(mount.join(pods).join("cpu.pressure")).ok()?;
        Waits::parse(&fs::read_to_string("/proc/thread-self/schedstat").ok()?, &pressure)
    };
    if let Some((now, before)) = read().zip(LAST.get().and_then(|(_, waits)| waits)) {
        thread::sleep(now.pause_since(before));
    }
    LAST.set(Some((base::env::instant(), read())));
}

/// Makes a helper's calling thread, and what it starts from now on, yield to workloads or stop yielding.
pub fn set_background(yields: bool) {
    if yields { DiskPriority::Low } else { DiskPriority::Normal }.set();
    join_helpers(yields);
}

/// Moves the caller to the cgroup of helpers that yield, or of those that do not. On v1 only the calling thread moves, for the
/// reason that [`super::join`] gives.
pub(super) fn join_helpers(yields: bool) {
    let Ok(layout) = CgroupLayout::cached() else { return };
    let name = if yields { BACKGROUND } else { HELPERS };
    let Some(directory) = layout.hierarchy("cpu").map(|root| root.join(name)) else { return };
    let _ = fs::create_dir(&directory);
    if yields {
        enable_controllers(&layout);
        write_all(&layout, name, &low_weights(&layout));
    }
    let _ = fs::write(directory.join(if layout.is_v2() { "cgroup.procs" } else { "tasks" }), "0");
}

/// Gives the cgroups at the top of a v2 hierarchy their settings. Each controller is enabled alone, because any may be missing.
pub(super) fn enable_controllers(layout: &CgroupLayout) {
    let CgroupLayout::V2 { mount } = layout else { return };
    for controller in ["+cpu", "+memory", "+io"] {
        let _ = fs::write(mount.join("cgroup.subtree_control"), controller);
    }
}

/// Returns the low weights for processor and disk. Which of the disk's files exist depends on the kernel.
pub(super) fn low_weights(layout: &CgroupLayout) -> Vec<Setting> {
    let all = if layout.is_v2() {
        [("cpu", "cpu.weight", CPU_WEIGHT), ("io", "io.weight", 1), ("io", "io.bfq.weight", 1)]
    } else {
        let shares = CPU_WEIGHT * limits::CPU_SHARES / 100;
        [("cpu", "cpu.shares", shares), ("blkio", "blkio.weight", 10), ("blkio", "blkio.bfq.weight", 1)]
    };
    all.map(|(controller, file, value)| (controller, file, value.to_string())).into()
}

/// Writes the settings in order, and skips those that the kernel lacks or rejects.
pub(super) fn write_all(layout: &CgroupLayout, path: &str, settings: &[Setting]) {
    for setting in settings {
        let _ = limits::write_setting(layout, path, setting);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_pauses_only_while_it_and_the_pods_both_wait() {
        let waits = |thread: u64, pods: u64| {
            let pressure = format!("some avg10=0.00 avg60=0.00 avg300=0.00 total={}\nfull avg10=0.00 total=1\n", pods * 1000);
            Waits::parse(&format!("77 {} 3\n", thread * 1_000_000), &pressure).unwrap()
        };
        let pause = |(thread, pods)| waits(thread, pods).pause_since(waits(0, 0)).as_millis();
        assert_eq!([(0, 16), (8, 0), (4, 16), (50, 50)].map(pause), [0, 0, 80, 180]);
    }
}
