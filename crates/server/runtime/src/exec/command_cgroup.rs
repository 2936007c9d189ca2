//! The cgroup of one exec command, and the means to find every process that the command starts, so that all of them can be killed.
//!
//! A command usually has a child of the container's cgroup to itself. On v1 that child exists in only one hierarchy, which has no
//! limits. On v2 it is the command's only cgroup, where programs look for their limits, so it gets a copy of the container's.
//!
//! A v2 cgroup that holds processes cannot give its children any limit files. The command then joins that cgroup itself, and its
//! processes are found by their ancestry.

use crate::{
    Error, Result,
    cgroup::{self, CgroupLayout, nested},
    sys::{self, procfs},
};
use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    os::{fd::AsFd as _, unix::process::CommandExt as _},
    path::PathBuf,
    process::Command,
    time::Duration,
};

/// The first interval between polls of the cgroup. Later intervals grow to at most `MAX_BACKOFF` times this value.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_BACKOFF: u32 = 25;
/// The number of polls (about one second) that processes get to exit after SIGHUP.
const HANGUP_POLLS: u32 = 32;
/// The number of polls (about ten seconds) to wait after SIGKILL. A process that is frozen or blocked on disk I/O dies later.
const KILL_POLLS: u32 = 210;
/// Maximum attempts to remove a cgroup that the kernel has not released yet.
const MAX_REMOVE_ATTEMPTS: u32 = 100;
/// Maximum number of scans for child processes that a command forked while it was being moved into its cgroup.
const MAX_ADOPT_ROUNDS: u32 = 50;

/// The cgroup that tracks the processes of one exec command.
pub struct ExecCgroup {
    layout: CgroupLayout,
    /// The path of the container's cgroup.
    parent: String,
    /// The path of the command's cgroup. It equals `parent` if the command has no cgroup to itself.
    own: String,
    /// The helper's child, from which the command descends.
    ancestor: Option<i32>,
    /// The environment entry that identifies the command's processes after they were reparented to a system container's init.
    mark: Option<String>,
}

impl ExecCgroup {
    /// Chooses the cgroup for a command in the container with the cgroup `container`, and creates it if necessary.
    pub fn create(container: &str) -> Result<Self> {
        let layout = CgroupLayout::detect()?;
        // A system container sees, and may change, only the child cgroup `inner`, so the command's cgroup goes below that.
        let inner = format!("{container}/{}", nested::INNER);
        let parent = if layout.tracking_dir(&inner).is_dir() { inner } else { container.to_owned() };
        let controllers = || fs::read_to_string(layout.tracking_dir(&parent).join("cgroup.subtree_control")).unwrap_or_default();
        if layout.is_v2() && controllers().trim().is_empty() {
            return Ok(Self { layout, own: parent.clone(), parent, ancestor: None, mark: None });
        }
        let own = format!("{parent}/{}{:08x}", nested::EXEC_PREFIX, u32::from_be_bytes(base::env::random_bytes()));
        let directory = layout.tracking_dir(&own);
        fs::create_dir(&directory).map_err(|e| Error::io("make the command's cgroup", &directory, e))?;
        if layout.is_v2() {
            nested::copy(&layout.tracking_dir(container), &directory, &nested::VISIBLE_LIMITS);
        }
        Ok(Self { layout, parent, own, ancestor: None, mark: None })
    }

    /// Records the reaper of a command in an application container. Every process of the command remains its descendant.
    pub fn track_reaper(&mut self, reaper: i32) {
        self.ancestor = Some(reaper);
    }

    /// Makes `lxc-attach` start in the command's cgroup on v2, so that the command is there from its first instruction.
    pub fn start_inside(&self, attach: &mut Command) -> Result<()> {
        if self.layout.is_v2() {
            let files = self.open_join_files()?;
            // SAFETY: the closure only makes system calls between fork and exec.
            unsafe { attach.pre_exec(move || files.iter().try_for_each(|mut file| file.write_all(b"0"))) };
        }
        Ok(())
    }

    /// Tracks the command that the `lxc-attach` process `attach` has started. `first` is `None` if the command has exited.
    pub fn track_attached(&mut self, attach: i32, first: Option<i32>, mark: String) {
        if self.layout.is_v2() {
            // `lxc-attach` is a process of the host, so it returns to the helper's cgroup. It may have exited already.
            let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
            if let Some(own) = cgroups.lines().find_map(|line| line.strip_prefix("0::/")) {
                let _ = fs::write(self.layout.tracking_dir(own).join("cgroup.procs"), attach.to_string());
            }
        } else {
            self.adopt(first, &mark);
        }
        (self.ancestor, self.mark) = (Some(attach), Some(mark));
    }

    /// Opens the files to which a process writes 0 to join the container's cgroups and this one.
    pub fn open_join_files(&self) -> Result<Vec<fs::File>> {
        self.layout.open_join_files(&self.parent, &self.own)
    }

    fn directory(&self) -> PathBuf {
        self.layout.tracking_dir(&self.own)
    }

    fn processes(&self) -> Vec<i32> {
        if self.own != self.parent {
            return cgroup::processes_in(&self.directory());
        }
        // Once the helper has reaped its child, the pid may belong to another process.
        let is_child = |pid: &i32| procfs::status_field(*pid, "PPid:") == Some(std::process::id().to_string());
        let mut all: Vec<i32> =
            self.ancestor.filter(is_child).into_iter().flat_map(|pid| procfs::process_tree(pid).split_off(1)).collect();
        if let Some(mark) = &self.mark {
            let others = cgroup::processes_in(&self.directory()).into_iter();
            all.extend(others.filter(|pid| procfs::has_variable(*pid, mark) == Some(true)));
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Whether all processes of the command exit within `polls` polls at growing intervals. Calls `meanwhile` after each poll that finds a
    /// process.
    fn is_empty_within(&self, polls: u32, mut meanwhile: impl FnMut()) -> bool {
        (0..polls).any(|look| {
            let empty = self.processes().is_empty();
            if !empty {
                meanwhile();
                std::thread::sleep(POLL_INTERVAL * (look + 1).min(MAX_BACKOFF));
            }
            empty
        })
    }

    /// Moves a command's process and its descendants into the cgroup. `first` is `None` if the process has exited. Descendants that
    /// were reparented are recognised by the environment entry `mark`.
    ///
    /// It scans until the container has no process of unknown origin, because a process can fork and exit between two scans.
    fn adopt(&self, first: Option<i32>, mark: &str) {
        let entrance = self.directory().join("cgroup.procs");
        let mut unrelated = BTreeSet::new();
        for _ in 0..MAX_ADOPT_ROUNDS {
            let in_container = cgroup::processes_in(&self.layout.tracking_dir(&self.parent));
            let (tree, here) = (first.map(procfs::process_tree).unwrap_or_default(), self.processes());
            let seen = in_container.iter().chain(&tree).copied();
            let unknown: BTreeSet<i32> = seen.filter(|pid| !here.contains(pid) && !unrelated.contains(pid)).collect();
            if unknown.is_empty() {
                return;
            }
            let mut must_wait = false;
            for pid in unknown {
                match if tree.contains(&pid) { Some(true) } else { procfs::has_variable(pid, mark) } {
                    // A process that has exited meanwhile cannot be moved, which is harmless.
                    Some(true) => drop(fs::write(&entrance, pid.to_string())),
                    Some(false) => drop(unrelated.insert(pid)),
                    None => must_wait = true,
                }
            }
            if must_wait {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }

    fn signal(&self, signal: i32) {
        for process in self.processes().into_iter().filter_map(|pid| sys::pidfd(pid).ok()) {
            let _ = sys::pidfd_signal(process.as_fd(), signal);
        }
    }

    /// Kills all processes of the command. If `gently` is set, they first get SIGHUP, as when a terminal closes, and some time to
    /// exit.
    pub fn terminate(&self, gently: bool) {
        if gently {
            self.signal(libc::SIGHUP);
            if self.is_empty_within(HANGUP_POLLS, || {}) {
                return;
            }
        }
        self.is_empty_within(KILL_POLLS, || self.signal(libc::SIGKILL));
    }

    /// Removes the cgroup. Processes that the command left running, such as a daemon that it started, move to the container's
    /// cgroup. If removal fails, the cgroup is removed later with the container's.
    pub fn remove(self) {
        if self.own == self.parent {
            return;
        }
        let (directory, above) = (self.directory(), self.layout.tracking_dir(&self.parent).join("cgroup.procs"));
        for attempt in 1..=MAX_REMOVE_ATTEMPTS {
            match fs::remove_dir(&directory) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {}
                _ => return,
            }
            self.processes().iter().for_each(|pid| drop(fs::write(&above, pid.to_string())));
            std::thread::sleep(POLL_INTERVAL * attempt.min(MAX_BACKOFF));
        }
    }
}
