//! Applies a system container's limits at each of its boots.
//!
//! When the system reboots, LXC creates its cgroups again from the configuration of the first start. That lacks the later changes of
//! the limits, the I/O settings and the limits of the cgroup `inner`. Roost keeps all of these in a file of paths and values, and a
//! hook writes them before each start of the init process.

use crate::{
    Result,
    cgroup::{CgroupLayout, block_io, limits::Setting, nested},
    record::write_file,
};
use model::spec::DiskIoLimits;
use std::path::{Path, PathBuf};

/// Returns the path of the file, given the container's LXC directory.
pub fn file_in(directory: &Path) -> PathBuf {
    directory.join("limits")
}

/// Returns the command for `lxc.hook.start-host`, which LXC runs with a shell. The hook never fails: some values are for I/O
/// schedulers that the disk does not use, and the others were checked when they were first applied.
pub fn hook(file: &Path) -> String {
    let file = file.display().to_string().replace('\'', r"'\''");
    format!(r#"/bin/sh -c 'while read -r file value; do echo "$value" >"$file"; done <"$0" 2>/dev/null; true' '{file}'"#)
}

/// The limits of one container, as the hook is to write them.
pub struct BootLimits<'a> {
    pub layout: &'a CgroupLayout,
    /// The path of the container's cgroup.
    pub cgroup: &'a str,
    pub settings: Vec<Setting>,
    pub disks: &'a DiskIoLimits,
}

impl BootLimits<'_> {
    /// Saves the limits in the container's LXC directory.
    pub fn save(&self, directory: &Path) -> Result<()> {
        let mut all = Vec::new();
        for (controller, file, value) in &self.settings {
            let Some(own) = self.layout.hierarchy(controller).map(|root| root.join(self.cgroup)) else { continue };
            // On v1 the cpuset of `inner` does not follow its parent's.
            let is_shown = if self.layout.is_v2() { nested::INNER_LIMITS.contains(file) } else { *controller == "cpuset" };
            all.extend(is_shown.then(|| (own.join(nested::INNER).join(file), value.clone())));
            all.push((own.join(file), value.clone()));
        }
        if !self.layout.is_v2() {
            // The memory limit is refused while it exceeds the limit on memory plus swap, which comes after it. So is a
            // cpuset of `inner` that exceeds its parent's.
            all.extend_from_within(..);
        }
        all.extend(block_io::system_writes(self.layout, self.cgroup, self.disks)?);
        let lines: Vec<_> =
            all.iter().map(|(file, value)| format!("{} {}\n", file.display(), value.replace('\n', " "))).collect();
        write_file(&file_in(directory), lines.concat().as_bytes())
    }
}
