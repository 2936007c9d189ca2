//! Tears down a sandbox, whatever state it is in.

use crate::{
    cgroup::Cgroups,
    error::{Result, SandboxError},
    layout::{Layout, Lock},
    state::State,
};
use nix::mount::{MntFlags, umount2};
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The number of attempts to remove a directory that a process may still be writing to.
const MAX_REMOVE_ATTEMPTS: u32 = 5;
/// The number of files that are removed at once.
const REMOVE_THREADS: usize = 32;

/// Kills a sandbox's processes and removes all its resources except the lock. Succeeds if they are already gone.
pub fn destroy(layout: &Layout) -> Result<()> {
    let groups = Cgroups::find()?;
    // Kill the init processes first, so that the kernel kills everything else in their servers. An unreadable state file does no
    // harm, because all processes are also found by cgroup.
    if let Ok(state) = State::load(layout) {
        groups.kill_inits(&layout.cgroup, &state.processes().collect::<Vec<_>>())?;
    }
    if groups.exists(&layout.cgroup) {
        groups.kill(&layout.cgroup)?;
        groups.remove(&layout.cgroup)?;
    }
    unmount_below(&layout.dir)?;
    empty_in_parallel(&[&layout.dir]);
    remove_dir(&layout.dir)
}

/// Removes what it can from directories that no process uses. On a disk that discards each freed block at once, a single thread
/// would wait for minutes.
fn empty_in_parallel(dirs: &[&Path]) {
    let listed = dirs.iter().filter(|dir| !dir.is_symlink()).filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
    let entries: Vec<_> = listed.map(|entry| (entry.path(), entry.file_type().is_ok_and(|kind| kind.is_dir()))).collect();
    if entries.is_empty() {
        return;
    }
    empty_in_parallel(&entries.iter().filter(|(_, is_dir)| *is_dir).map(|(path, _)| path.as_path()).collect::<Vec<_>>());
    let remove = |(path, is_dir): &(PathBuf, bool)| drop(if *is_dir { fs::remove_dir(path) } else { fs::remove_file(path) });
    std::thread::scope(|scope| {
        for part in entries.chunks(entries.len().div_ceil(REMOVE_THREADS)) {
            // The caller removes what is left, and reports why it cannot.
            let _ = std::thread::Builder::new().spawn_scoped(scope, move || part.iter().for_each(remove));
        }
    });
}

/// Removes the lock file, and the base directory if this was the last sandbox.
pub fn remove_lock(layout: &Layout, lock: Lock) -> Result<()> {
    lock.remove()?;
    match fs::remove_dir(&layout.base) {
        Err(error)
            if !matches!(
                error.kind(),
                io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotFound | io::ErrorKind::ResourceBusy
            ) =>
        {
            Err(SandboxError::io(format!("remove {}", layout.base.display()))(error))
        }
        _ => Ok(()),
    }
}

/// Removes a directory with its contents. Succeeds if it does not exist.
pub fn remove_dir(dir: &Path) -> Result<()> {
    let mut last = None;
    for _ in 0..MAX_REMOVE_ATTEMPTS {
        match fs::remove_dir_all(dir) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => last = Some(error),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    last.map_or(Ok(()), |error| Err(SandboxError::io(format!("remove {}", dir.display()))(error)))
}

/// Unmounts everything below `dir`, so that deleting it cannot reach into another file system. The sandbox mounts nothing there,
/// but the user may have.
fn unmount_below(dir: &Path) -> Result<()> {
    let table = fs::read_to_string("/proc/self/mountinfo").map_err(SandboxError::io("read /proc/self/mountinfo"))?;
    for point in mounts_below(&table, dir).into_iter().rev() {
        umount2(&point, MntFlags::MNT_DETACH).map_err(SandboxError::io(format!("unmount {}", point.display())))?;
    }
    Ok(())
}

/// Returns the mount points below a directory, in the order in which they were mounted.
fn mounts_below(mountinfo: &str, dir: &Path) -> Vec<PathBuf> {
    let points = mountinfo.lines().filter_map(|line| line.split(' ').nth(4)).map(|point| PathBuf::from(unescape(point)));
    points.filter(|point| point.starts_with(dir)).collect()
}

/// Decodes the octal escapes that `mountinfo` uses for whitespace and backslashes (proc(5)).
fn unescape(text: &str) -> String {
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")].iter().fold(text.to_owned(), |t, (a, b)| t.replace(a, b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn emptying_a_directory_follows_no_link() {
        let top = tempfile::tempdir().unwrap();
        let [inside, outside] = ["inside", "outside"].map(|name| top.path().join(name));
        for dir in [inside.join("a/b"), outside.clone()] {
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("file"), "").unwrap();
        }
        std::os::unix::fs::symlink(&outside, inside.join("a/link")).unwrap();
        empty_in_parallel(&[&inside]);
        assert_eq!([inside, outside].map(|dir| fs::read_dir(dir).unwrap().count()), [0, 1]);
    }

    #[test]
    fn only_mounts_below_the_directory() {
        let table = "1 0 8:1 / / rw - ext4 a rw\n2 1 0:1 / /x/a rw - tmpfs t rw\n3 2 0:2 / /x/a/b\\040c rw - tmpfs t rw\n4 1 0:3 / /x/ab rw - tmpfs t rw";
        assert_eq!(mounts_below(table, Path::new("/x/a")), [PathBuf::from("/x/a"), PathBuf::from("/x/a/b c")]);
    }
}
