//! Keeps mmdebstrap's temporary tree in memory.
//!
//! dpkg replaces every extracted file and syncs its database for every package, and the tree is deleted once it is archived. On
//! a disk, that can take as long as the rest of the work.

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use std::{
    ffi::{CStr, CString},
    fs,
    os::unix::{ffi::OsStrExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
};

/// The least available memory with which the tree is kept in memory, in KiB. A base system and its package lists need a quarter.
const MIN_AVAILABLE_KIB: u64 = 1 << 20;

/// Gives the command a tmpfs on `dir`, in a mount namespace that ends with it. The command uses the disk if memory is short or
/// the mount fails.
pub fn use_memory(command: &mut Command, dir: &Path) {
    let Some(options) = fs::read_to_string("/proc/meminfo").ok().and_then(|text| mount_options(&text)) else { return };
    let (Ok(dir), Ok(options)) = (CString::new(dir.as_os_str().as_bytes()), CString::new(options)) else { return };
    let prepare = move || {
        let _ = mount_privately(&dir, &options);
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec, and only makes system calls with strings that were allocated before.
    unsafe { command.pre_exec(prepare) };
}

fn mount_privately(dir: &CStr, options: &CStr) -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(None::<&CStr>, c"/", None::<&CStr>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&CStr>)?;
    mount(Some(c"tmpfs"), dir, Some(c"tmpfs"), MsFlags::empty(), Some(options))
}

/// Returns the options of a tmpfs that leaves a quarter of the available memory free, or `None` if too little is available.
fn mount_options(meminfo: &str) -> Option<String> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    let available: u64 = line.split_whitespace().next()?.parse().ok()?;
    (available >= MIN_AVAILABLE_KIB).then(|| format!("mode=755,size={}k", available / 4 * 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_short_of_memory_uses_its_disk() {
        let options = |available: u64| mount_options(&format!("MemTotal: 8000000 kB\nMemAvailable:   {available} kB\n"));
        assert_eq!(options(2_000_000).as_deref(), Some("mode=755,size=1500000k"));
        assert_eq!((options(700_000), mount_options("")), (None, None));
    }
}
