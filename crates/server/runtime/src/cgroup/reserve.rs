//! Reserves CPU and memory for Roost's own processes, so that busy containers cannot starve the manager, etcd and the agent.
//!
//! Weights and protected memory count among siblings, so the daemon's cgroup is beside the parent of all pods, at the top of the
//! hierarchy. Under systemd it is that of `roost.service`, whose unit file has the same numbers as this module. Helpers whose work
//! depends on what containers do, such as shims and backups, leave it for a cgroup without a reservation.

use crate::{
    Error, Result,
    cgroup::{self, CgroupLayout, background},
};
use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

/// The cgroup of the daemon and its children, unless systemd runs the daemon.
const DAEMON: &str = "roost-daemon";
/// The daemon's CPU weight. All pods together have 100, which is the default.
const CPU_WEIGHT: u32 = 400;
/// The daemon's memory that the kernel never reclaims, and the amount that it reclaims only as a last resort, in MiB. Memory that
/// the daemon does not use stays available to containers.
const MEMORY_MIN_MIB: u64 = 128;
const MEMORY_LOW_MIB: u64 = 256;
/// The daemon's `oom_score_adj`. The OOM killer prefers any container, unless a process of Roost uses half of the memory.
const OOM_SCORE: &str = "-500";
const OOM_SCORE_FILE: &str = "/proc/self/oom_score_adj";

/// Gives the calling daemon and its future children their reserved share. The caller must have only one thread.
pub fn reserve_for_daemon() -> Result<()> {
    // Only a process with `CAP_SYS_RESOURCE` may lower its score, and Roost also runs without that.
    if has_oom_score(|score| score == 0) {
        let _ = fs::write(OOM_SCORE_FILE, OOM_SCORE);
    }
    if is_service(&fs::read_to_string("/proc/self/cgroup").unwrap_or_default()) {
        return Ok(());
    }
    let layout = CgroupLayout::detect()?;
    let directory = create(&layout, DAEMON)?;
    let write = |file: &str, value: u64| write_file(&directory.join(file), &value.to_string());
    if layout.is_v2() {
        write_file(&directory.with_file_name("cgroup.subtree_control"), "+cpu +memory")?;
        write("cpu.weight", CPU_WEIGHT.into())?;
        write("memory.min", MEMORY_MIN_MIB << 20)?;
        write("memory.low", MEMORY_LOW_MIB << 20)?;
    } else {
        write("cpu.shares", (CPU_WEIGHT * cgroup::limits::CPU_SHARES / 100).into())?;
    }
    join(&layout, &directory)
}

/// Moves the calling helper process, which must have only one thread, out of the daemon's reserved share. A helper that cannot
/// move still does its work. One that background work has started goes on yielding to workloads.
pub fn leave_reserve() {
    reset_oom_score();
    background::join_helpers(background::is_inherited());
}

/// Gives up the daemon's protection from the OOM killer, which no container may inherit.
pub(crate) fn reset_oom_score() {
    if has_oom_score(|score| score < 0) {
        let _ = fs::write(OOM_SCORE_FILE, "0");
    }
}

/// Removes the cgroups of the daemon and its helpers. Processes that are still in them move to the root cgroup.
pub fn remove_reserve() -> Result<()> {
    let layout = CgroupLayout::detect()?;
    for directory in [DAEMON, background::HELPERS, background::BACKGROUND].into_iter().flat_map(|name| layout.directories(name)) {
        for pid in cgroup::processes_in(&directory) {
            // The process may have exited. If it could not be moved, the removal fails.
            let _ = fs::write(directory.with_file_name("cgroup.procs"), pid.to_string());
        }
    }
    [DAEMON, background::HELPERS, background::BACKGROUND].into_iter().try_for_each(|name| layout.remove(name))
}

fn has_oom_score(wanted: fn(i32) -> bool) -> bool {
    fs::read_to_string(OOM_SCORE_FILE).is_ok_and(|text| text.trim().parse().is_ok_and(wanted))
}

/// Whether the content of `/proc/self/cgroup` names a systemd service. Its cgroup and its limits belong to systemd.
fn is_service(cgroups: &str) -> bool {
    cgroups.lines().any(|line| line.ends_with(".service") && (line.starts_with("0::") || line.contains(":name=systemd:")))
}

/// Creates a cgroup at the top of the hierarchy that has the CPU controller, unless it exists.
fn create(layout: &CgroupLayout, name: &str) -> Result<PathBuf> {
    let directory =
        layout.hierarchy("cpu").ok_or_else(|| Error::text("this server's kernel has no cpu cgroup controller"))?.join(name);
    match fs::create_dir(&directory) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(Error::io("create", &directory, error)),
        _ => Ok(directory),
    }
}

/// Moves the calling process to a cgroup. [`super::join`] explains why `tasks` is used on v1.
fn join(layout: &CgroupLayout, directory: &Path) -> Result<()> {
    write_file(&directory.join(if layout.is_v2() { "cgroup.procs" } else { "tasks" }), "0")
}

fn write_file(file: &Path, value: &str) -> Result<()> {
    fs::write(file, value).map_err(|e| Error::io("write", file, e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_systemd_unit_reserves_the_same_share() {
        let unit = include_str!("../../../../../dist/roost.service");
        let share =
            [format!("CPUWeight={CPU_WEIGHT}"), format!("MemoryMin={MEMORY_MIN_MIB}M"), format!("MemoryLow={MEMORY_LOW_MIB}M")];
        for wanted in share.iter().map(String::as_str).chain(["Slice=-.slice"]) {
            assert!(unit.lines().any(|line| line == wanted), "{wanted}");
        }
    }

    #[test]
    fn a_daemon_in_a_service_is_told_from_one_in_a_login_session() {
        assert!(is_service("0::/roost.service\n") && is_service("3:cpu:/\n1:name=systemd:/system.slice/roost.service\n"));
        assert!(!is_service("0::/user.slice/user-0.slice/user@0.service/app.slice/term.scope\n") && !is_service("0::/init\n"));
    }
}
