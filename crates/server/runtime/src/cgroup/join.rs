//! Joins v1 cgroups without waiting for an RCU grace period.
//!
//! Writing a pid to `cgroup.procs` takes a system-wide lock, and the first writer after a pause waits for an RCU grace period.
//! That takes 7 to 30 ms on an idle machine, as long as all the rest of a container's start. A single-threaded process that moves
//! itself by writing 0 to `tasks` does not take this lock (kernel/cgroup/cgroup.c, `cgroup_procs_write_start`). This is fast from
//! Linux 5.5, and still correct on older kernels. Only v1 has `tasks`, so on v2 libcontainer joins the cgroup in its usual way.
//!
//! libcontainer would look up each hierarchy and join the cgroups again, which takes a sixth of the start time. To prevent that,
//! the v1 hierarchies are replaced in our mount namespace by an empty v2 hierarchy, in which `cgroup.procs` is a regular file.

use crate::{Error, Result, cgroup::CgroupLayout, paths::create_private_dir, record::write_file};
use nix::mount::{MsFlags, mount};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The controllers that libcontainer supports (OCI runtime specification, "Control groups").
const CONTROLLERS: [&str; 12] =
    ["blkio", "cpu", "cpuacct", "cpuset", "devices", "freezer", "hugetlb", "memory", "net_cls", "net_prio", "perf_event", "pids"];
/// The cpuset files that must be non-empty before a process can join the cgroup (cgroup-v1/cpusets.rst).
const CPUSET: [&str; 2] = ["cpuset.cpus", "cpuset.mems"];

/// The path at which libcontainer expects the cgroup mounts.
const ROOT: &str = "/sys/fs/cgroup";

/// Moves the v1 hierarchies from `/sys/fs/cgroup` to `place`, and mounts an empty v2 hierarchy on `/sys/fs/cgroup`. Returns the
/// new layout. The caller's mount namespace must be private.
pub fn relocate_v1_mounts(layout: CgroupLayout, place: &Path) -> Result<CgroupLayout> {
    if matches!(layout, CgroupLayout::V2 { .. }) {
        return Ok(layout);
    }
    create_private_dir(place)?;
    mount(Some(ROOT), place, None::<&str>, MsFlags::MS_MOVE, None::<&str>).map_err(|e| Error::io("move cgroups to", place, e))?;
    let layout = layout.rebase(Path::new(ROOT), place);
    let shown = match &layout {
        // Bind-mount the existing v2 hierarchy, because mounting cgroup2 again takes the same slow kernel lock as moving a
        // process.
        CgroupLayout::V1 { unified: Some(mounted), .. } => {
            mount(Some(mounted), ROOT, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        }
        _ => {
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
            mount(Some("cgroup2"), ROOT, Some("cgroup2"), flags, None::<&str>)
        }
    };
    shown.map_err(|e| Error::io("mount cgroup2 on", Path::new(ROOT), e))?;
    Ok(layout)
}

/// The calling process's temporary membership of a container's cgroups.
#[derive(Default)]
pub struct Membership {
    /// The parents of the container's cgroups. The process moves there when it leaves those cgroups.
    parents: Vec<PathBuf>,
    /// The dummy v2 cgroup that libcontainer sees instead of the real ones.
    decoy: Option<PathBuf>,
}

impl Membership {
    /// Creates the cgroup `path` in each relocated v1 hierarchy and joins it, so that child processes start there. The regular
    /// file `stand_in` is mounted over `cgroup.procs` of a dummy v2 cgroup, so that libcontainer's own attempt to join has no
    /// effect.
    pub fn enter(layout: &CgroupLayout, path: &str, stand_in: &Path) -> Result<Self> {
        let mut entered = Self::default();
        let CgroupLayout::V1 { mounts, .. } = layout else { return Ok(entered) };
        for (hierarchy, controllers) in mounts {
            if !controllers.iter().any(|controller| CONTROLLERS.contains(&controller.as_str())) {
                continue;
            }
            let directory = hierarchy.join(path);
            fs::create_dir_all(&directory).map_err(|e| Error::io("create", &directory, e))?;
            if controllers.iter().any(|controller| controller == "cpuset") {
                CPUSET.iter().try_for_each(|file| inherit(hierarchy, path, file))?;
            }
            move_to(&directory)?;
            entered.parents.extend(directory.parent().map(Path::to_owned));
        }
        write_file(stand_in, b"")?;
        let decoy = Path::new(ROOT).join(path);
        fs::create_dir_all(&decoy).map_err(|e| Error::io("create", &decoy, e))?;
        let covered = decoy.join("cgroup.procs");
        mount(Some(stand_in), &covered, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(|e| Error::io("mount a file on", &covered, e))?;
        entered.decoy = Some(decoy);
        Ok(entered)
    }

    /// Leaves the container's cgroups, so that the calling process does not count against its limits.
    pub fn leave(self) -> Result<()> {
        // Remove the container's dummy cgroup and the pod's above it. The pod's is busy while another container is being created.
        // Any leftovers are removed with the pod's other cgroups.
        for directory in self.decoy.iter().flat_map(|decoy| decoy.ancestors().take(2)) {
            let _ = fs::remove_dir(directory);
        }
        self.parents.iter().try_for_each(|directory| move_to(directory))
    }
}

fn move_to(directory: &Path) -> Result<()> {
    let tasks = directory.join("tasks");
    fs::write(&tasks, "0").map_err(|e| Error::io("enter", &tasks, e))
}

/// Walks from the hierarchy's root down to `path`, and copies the parent's value into `file` wherever it is empty.
fn inherit(hierarchy: &Path, path: &str, file: &str) -> Result<()> {
    let read = |path: &Path| fs::read_to_string(path).map_err(|e| Error::io("read", path, e));
    let mut directory = hierarchy.to_owned();
    let mut above = read(&directory.join(file))?;
    for part in Path::new(path) {
        directory.push(part);
        let own = directory.join(file);
        let text = read(&own)?;
        if text.trim().is_empty() {
            fs::write(&own, above.trim()).map_err(|e| Error::io("write", &own, e))?;
        } else {
            above = text;
        }
    }
    Ok(())
}
