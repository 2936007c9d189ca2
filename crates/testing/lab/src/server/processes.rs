//! Finds and signals a server's processes from the host.

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{collections::BTreeMap, fs};

/// A process identified by PID and start time, so that a reused PID is not mistaken for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// The PID in the host's namespace.
    pub pid: i32,
    /// The start time, in clock ticks since boot.
    pub start: u64,
    /// Program and arguments.
    pub argv: Vec<String>,
}

impl Process {
    /// Whether this is a `roost` process whose first argument is `word`.
    pub fn is_roost(&self, word: &str) -> bool {
        let own = self.argv.first().is_some_and(|program| program.rsplit('/').next() == Some("roost"));
        own && self.argv.get(1).is_some_and(|first| first == word)
    }

    /// Whether this is a member's etcd, or the `roost` process that is about to execute it.
    pub fn is_store(&self) -> bool {
        self.is_roost("store") || self.argv.first().is_some_and(|program| program.rsplit('/').next() == Some("etcd"))
    }

    /// Whether the process is still running.
    pub fn is_alive(&self) -> bool {
        start_time(self.pid) == Some(self.start)
    }

    /// Sends a signal if the process is still running.
    pub fn try_signal(&self, signal: Signal) {
        if self.is_alive() {
            // Ignore errors, because the process may exit at any moment.
            let _ = kill(Pid::from_raw(self.pid), signal);
        }
    }

    /// Sends a signal. Panics if the process has exited.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        assert!(self.is_alive(), "process {} ended before it could be sent {signal}", self.pid);
        kill(Pid::from_raw(self.pid), signal).unwrap_or_else(|error| panic!("send {signal} to {}: {error}", self.pid));
    }
}

/// Returns the start time of a process in clock ticks since boot, or `None` if the process does not exist or is a zombie.
pub fn start_time(pid: i32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = text.rsplit_once(") ")?.1.split(' ');
    (fields.next()? != "Z").then_some(())?;
    // The start time is field 22 in proc(5). The iterator is at field 4, just after the state.
    fields.nth(18)?.parse().ok()
}

fn parent(pid: i32) -> Option<i32> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    text.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

/// Returns the process `top` and all its descendants.
pub fn process_tree(top: i32) -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let parents: BTreeMap<i32, i32> = pids.filter_map(|pid| Some((pid, parent(pid)?))).collect();
    let is_below = |pid: i32| std::iter::successors(Some(pid), |pid| parents.get(pid).copied()).take(64).any(|pid| pid == top);
    parents.keys().filter(|pid| is_below(**pid)).filter_map(|pid| read_process(*pid)).collect()
}

fn read_process(pid: i32) -> Option<Process> {
    let argv = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let argv = argv.split(|byte| *byte == 0).filter(|word| !word.is_empty());
    let argv = argv.map(|word| String::from_utf8_lossy(word).into_owned()).collect();
    Some(Process { pid, start: start_time(pid)?, argv })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_tree_includes_the_root_and_its_children() {
        let own = i32::try_from(std::process::id()).unwrap();
        let mut child = std::process::Command::new("/bin/sleep").arg("60").spawn().unwrap();
        let found = process_tree(own);
        let sleeping = found.iter().find(|process| process.pid == i32::try_from(child.id()).unwrap()).unwrap().clone();
        assert!(found.iter().any(|process| process.pid == own) && sleeping.is_alive());
        sleeping.signal(Signal::SIGKILL);
        child.wait().unwrap();
        assert!(!sleeping.is_alive());
    }
}
