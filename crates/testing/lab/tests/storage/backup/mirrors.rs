//! Tests the copies of volumes that are kept from one backup run to the next.

use super::{RESTIC, assert_no_leftovers, repository, retry_until_ok, run_idle, sh, wait_for_volumes};
use crate::{TIMEOUT, drivers::shell_on, fails, ok, tree, volume_dir};
use lab::{Lab, eventually};
use nix::libc;
use std::{ffi::CString, fs::File, io::Read as _, os::fd::FromRawFd as _, time::Duration};

fn wait_for_mirrors(lab: &Lab, names: &str) {
    eventually(TIMEOUT, &format!("the mirrors are {names:?}"), || shell_on(lab, "s1", "ls backup-mirrors") == names);
}

#[test]
fn a_run_reads_only_what_changed_and_mirrors_go_when_unneeded() {
    let lab = &Lab::with_tiny(1);
    let (to, data) = (repository(lab), volume_dir(lab, "s1", "data"));
    run_idle(lab, "user", "-v data:/data", "echo one > /data/edited");
    tree::fill(&data);
    ok(lab, "volume add other --server s1");
    wait_for_volumes(lab, 2);
    ok(lab, &format!("backup add other --prove-every 1d --to {to}"));
    // Files that have changed in the last two seconds are read again in the next run.
    std::thread::sleep(Duration::from_secs(2));
    ok(lab, &format!("backup add container/user --prove-every 1d --to {to}"));
    wait_for_mirrors(lab, "data\nother\n");

    shell_on(lab, "s1", "cd volumes/data; cp -p edited new; echo two > edited; touch -r new edited; mv fifo renamed");
    let reads = ReadWatch::new(lab, &["volumes/data/shared/plain", "backup-mirrors/data/data/shared/plain"]);
    ok(lab, "backup run user");
    assert!(!reads.has_fired(), "neither Roost nor restic reads an unchanged file");
    assert_eq!(sh(lab, "s1", &format!("{RESTIC} dump --no-lock latest /volumes/data/edited")).stdout, "two\n");
    ok(lab, "backup restore user --only volume/data --as back");
    assert_eq!(tree::describe(&volume_dir(lab, "s1", "back")), tree::describe(&data));
    assert!(reads.has_fired());

    ok(lab, "backup delete user");
    wait_for_mirrors(lab, "other\n");
    shell_on(lab, "s1", "mv volumes/other away");
    fails(lab, "backup run other", 3, "has vanished");
    shell_on(lab, "s1", "mv away volumes/other");
    ok(lab, "backup run other");
    wait_for_mirrors(lab, "other\n");
    retry_until_ok(lab, &["volume rm other"]);
    wait_for_mirrors(lab, "");
    assert_no_leftovers(lab, "s1");
}

/// Notices when any process reads one of several files.
struct ReadWatch(File);

impl ReadWatch {
    fn new(lab: &Lab, files: &[&str]) -> Self {
        // SAFETY: the call takes no pointers.
        let descriptor = unsafe { libc::inotify_init1(libc::IN_NONBLOCK | libc::IN_CLOEXEC) };
        for file in files {
            let path = CString::new(format!("{}/lib/agent/{file}", lab.server_dir("s1").display())).unwrap();
            // SAFETY: the path is a valid C string.
            assert!(unsafe { libc::inotify_add_watch(descriptor, path.as_ptr(), libc::IN_ACCESS) } >= 0, "{path:?}");
        }
        // SAFETY: the descriptor is open, and has no other owner.
        Self(unsafe { File::from_raw_fd(descriptor) })
    }

    fn has_fired(&self) -> bool {
        (&self.0).read(&mut [0; 4096]).is_ok_and(|length| length > 0)
    }
}
