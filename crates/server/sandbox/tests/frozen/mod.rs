//! Tests killing a server while one of its containers is being frozen, as an agent does for a snapshot.
//!
//! On cgroups v1 a frozen process cannot die, and the server's init waits for it. On v2 a frozen process can be killed, so these
//! tests cover only v1.

use crate::test_bed::{TestBed, eventually, stdout_of};
use sandbox::{Sandbox, SandboxError};
use std::{
    fs,
    path::{Path, PathBuf},
};

const FREEZER: &str = "/sys/fs/cgroup/freezer";

/// Keeps a process frozen in a cgroup outside its sandbox, to simulate a busy machine on which it dies only some time after a
/// kill.
struct Delay {
    group: PathBuf,
    /// The process's original freezer cgroup.
    home: PathBuf,
    pid: i32,
}

impl Delay {
    fn freeze_process(pid: i32) -> Self {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
        let home = Path::new(FREEZER).join(groups.lines().find_map(|line| line.split_once(":freezer:/")).unwrap().1);
        let delay = Self { group: Path::new(FREEZER).join(format!("roost-test-delay-{pid}")), home, pid };
        fs::create_dir(&delay.group).unwrap();
        fs::write(delay.group.join("cgroup.procs"), pid.to_string()).unwrap();
        freeze(&delay.group);
        delay
    }
}

impl Drop for Delay {
    /// Moves the process back to its original cgroup, where it runs again.
    fn drop(&mut self) {
        let _ = fs::write(self.home.join("cgroup.procs"), self.pid.to_string());
        let _ = fs::remove_dir(&self.group);
    }
}

fn has_state(group: &Path, state: &str) -> bool {
    fs::read_to_string(group.join("freezer.state")).unwrap().trim() == state
}

fn freeze(group: &Path) {
    eventually("the group is frozen", || {
        fs::write(group.join("freezer.state"), "FROZEN").unwrap();
        has_state(group, "FROZEN")
    });
}

fn ends_in_spite_of_a_late_freeze(end: fn(Sandbox) -> Result<(), SandboxError>) {
    assert!(Path::new(FREEZER).exists(), "this test needs the freezer of cgroups v1; `make test` skips it where that is missing");
    let bed = TestBed::new();
    let sandbox = bed.up(1);
    let script = format!("sleep 300 >/dev/null 2>&1 & mkdir {FREEZER}/x; echo $! >{FREEZER}/x/cgroup.procs");
    stdout_of(&sandbox, "s1", &["sh", "-c", &script]);
    let delay = Delay::freeze_process(crate::init_of(&bed, 0));
    let container = delay.home.join("x");
    freeze(&container);
    let ending = std::thread::spawn(move || end(sandbox));
    eventually("the container is thawed", || has_state(&container, "THAWED"));
    freeze(&container);
    drop(delay);
    ending.join().unwrap().unwrap();
    Sandbox::remove(bed.options.clone()).unwrap();
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

#[test]
fn a_late_freeze_does_not_hold_up_down() {
    ends_in_spite_of_a_late_freeze(Sandbox::down);
}

#[test]
fn a_late_freeze_does_not_hold_up_a_power_off() {
    ends_in_spite_of_a_late_freeze(|sandbox| sandbox.kill("s1"));
}
