//! Small tmpfs disks for servers, so that a test can quickly fill one server's disk without affecting the others.

use crate::{Lab, eventually};
use nix::mount::{MsFlags, mount};
use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The timeout for restarting the servers on a loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

impl Lab {
    /// Moves each server's state directory to a tmpfs limited to `megabytes` and to `files` inodes. The servers are stopped
    /// briefly for this.
    #[track_caller]
    pub fn use_small_disks(&self, megabytes: u32, files: u32) {
        for server in self.servers() {
            self.sandbox(&["kill", &server]).run().assert_code(0);
            let (disk, before) = (self.server_dir(&server).join("lib"), self.files().join(format!("{server}-before")));
            copy(&disk, &before);
            let options = format!("size={megabytes}m,nr_inodes={files},mode=711");
            let mounted = mount(Some("small"), &disk, Some("tmpfs"), MsFlags::empty(), Some(options.as_str()));
            mounted.unwrap_or_else(|error| panic!("a small disk for {server}: {error}"));
            copy(&before, &disk);
        }
        for server in self.servers() {
            self.sandbox(&["start", &server]).run().assert_code(0);
        }
        eventually(START_TIMEOUT, "every server is back", || {
            self.roost(&["ls"]).code == 0
                && self.server_views().iter().all(|view| view.liveness == api::cluster::server::Liveness::Alive)
        });
    }
}

fn copy(from: &Path, to: &Path) {
    let all = from.join(".");
    let done = Command::new("cp").arg("--archive").args([all.as_path(), to]).status();
    assert!(
        done.as_ref().is_ok_and(std::process::ExitStatus::success),
        "copying {} to {}: {done:?}",
        from.display(),
        to.display()
    );
}

/// A guard that keeps a disk full until it is dropped.
pub struct FullDisk(PathBuf);

impl FullDisk {
    /// Uses up all free bytes and inodes of the file system at `disk`.
    #[track_caller]
    pub fn fill(disk: &Path) -> Self {
        let directory = disk.join("filled by a test");
        fs::create_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
        let block = vec![1; 1 << 20];
        for size in [block.len(), 4096] {
            let mut file = File::options().create(true).append(true).open(directory.join("bytes"));
            while file.as_mut().is_ok_and(|file| file.write_all(&block[..size]).is_ok()) {}
        }
        (0_u32..).take_while(|number| File::create(directory.join(number.to_string())).is_ok()).for_each(drop);
        Self(directory)
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        let gone = fs::remove_dir_all(&self.0);
        assert!(gone.is_ok() || std::thread::panicking(), "{}: {gone:?}", self.0.display());
    }
}
