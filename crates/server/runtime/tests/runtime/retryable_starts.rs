//! Tests that a start is retryable when the pod is not at fault: the disk is full, or a process is killed before it executes the
//! program.

use crate::test_bed::TestBed;
use driver::runtime::PodState;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

/// A small tmpfs that stays mounted until this value is dropped.
struct Disk(PathBuf);

impl Disk {
    fn mount_at(place: &Path) -> Self {
        mount(Some("small"), place, Some("tmpfs"), MsFlags::empty(), Some("size=16m,nr_inodes=2000,mode=711")).unwrap();
        Self(place.to_owned())
    }

    /// Runs `work` while the disk has only `free` inodes left.
    fn with_free_inodes<T>(&self, free: u32, work: impl FnOnce() -> T) -> T {
        let filled = self.0.join("filled");
        fs::create_dir(&filled).unwrap();
        (0_u32..).take_while(|number| File::create(filled.join(number.to_string())).is_ok()).for_each(drop);
        (0..free).for_each(|number| fs::remove_file(filled.join(number.to_string())).unwrap());
        let done = work();
        fs::remove_dir_all(&filled).unwrap();
        done
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).unwrap_or_else(|error| eprintln!("{}: {error}", self.0.display()));
    }
}

/// At whichever step a start runs out of inodes, the error is retryable, and a retry succeeds once inodes are free.
pub fn a_start_on_a_full_disk_is_retryable(bed: &mut TestBed) {
    let disk = Disk::mount_at(&bed.options.state_dir);
    for free in 0.. {
        let pod = bed.pod("sleep 600");
        let Err(error) = disk.with_free_inodes(free, || bed.rt().ensure(&pod)) else {
            assert!(free > 0, "a start must fail without free inodes");
            break;
        };
        assert!(error.retryable, "with {free} files: {}", error.message);
        assert_eq!(bed.rt().ensure(&pod).unwrap().state, PodState::Running, "with {free} files, then with all");
        bed.rt().remove(pod.id).unwrap();
    }
    for status in bed.rt().observe().unwrap() {
        bed.rt().remove(status.id).unwrap();
    }
}

/// The error is retryable whichever process is killed, at any moment of the start.
#[test]
fn a_start_that_was_killed_may_work_later() {
    let bed = TestBed::app();
    let mut refused = 0;
    for millis in 0..60 {
        let (pod, ours) = (bed.pod("sleep 600"), bed.options.run_dir.clone());
        let result = std::thread::scope(|scope| {
            // The newest process is the one that becomes the container. Until `execve` it has the shim's command line.
            scope.spawn(move || {
                std::thread::sleep(Duration::from_millis(millis));
                crate::test_bed::shims(&ours).last().map(|pid| kill(Pid::from_raw(*pid), Signal::SIGKILL))
            });
            bed.rt().ensure(&pod)
        });
        if let Err(error) = result {
            assert!(error.retryable, "killed after {millis} ms: {}", error.message);
            refused += 1;
        }
        bed.rt().remove(pod.id).unwrap();
    }
    assert!(refused > 0, "none was killed while it was being started");
}
