//! Removes the cgroups that a pod's last run has left behind.
//!
//! LXC creates its cgroups below that of process 1, and refuses to start if one of them exists. It removes them itself, unless it
//! is killed.

use super::CgroupLayout;
use crate::Result;
use std::collections::BTreeSet;

impl CgroupLayout {
    /// Kills the processes of the cgroup `path` and removes it, both below the root and below the cgroup of process 1.
    pub fn clear(&self, path: &str) -> Result<()> {
        let of_init = std::fs::read_to_string("/proc/1/cgroup").unwrap_or_default();
        let mut places = locations(&of_init, path);
        places.retain(|path| self.directories(path).iter().any(|directory| directory.try_exists().unwrap_or(true)));
        places.iter().try_for_each(|path| self.kill(path).and_then(|()| self.remove_pod(path)))
    }
}

/// Returns the places where the cgroup `path` may be, given the contents of `/proc/1/cgroup`. LXC treats systemd's `init.scope` as
/// its parent. A path with `..` is outside the cgroup namespace.
fn locations(of_init: &str, path: &str) -> BTreeSet<String> {
    let bases = of_init.lines().filter_map(|line| line.splitn(3, ':').nth(2)).filter(|base| !base.starts_with("/.."));
    let below = |base: &str| format!("{}/{path}", base.trim_end_matches("/init.scope")).trim_start_matches('/').to_owned();
    bases.chain(["/"]).map(below).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroups_are_also_looked_for_below_that_of_process_1() {
        let found = |of_init| Vec::from_iter(locations(of_init, "roost/7"));
        assert_eq!(found("3:pids:/\n0::/init\n"), ["init/roost/7", "roost/7"]);
        for of_init in ["0::/init.scope\n", "0::/../other\n", ""] {
            assert_eq!(found(of_init), ["roost/7"]);
        }
    }
}
