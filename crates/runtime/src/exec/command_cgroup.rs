//! The cgroup of one exec command. It holds every process that the command starts, even after reparenting, so that all of them
//! can be killed.
//!
//! It is a child of the container's cgroup, exists in only one hierarchy and sets no limits.

use crate::{
    Error, Result,
    cgroup::{self, CgroupLayout},
    sys::{self, procfs},
};
use std::{collections::BTreeSet, fs, os::fd::AsFd as _, path::PathBuf, time::Duration};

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
    own: String,
}

impl ExecCgroup {
    /// Creates a cgroup for a command below the container's cgroup.
    pub fn create(container: &str) -> Result<Self> {
        let layout = CgroupLayout::detect()?;
        // A system container sees, and may change, only the child cgroup `inner`, so the command's cgroup goes below that.
        let inner = format!("{container}/inner");
        let parent = if layout.tracking_dir(&inner).is_dir() { inner } else { container.to_owned() };
        let own = format!("{parent}/exec-{:08x}", u32::from_be_bytes(base::env::random_bytes()));
        let directory = layout.tracking_dir(&own);
        fs::create_dir(&directory).map_err(|e| Error::io("make the command's cgroup", &directory, e))?;
        Ok(Self { layout, parent, own })
    }

    /// Opens the files to which a process writes 0 to join the container's cgroups and this one.
    pub fn open_join_files(&self) -> Result<Vec<fs::File>> {
        self.layout.open_join_files(&self.parent, &self.own)
    }

    fn directory(&self) -> PathBuf {
        self.layout.tracking_dir(&self.own)
    }

    fn processes(&self) -> Vec<i32> {
        cgroup::processes_in(&self.directory())
    }

    /// Whether the cgroup becomes empty within `polls` polls at growing intervals. Calls `meanwhile` after each poll that finds a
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
    pub fn adopt(&self, first: Option<i32>, mark: &str) {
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

    /// Kills all processes in the cgroup. If `gently` is set, they first get SIGHUP, as when a terminal closes, and some time to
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
