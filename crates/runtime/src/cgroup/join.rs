//! Entering cgroups without waiting for the kernel.
//!
//! Who writes a process's number into `cgroup.procs` takes a lock over all processes of the machine, and the first to do so in a while
//! waits for an RCU grace period before: 7 to 30 ms on an idle machine, as long as everything else of a container's start. A process of
//! one thread that writes 0 into `tasks`, and so moves itself, takes no such lock (kernel/cgroup/cgroup.c, `cgroup_procs_write_start`;
//! Linux 5.5 and newer, and right before). Only v1 has `tasks` for processes: on v2 the library does as it always does.
//!
//! The library would do the same once more, after it has looked up each hierarchy, which takes a sixth of a start. So in our mount
//! namespace it finds an empty v2 hierarchy where those of v1 are, and there a plain file for `cgroup.procs`.

use crate::{Error, Result, cgroup::CgroupLayout, paths::create_private_dir, record::write_file};
use nix::mount::{MsFlags, mount};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Controllers the library knows of (OCI runtime specification, "Control groups").
const CONTROLLERS: [&str; 12] =
    ["blkio", "cpu", "cpuacct", "cpuset", "devices", "freezer", "hugetlb", "memory", "net_cls", "net_prio", "perf_event", "pids"];
/// Files of a cpuset that must say something before a process can enter (cgroup-v1/cpusets.rst).
const CPUSET: [&str; 2] = ["cpuset.cpus", "cpuset.mems"];

/// Where the library looks for cgroups.
const ROOT: &str = "/sys/fs/cgroup";

/// Moves the hierarchies of v1 from where the library looks for them to `place`, and leaves an empty one of v2 there. Says where they are
/// now. Our mount namespace must be private.
pub fn relocate_v1_mounts(layout: CgroupLayout, place: &Path) -> Result<CgroupLayout> {
    if matches!(layout, CgroupLayout::V2 { .. }) {
        return Ok(layout);
    }
    create_private_dir(place)?;
    mount(Some(ROOT), place, None::<&str>, MsFlags::MS_MOVE, None::<&str>).map_err(|e| Error::io("move cgroups to", place, e))?;
    let layout = layout.rebase(Path::new(ROOT), place);
    let shown = match &layout {
        // To mount the hierarchy anew takes the same lock, and as long, as moving a process.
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

/// The calling process in the cgroups of a container.
#[derive(Default)]
pub struct Membership {
    /// Where to go when it leaves.
    parents: Vec<PathBuf>,
    /// What the library was shown instead.
    decoy: Option<PathBuf>,
}

impl Membership {
    /// Makes the cgroup at `path` in each hierarchy that was set aside, and enters it; what the calling process starts from now on is born
    /// there. The library writes to the file `stand_in`, and to no purpose.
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

    /// Leaves them, so that the calling process counts against no limit of the container.
    pub fn leave(self) -> Result<()> {
        // The pod's is in use as long as another container of it is being made. What is left is removed with the pod's other cgroups.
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

/// Fills the file in every cgroup from the hierarchy's root down to `path`, where it is empty, with what is above.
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
