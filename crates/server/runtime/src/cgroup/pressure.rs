//! Reads how long processes have waited for the processor, for memory and for disks (the kernel's accounting/psi.rst).

use super::CgroupLayout;
use driver::counters::Waits;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

/// The most threads of a pod whose waits are read on v1.
const MAX_THREADS: usize = 512;

/// Returns the waits of the whole server.
pub fn of_server() -> Waits {
    read(|resource| Path::new("/proc/pressure").join(resource))
}

/// Returns the waits of a cgroup and its descendants.
pub fn of_cgroup(layout: &CgroupLayout, path: &str) -> Waits {
    if layout.is_v2() {
        return read(|resource| layout.tracking_dir(path).join(format!("{resource}.pressure")));
    }
    // Version 1 has no pressure files. The scheduler counts each thread's time in a run queue (scheduler/sched-stats.rst).
    let threads = layout.processes(path).into_iter().filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok()).flatten();
    let queued = |thread: fs::DirEntry| fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').nth(1)?.parse().ok();
    Waits { cpu: threads.flatten().take(MAX_THREADS).filter_map(queued).map(Duration::from_nanos).sum(), ..Waits::default() }
}

fn read(file: impl Fn(&str) -> PathBuf) -> Waits {
    let [cpu, memory, disk] =
        ["cpu", "memory", "io"].map(|resource| total(&fs::read_to_string(file(resource)).unwrap_or_default()));
    Waits { cpu, memory, disk }
}

/// Returns the time in which some process has waited. It ends the first line of a pressure file.
fn total(text: &str) -> Duration {
    let micros = text.lines().next().and_then(|line| line.rsplit_once("total=")?.1.parse().ok());
    Duration::from_micros(micros.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pressure_files_of_v2_are_read() {
        let top = tempfile::tempdir().unwrap();
        let text = "some avg10=1.50 avg60=0.31 avg300=0.06 total=7000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=2000\n";
        fs::write(top.path().join("io.pressure"), text).unwrap();
        let waits = of_cgroup(&CgroupLayout::V2 { mount: top.path().to_owned() }, "");
        assert_eq!(waits, Waits { disk: Duration::from_millis(7), ..Waits::default() });
    }
}
