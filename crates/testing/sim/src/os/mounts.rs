//! Removes the mounts of a run. An agent that runs as root mounts a real tmpfs for a pod's shared memory.

use std::{ffi::CString, fs, path::Path};

/// Unmounts everything below a directory when it is dropped, so that the directory can be deleted.
pub struct UnmountOnDrop<'a>(pub &'a Path);

impl Drop for UnmountOnDrop<'_> {
    fn drop(&mut self) {
        let table = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let points = table.lines().rev().filter_map(|line| line.split(' ').nth(1));
        for point in points.filter(|point| Path::new(point).starts_with(self.0)).flat_map(CString::new) {
            // SAFETY: The argument is a valid C string that outlives the call.
            unsafe { libc::umount2(point.as_ptr(), libc::MNT_DETACH) };
        }
    }
}
