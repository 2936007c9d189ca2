//! The cgroup of one command that was run in a container: all that it has started is in there, whatever it calls itself and whoever its
//! parent is by now, so that nothing of it is left when it has to end.
//!
//! It lies below the container's own, in one hierarchy only, and limits nothing.

use crate::{
    Error, Result,
    cgroup::{self, CgroupLayout},
    sys::{self, procfs},
};
use std::{fs, os::fd::AsFd as _, path::PathBuf, time::Duration};

/// Shortest pause between looks at what is left, and how many of it the longest is.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_BACKOFF: u32 = 25;
/// What hears that nobody wants it any more has so many looks to end in its own way: a second.
const HANGUP_POLLS: u32 = 32;
/// Then so many to die: ten seconds. What is held still, or waits for a disk, dies later.
const KILL_POLLS: u32 = 210;
/// Looks at a cgroup that the kernel has not let go of yet.
const MAX_REMOVE_ATTEMPTS: u32 = 100;
/// Rounds of looking for what a command has started while it was moved.
const MAX_ADOPT_ROUNDS: u32 = 50;

/// A command's cgroup.
pub struct ExecCgroup {
    layout: CgroupLayout,
    /// The container's.
    parent: String,
    own: String,
}

impl ExecCgroup {
    /// Makes one for a command in the container with this cgroup.
    pub fn create(container: &str) -> Result<Self> {
        let layout = CgroupLayout::detect()?;
        // What a system container sees of its cgroup, and may change.
        let inner = format!("{container}/inner");
        let parent = if layout.tracking_dir(&inner).is_dir() { inner } else { container.to_owned() };
        let own = format!("{parent}/exec-{:08x}", u32::from_be_bytes(base::env::random_bytes()));
        let directory = layout.tracking_dir(&own);
        fs::create_dir(&directory).map_err(|e| Error::io("make the command's cgroup", &directory, e))?;
        Ok(Self { layout, parent, own })
    }

    /// What a process writes 0 into to be in the container's cgroups and in this one.
    pub fn open_join_files(&self) -> Result<Vec<fs::File>> {
        self.layout.open_join_files(&self.parent, &self.own)
    }

    fn directory(&self) -> PathBuf {
        self.layout.tracking_dir(&self.own)
    }

    fn processes(&self) -> Vec<i32> {
        cgroup::processes_in(&self.directory())
    }

    /// Whether nothing is left within so many looks, which become rarer.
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

    /// Takes in a process that runs already, with what it has started meanwhile: its family, and who has this in its environment, as those
    /// have that have left it.
    pub fn adopt(&self, first: i32, mark: &str) {
        let entrance = self.directory().join("cgroup.procs");
        for _ in 0..MAX_ADOPT_ROUNDS {
            let here = self.processes();
            let others =
                cgroup::processes_in(&self.layout.tracking_dir(&self.parent)).into_iter().filter(|pid| !here.contains(pid));
            let marked = others.filter(|pid| procfs::has_variable(*pid, mark));
            let outside: Vec<i32> =
                marked.chain(procfs::process_tree(first).into_iter().filter(|pid| !here.contains(pid))).collect();
            if outside.is_empty() {
                return;
            }
            // One that has ended meanwhile cannot be moved, and need not be.
            outside.iter().for_each(|pid| drop(fs::write(&entrance, pid.to_string())));
        }
    }

    fn signal(&self, signal: i32) {
        for process in self.processes().into_iter().filter_map(|pid| sys::pidfd(pid).ok()) {
            let _ = sys::pidfd_signal(process.as_fd(), signal);
        }
    }

    /// Ends all that is in it. What can hear a hang-up, as of a terminal that is closed, may tidy up first.
    pub fn terminate(&self, gently: bool) {
        if gently {
            self.signal(libc::SIGHUP);
            if self.is_empty_within(HANGUP_POLLS, || {}) {
                return;
            }
        }
        self.is_empty_within(KILL_POLLS, || self.signal(libc::SIGKILL));
    }

    /// Removes it. What the command has left running, as a service that it was to start, is the container's from now on. A cgroup that
    /// cannot be removed goes with the container's.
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
