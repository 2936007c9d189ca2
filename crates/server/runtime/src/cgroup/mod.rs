//! Control groups v1, hybrid and v2: locates a pod's cgroups, reads their counters, and freezes, kills and removes them.

pub mod background;
pub mod block_io;
pub mod boot_limits;
pub mod builds;
pub mod device_filter;
mod inherited;
pub mod join;
mod leftovers;
pub mod limits;
mod metrics;
pub mod nested;
pub mod pod;
pub mod pressure;
pub mod reserve;

use crate::{Error, Result, sys};
use driver::runtime::PodUsage;
use model::{Bytes, report::InstanceStats};
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

/// Maximum attempts to remove a cgroup. The kernel releases a cgroup shortly after its last process exits.
const MAX_REMOVE_ATTEMPTS: u32 = 2_000;
const RETRY_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of polls while waiting for a cgroup to become empty or frozen.
const MAX_KILL_ROUNDS: u32 = 10_000;
/// Maximum depth to which nested cgroups are traversed. A system container creates cgroups of its own.
const DEPTH_MAX: u32 = 16;
/// The v1 controllers that are mounted read-only in a container. Language runtimes read them to size their heaps and thread
/// pools.
const VISIBLE_V1: [&str; 5] = ["cpu", "cpuacct", "cpuset", "memory", "pids"];

/// The cgroup version and mount points of this server.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum CgroupLayout {
    /// Cgroups v1: each hierarchy has one or more controllers. In hybrid mode a v2 hierarchy is mounted too.
    V1 {
        /// The mount point and controllers of each hierarchy.
        mounts: Vec<(PathBuf, Vec<String>)>,
        /// The mount point of the v2 hierarchy in hybrid mode.
        unified: Option<PathBuf>,
        /// Whether the kernel supports swap limits.
        swap: bool,
    },
    /// Cgroups v2: a single unified hierarchy.
    V2 {
        /// The mount point of the hierarchy.
        mount: PathBuf,
    },
}

impl CgroupLayout {
    /// Detects the layout from the mounts in the caller's mount namespace.
    pub fn detect() -> Result<Self> {
        let path = Path::new("/proc/self/mountinfo");
        let text = fs::read_to_string(path).map_err(|e| Error::io("read", path, e))?;
        let mut layout = Self::parse(&text)?;
        let memory = layout.hierarchy("memory");
        if let (Self::V1 { swap, .. }, Some(memory)) = (&mut layout, memory) {
            *swap = memory.join("memory.memsw.limit_in_bytes").exists();
        }
        Ok(layout)
    }

    /// Parses the layout from the contents of `/proc/self/mountinfo` (proc_pid_mountinfo(5)).
    pub fn parse(mountinfo: &str) -> Result<Self> {
        let (mut mounts, mut unified) = (Vec::new(), None);
        for line in mountinfo.lines() {
            let Some((left, right)) = line.split_once(" - ") else { continue };
            let Some(point) = left.split(' ').nth(4).map(PathBuf::from) else { continue };
            let mut right = right.split(' ');
            match (right.next(), right.nth(1)) {
                (Some("cgroup"), Some(options)) => mounts.push((point, controllers(options))),
                (Some("cgroup2"), _) if unified.is_none() => unified = Some(point),
                _ => {}
            }
        }
        // If a hierarchy is mounted in several places, only the first mount is used.
        let mut seen = Vec::new();
        mounts.retain(|(_, controllers)| {
            !controllers.is_empty() && !seen.contains(controllers) && {
                seen.push(controllers.clone());
                true
            }
        });
        match (mounts.iter().any(|(_, c)| c.iter().any(|c| c == "pids")), unified) {
            (true, unified) => Ok(Self::V1 { mounts, unified, swap: false }),
            (false, Some(mount)) => Ok(Self::V2 { mount }),
            (false, None) => Err(Error::text("no cgroups are mounted: mount cgroup2 on /sys/fs/cgroup")),
        }
    }

    /// Returns the layout with the mount points below `from` moved below `to`.
    pub fn rebase(self, from: &Path, to: &Path) -> Self {
        let moved = |path: PathBuf| path.strip_prefix(from).map_or_else(|_| path.clone(), |rest| to.join(rest));
        match self {
            Self::V1 { mounts, unified, swap } => {
                let mounts = mounts.into_iter().map(|(point, controllers)| (moved(point), controllers)).collect();
                Self::V1 { mounts, unified: unified.map(moved), swap }
            }
            Self::V2 { mount } => Self::V2 { mount: moved(mount) },
        }
    }

    /// Returns the name of the layout: `v1`, `v2` or `hybrid`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::V1 { unified: None, .. } => "v1",
            Self::V1 { .. } => "hybrid",
            Self::V2 { .. } => "v2",
        }
    }

    /// Whether the server has only cgroups v2.
    pub const fn is_v2(&self) -> bool {
        matches!(self, Self::V2 { .. })
    }

    /// Returns the mount point of the hierarchy that has this controller.
    pub fn hierarchy(&self, controller: &str) -> Option<PathBuf> {
        match self {
            Self::V1 { mounts, .. } => {
                mounts.iter().find(|(_, all)| all.iter().any(|c| c == controller)).map(|(point, _)| point.clone())
            }
            Self::V2 { mount } => Some(mount.clone()),
        }
    }

    /// Whether the kernel has this controller, and has not been told to turn it off.
    pub fn has_controller(&self, controller: &str) -> bool {
        let Self::V2 { mount } = self else { return self.hierarchy(controller).is_some() };
        let listed = fs::read_to_string(mount.join("cgroup.controllers")).ok();
        listed.is_none_or(|text| text.split_whitespace().any(|own| own == controller))
    }

    fn roots(&self) -> Vec<&Path> {
        match self {
            Self::V1 { mounts, unified, .. } => {
                mounts.iter().map(|(point, _)| point).chain(unified).map(PathBuf::as_path).collect()
            }
            Self::V2 { mount } => vec![mount],
        }
    }

    /// Returns the directory of the cgroup `path` in every hierarchy, whether it exists or not.
    pub fn directories(&self, path: &str) -> Vec<PathBuf> {
        self.roots().into_iter().map(|root| root.join(path)).collect()
    }

    /// Creates the parent cgroup of all pods if it is missing (v2 only). libcontainer would create it too, but fails if a pod
    /// that starts at the same time creates it first.
    pub fn create_parent(&self, path: &str) -> Result<()> {
        let Self::V2 { mount } = self else { return Ok(()) };
        let shared = mount.join(path);
        fs::create_dir_all(&shared).map_err(|e| Error::io("create", &shared, e))
    }

    /// Returns the cgroup directories to mount in a container, as pairs of host path and container path.
    pub fn container_mounts(&self, path: &str) -> Vec<(PathBuf, String)> {
        match self {
            Self::V1 { .. } => {
                VISIBLE_V1.iter().filter_map(|c| Some((self.hierarchy(c)?.join(path), format!("/sys/fs/cgroup/{c}")))).collect()
            }
            Self::V2 { mount } => vec![(mount.join(path), "/sys/fs/cgroup".to_owned())],
        }
    }

    fn file(&self, controller: &str, path: &str, file: &str) -> Option<PathBuf> {
        self.hierarchy(controller).map(|root| root.join(path).join(file))
    }

    fn read_number(&self, controller: &str, path: &str, file: &str) -> u64 {
        let text = self.file(controller, path, file).and_then(|f| fs::read_to_string(f).ok());
        text.and_then(|t| t.trim().parse().ok()).unwrap_or(0)
    }

    /// Reads the value of `key` from a cgroup file with `key value` lines. Returns 0 if the file or key is missing.
    fn read_key(&self, controller: &str, path: &str, file: &str, key: &str) -> u64 {
        let text = self.file(controller, path, file).and_then(|f| fs::read_to_string(f).ok()).unwrap_or_default();
        parse_key(&text, key)
    }

    /// Returns the number of processes in this cgroup and its descendants that the OOM killer has killed.
    pub fn oom_kills(&self, path: &str) -> u64 {
        match self {
            // On v1 a kill counts only in the cgroup of the process, which is `inner` in a system container.
            Self::V1 { .. } => {
                let own = |path: &str| self.read_key("memory", path, "memory.oom_control", "oom_kill");
                own(path) + own(&format!("{path}/{}", nested::INNER))
            }
            Self::V2 { .. } => self.read_key("memory", path, "memory.events", "oom_kill"),
        }
    }

    /// Returns the number of OOM kills in all containers of a pod. On v1 each cgroup has its own counter, so they are summed.
    pub fn pod_oom_kills(&self, pod: &str) -> u64 {
        match self {
            Self::V1 { .. } => {
                let Some(root) = self.hierarchy("memory") else { return 0 };
                let own = |directory: PathBuf| Some(format!("{pod}/{}", directory.file_name()?.to_str()?));
                children(&root.join(pod)).into_iter().filter_map(own).map(|path| self.oom_kills(&path)).sum()
            }
            Self::V2 { .. } => self.oom_kills(pod),
        }
    }

    /// Returns the cgroup's memory usage, without inactive file cache, and its CPU time.
    pub fn usage(&self, path: &str) -> PodUsage {
        let (used, reclaimable, cpu_micros) = match self {
            Self::V1 { .. } => (
                self.read_number("memory", path, "memory.usage_in_bytes"),
                self.read_key("memory", path, "memory.stat", "total_inactive_file"),
                self.read_number("cpuacct", path, "cpuacct.usage") / 1000,
            ),
            Self::V2 { .. } => (
                self.read_number("memory", path, "memory.current"),
                self.read_key("memory", path, "memory.stat", "inactive_file"),
                self.read_key("cpu", path, "cpu.stat", "usage_usec"),
            ),
        };
        PodUsage { memory: Bytes(used.saturating_sub(reclaimable)), cpu_micros }
    }

    /// Returns the cgroup's resource usage. The network counters are left at zero.
    pub fn stats(&self, path: &str) -> InstanceStats {
        let PodUsage { memory, cpu_micros } = self.usage(path);
        let pids = u32::try_from(self.read_number("pids", path, "pids.current")).unwrap_or(u32::MAX);
        InstanceStats { memory, cpu_micros, pids, starved: self.pod_oom_kills(path), ..InstanceStats::default() }
    }

    /// Whether the cgroup is frozen or is being frozen.
    pub fn is_frozen(&self, path: &str) -> bool {
        match self {
            Self::V1 { .. } => {
                let text = self.file("freezer", path, "freezer.state").and_then(|f| fs::read_to_string(f).ok());
                text.is_some_and(|t| t.trim() != "THAWED")
            }
            Self::V2 { .. } => self.read_number("", path, "cgroup.freeze") == 1,
        }
    }

    /// Freezes or thaws all processes in the cgroup, and waits until the kernel has finished.
    pub fn freeze(&self, path: &str, frozen: bool) -> Result<()> {
        let (file, value) = match self {
            Self::V1 { .. } => ("freezer.state", if frozen { "FROZEN" } else { "THAWED" }),
            Self::V2 { .. } => ("cgroup.freeze", if frozen { "1" } else { "0" }),
        };
        let file = self.file("freezer", path, file).ok_or_else(|| Error::text("the freezer cgroup is not mounted"))?;
        fs::write(&file, value).map_err(|e| Error::io("write", &file, e))?;
        for _ in 0..MAX_KILL_ROUNDS {
            if self.has_freezer_state(path, frozen) {
                return Ok(());
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        Err(Error::text("not all processes froze in time; some are waiting for an unresponsive disk"))
    }

    /// Whether the cgroup has finished freezing (if `frozen` is set) or thawing.
    fn has_freezer_state(&self, path: &str, frozen: bool) -> bool {
        match self {
            Self::V1 { .. } => {
                let text = self.file("freezer", path, "freezer.state").and_then(|f| fs::read_to_string(f).ok());
                text.is_none_or(|t| t.trim() == if frozen { "FROZEN" } else { "THAWED" })
            }
            Self::V2 { .. } => self.read_key("", path, "cgroup.events", "frozen") == u64::from(frozen),
        }
    }

    /// Returns the pids in the cgroup and its descendants, as seen from the caller's PID namespace.
    pub fn processes(&self, path: &str) -> Vec<i32> {
        let mut all = Vec::new();
        for directory in self.directories(path) {
            collect(&directory, DEPTH_MAX, &mut all);
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Kills every process in the cgroup and its descendants, including any that are forked meanwhile, and waits until none is
    /// left.
    pub fn kill(&self, path: &str) -> Result<()> {
        for _ in 0..MAX_KILL_ROUNDS {
            let all = self.processes(path);
            if all.is_empty() {
                return Ok(());
            }
            for pid in all {
                if let Ok(process) = sys::pidfd(pid) {
                    use std::os::fd::AsFd as _;
                    let _ = sys::pidfd_signal(process.as_fd(), libc::SIGKILL);
                }
            }
            if self.is_frozen(path) {
                let _ = self.freeze(path, false);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        Err(Error::text(format!("processes in cgroup {path} survived being killed")))
    }

    /// Removes the cgroup and its descendants from every hierarchy. A missing cgroup is not an error.
    pub fn remove(&self, path: &str) -> Result<()> {
        self.directories(path).iter().try_for_each(|directory| remove_tree(directory, DEPTH_MAX))
    }

    /// Returns the directory for a cgroup that only tracks processes and sets no limits. On v1 it is in the freezer hierarchy (or
    /// else pids), because other software is least likely to read that one.
    pub fn tracking_dir(&self, path: &str) -> PathBuf {
        let root = self.hierarchy("freezer").or_else(|| self.hierarchy("pids")).unwrap_or_default();
        root.join(path)
    }

    /// Opens the files to which a single-threaded process writes `0` to join the cgroup `path`. In the one hierarchy that is used
    /// to track processes ([`CgroupLayout::tracking_dir`]), the process joins the child cgroup `own` instead.
    /// [`crate::cgroup::join`] explains why `cgroup.procs` is avoided where possible.
    pub fn open_join_files(&self, path: &str, own: &str) -> Result<Vec<fs::File>> {
        let kept = self.tracking_dir(own);
        let place = |root: &PathBuf| if kept.starts_with(root) { kept.clone() } else { root.join(path) };
        let files: Vec<PathBuf> = match self {
            Self::V1 { mounts, unified, .. } => {
                let own = mounts.iter().map(|(root, _)| place(root).join("tasks"));
                own.chain(unified.iter().map(|root| root.join(path).join("cgroup.procs"))).collect()
            }
            Self::V2 { mount } => vec![place(mount).join("cgroup.procs")],
        };
        let mut all = Vec::new();
        for file in files {
            match fs::OpenOptions::new().write(true).open(&file) {
                Ok(open) => all.push(open),
                // The cgroup may be missing from some hierarchies: LXC and libcontainer use only those with controllers.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(Error::io("open", &file, error)),
            }
        }
        Ok(all)
    }
}

/// Extracts the controller names from the mount options of a v1 hierarchy.
fn controllers(options: &str) -> Vec<String> {
    const OTHER_OPTIONS: [&str; 7] = ["rw", "ro", "none", "xattr", "clone_children", "noprefix", "release_agent"];
    options.split(',').filter(|o| !OTHER_OPTIONS.contains(o) && !o.starts_with("release_agent=")).map(str::to_owned).collect()
}

fn parse_key(text: &str, key: &str) -> u64 {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.trim().parse().ok()).unwrap_or(0)
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path()).collect()
}

/// Returns the pids in one cgroup directory and its descendants, as seen from the caller's PID namespace.
pub fn processes_in(directory: &Path) -> Vec<i32> {
    let mut all = Vec::new();
    collect(directory, DEPTH_MAX, &mut all);
    all
}

fn collect(directory: &Path, depth: u32, all: &mut Vec<i32>) {
    let text = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
    // Pid 0 stands for a process outside our PID namespace, which cannot belong to a pod.
    all.extend(text.lines().filter_map(|line| line.parse::<i32>().ok()).filter(|pid| *pid > 0));
    if depth > 0 {
        children(directory).iter().for_each(|child| collect(child, depth - 1, all));
    }
}

fn remove_tree(directory: &Path, depth: u32) -> Result<()> {
    if depth > 0 {
        for child in children(directory) {
            remove_tree(&child, depth - 1)?;
        }
    }
    let mut last = None;
    for _ in 0..MAX_REMOVE_ATTEMPTS {
        match fs::remove_dir(directory) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => last = Some(error),
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    Err(Error::io("remove the cgroup", directory, last.unwrap_or_else(std::io::Error::last_os_error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_is_detected_from_the_mounts() {
        let v2 = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        assert_eq!(CgroupLayout::parse(v2).unwrap().name(), "v2");
        let v1 = "31 30 0:27 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n\
                  32 30 0:28 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n";
        let layout = CgroupLayout::parse(v1).unwrap();
        assert_eq!(layout.name(), "v1");
        assert_eq!(layout.hierarchy("cpuacct"), Some(PathBuf::from("/sys/fs/cgroup/cpu,cpuacct")));
        let hybrid = format!("{v1}33 30 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n");
        assert_eq!(CgroupLayout::parse(&hybrid).unwrap().name(), "hybrid");
        assert!(CgroupLayout::parse("").is_err());
    }

    #[test]
    fn a_hierarchy_in_two_places_counts_once() {
        let twice = "31 30 0:27 / /a/pids rw - cgroup cgroup rw,pids\n32 30 0:27 / /b/pids rw - cgroup cgroup rw,pids\n";
        assert_eq!(CgroupLayout::parse(twice).unwrap().directories("x"), [PathBuf::from("/a/pids/x")]);
    }

    #[test]
    fn the_parent_cgroup_can_be_created_concurrently() {
        let top = tempfile::tempdir().unwrap();
        let layout = CgroupLayout::V2 { mount: top.path().to_owned() };
        std::thread::scope(|scope| {
            let all: Vec<_> = (0..8).map(|_| scope.spawn(|| layout.create_parent("roost/builds"))).collect();
            all.into_iter().for_each(|one| one.join().unwrap().unwrap());
        });
        assert!(top.path().join("roost/builds").is_dir());
    }

    #[test]
    fn keyed_values_are_whole_words() {
        assert_eq!(parse_key("oom_kill_disable 0\nunder_oom 0\noom_kill 3\n", "oom_kill"), 3);
        assert_eq!(parse_key("", "oom_kill"), 0);
    }
}
