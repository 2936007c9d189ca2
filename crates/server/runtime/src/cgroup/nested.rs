//! Shows a container's limits in the v2 cgroups below its own: `inner` of a system container, and those of exec commands.
//!
//! The container's cgroup enforces the limits on all of them. But many language runtimes size their heaps and thread pools from the
//! files of their own cgroup alone, and a system container cannot even see the cgroups above `inner`.

use crate::cgroup::{CgroupLayout, children};
use std::{fs, path::Path};

/// The child of a system container's cgroup in which the container runs.
pub const INNER: &str = "inner";
/// The start of the name of an exec command's cgroup.
pub const EXEC_PREFIX: &str = "exec-";
/// The limits that are copied. `pids.max` is not, because systemd would give each service only 15 % of it.
pub const VISIBLE_LIMITS: [&str; 3] = ["memory.max", "memory.swap.max", "cpu.max"];
/// The limits of `inner`. Its memory is protected only if it has a reservation too.
pub const INNER_LIMITS: [&str; 4] = [VISIBLE_LIMITS[0], VISIBLE_LIMITS[1], VISIBLE_LIMITS[2], "memory.low"];

/// Copies the limits of the container's cgroup `path` to the cgroups that Roost has created below it.
pub fn copy_limits(layout: &CgroupLayout, path: &str) {
    let CgroupLayout::V2 { mount } = layout else { return };
    let (container, inner) = (mount.join(path), mount.join(path).join(INNER));
    copy(&container, &inner, &INNER_LIMITS);
    for child in [children(&container), children(&inner)].concat() {
        if child.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(EXEC_PREFIX.as_bytes())) {
            copy(&container, &child, &VISIBLE_LIMITS);
        }
    }
}

/// Copies cgroup files. Errors are ignored: the container decides which controllers the target has, and a command may have exited.
pub fn copy(from: &Path, to: &Path, files: &[&str]) {
    for file in files {
        let _ = fs::read(from.join(file)).and_then(|value| fs::write(to.join(file), value));
    }
}
