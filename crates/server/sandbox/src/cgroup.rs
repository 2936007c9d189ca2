//! The cgroups of a sandbox, in every hierarchy of the machine: `roost-sandbox/<sandbox>/<server>`.
//!
//! *Invariant:* no cgroup outside `roost-sandbox` is changed. The one exception is a machine with only cgroups v2, where
//! controllers must be enabled for `roost-sandbox`.

use crate::{
    error::{Result, SandboxError},
    process::{self, Process, wait_until},
};
use nix::sys::signal::Signal;
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The timeout for killed processes to exit and for empty cgroups to be removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The cgroup v2 controllers that are enabled for servers, if the machine has them.
const CONTROLLERS: [&str; 6] = ["cpu", "cpuset", "io", "memory", "pids", "hugetlb"];
/// The number of attempts to create a cgroup. Taking down another sandbox may remove the shared parent at the same time.
const MAX_CREATE_ATTEMPTS: u32 = 8;

/// A mounted cgroup hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hierarchy {
    /// The hierarchy's mount point.
    pub mount: PathBuf,
    /// The mount options that identify a v1 hierarchy (`cpu,cpuacct`, `name=systemd`), or `None` for the v2 hierarchy.
    pub options: Option<String>,
}

impl Hierarchy {
    fn is_cpuset(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.split(',').any(|option| option == "cpuset"))
    }

    /// Whether this is the unified (v2) hierarchy.
    pub fn is_unified(&self) -> bool {
        self.options.is_none()
    }
}

/// Lists the cgroup hierarchies that are mounted in this process's namespace.
pub fn hierarchies() -> Result<Vec<Hierarchy>> {
    let text = fs::read_to_string("/proc/self/mountinfo").map_err(SandboxError::io("read /proc/self/mountinfo"))?;
    Ok(parse(&text))
}

/// Parses the hierarchies in a `mountinfo` table (proc(5)). Each is listed once, and mounts of a subtree are skipped.
fn parse(mountinfo: &str) -> Vec<Hierarchy> {
    let mut found: Vec<Hierarchy> = Vec::new();
    for hierarchy in mountinfo.lines().filter_map(parse_line) {
        if !found.iter().any(|known| known.options == hierarchy.options) {
            found.push(hierarchy);
        }
    }
    found
}

fn parse_line(line: &str) -> Option<Hierarchy> {
    let (mount, filesystem) = line.split_once(" - ")?;
    let mut mount = mount.split(' ').skip(3);
    let (root, point) = (mount.next()?, mount.next()?);
    let mut filesystem = filesystem.split(' ');
    let (kind, options) = (filesystem.next()?, filesystem.nth(1)?);
    let options = match kind {
        "cgroup2" => None,
        "cgroup" => Some(identifying_options(options)),
        _ => return None,
    };
    (root == "/").then(|| Hierarchy { mount: point.into(), options })
}

/// Keeps the mount options that identify a hierarchy, and drops the generic ones.
fn identifying_options(options: &str) -> String {
    const GENERIC_OPTIONS: [&str; 7] = ["rw", "ro", "xattr", "clone_children", "noprefix", "none", "cpuset_v2_mode"];
    let names = |option: &&str| !GENERIC_OPTIONS.contains(option) && !option.starts_with("release_agent=");
    options.split(',').filter(names).collect::<Vec<_>>().join(",")
}

/// Operates on a sandbox's cgroups in all hierarchies at once.
pub struct Cgroups {
    hierarchies: Vec<Hierarchy>,
}

impl Cgroups {
    /// Discovers the hierarchies that are mounted in this process's namespace.
    pub fn find() -> Result<Self> {
        Ok(Self { hierarchies: hierarchies()? })
    }

    /// Creates a cgroup in every hierarchy, and returns its directories.
    pub fn create(&self, group: &str) -> Result<Vec<PathBuf>> {
        self.hierarchies.iter().map(|hierarchy| create_in_hierarchy(hierarchy, group)).collect()
    }

    /// Returns the directory of a cgroup in the v2 hierarchy, if the machine has one.
    pub fn unified(&self, group: &str) -> Option<PathBuf> {
        self.hierarchies.iter().find(|h| h.is_unified()).map(|h| h.mount.join(group))
    }

    fn directories(&self, group: &str) -> impl Iterator<Item = PathBuf> {
        self.hierarchies.iter().map(move |h| h.mount.join(group)).filter(|dir| dir.is_dir())
    }

    /// Whether the cgroup exists in any hierarchy.
    pub fn exists(&self, group: &str) -> bool {
        self.directories(group).next().is_some()
    }

    fn members(&self, group: &str) -> Vec<i32> {
        let mut pids: Vec<i32> = self.directories(group).flat_map(|dir| tree(&dir)).flat_map(|dir| members(&dir)).collect();
        pids.sort_unstable();
        pids.dedup();
        pids
    }

    /// Thaws the cgroup and its descendants, because the v1 freezer blocks even `SIGKILL`.
    fn thaw(&self, group: &str) {
        for dir in self.directories(group).flat_map(|dir| tree(&dir)) {
            let state = dir.join("freezer.state");
            if fs::read_to_string(&state).is_ok_and(|now| now.trim() != "THAWED") {
                let _ = fs::write(state, "THAWED");
            }
        }
    }

    /// Kills the init processes of the servers in `group`, and waits until they are dead.
    ///
    /// An init process exits only after all other processes of its server, including frozen ones. A server's agent may still
    /// freeze a container just before the agent dies, so the cgroup is thawed again on every poll.
    pub fn kill_inits(&self, group: &str, inits: &[Process]) -> Result<()> {
        inits.iter().for_each(|process| process.signal(Signal::SIGKILL));
        let mut alive = None;
        wait_until(REMOVAL_TIMEOUT, || {
            self.thaw(group);
            alive = inits.iter().find(|process| process.is_alive());
            alive.is_none()
        });
        alive.map_or(Ok(()), |process| {
            Err(SandboxError::RemovalTimeout { what: format!("process {}", process.pid), seconds: REMOVAL_TIMEOUT.as_secs() })
        })
    }

    /// Waits until the cgroup and its descendants have no processes. Returns false on timeout.
    pub fn wait_empty(&self, group: &str) -> bool {
        wait_until(REMOVAL_TIMEOUT, || {
            self.thaw(group);
            self.members(group).is_empty()
        })
    }

    /// Repeatedly kills every process in the cgroup and its descendants, until none is left.
    pub fn kill(&self, group: &str) -> Result<()> {
        let empty = wait_until(REMOVAL_TIMEOUT, || {
            let members = self.members(group);
            members.iter().for_each(|pid| kill_member(*pid, group));
            self.thaw(group);
            members.is_empty()
        });
        if empty { Ok(()) } else { Err(removal_timeout_error(group)) }
    }

    /// Removes the cgroup and its descendants from every hierarchy.
    pub fn remove(&self, group: &str) -> Result<()> {
        let gone = wait_until(REMOVAL_TIMEOUT, || {
            self.directories(group).for_each(|dir| tree(&dir).iter().rev().for_each(|dir| drop(fs::remove_dir(dir))));
            !self.exists(group)
        });
        // The parent cgroups are shared with other sandboxes, so removing them succeeds only for the last one.
        for dir in self.hierarchies.iter().map(|h| h.mount.join(group)) {
            let above = dir.ancestors().skip(1).take(Path::new(group).components().count().saturating_sub(1));
            above.take_while(|dir| fs::remove_dir(dir).is_ok()).for_each(drop);
        }
        if gone { Ok(()) } else { Err(removal_timeout_error(group)) }
    }
}

fn removal_timeout_error(group: &str) -> SandboxError {
    SandboxError::RemovalTimeout { what: format!("control group {group}"), seconds: REMOVAL_TIMEOUT.as_secs() }
}

fn create_in_hierarchy(hierarchy: &Hierarchy, group: &str) -> Result<PathBuf> {
    let dir = hierarchy.mount.join(group);
    let mut last = io::Error::other("not tried");
    for _ in 0..MAX_CREATE_ATTEMPTS {
        match create_levels(hierarchy, group) {
            Ok(()) => return Ok(dir),
            Err(error) => last = error,
        }
    }
    Err(SandboxError::io(format!("make control group {}", dir.display()))(last))
}

fn create_levels(hierarchy: &Hierarchy, group: &str) -> io::Result<()> {
    let mut above = hierarchy.mount.clone();
    for level in Path::new(group) {
        if hierarchy.is_unified() {
            enable_controllers(&above);
        }
        let dir = above.join(level);
        match fs::create_dir(&dir) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        if hierarchy.is_cpuset() {
            fill_cpuset(&above, &dir)?;
        }
        above = dir;
    }
    Ok(())
}

/// Enables this cgroup's controllers for its children. A controller that cannot be enabled is skipped, and setting its limits
/// fails later.
pub fn enable_controllers(dir: &Path) {
    let has = fs::read_to_string(dir.join("cgroup.controllers")).unwrap_or_default();
    let on = fs::read_to_string(dir.join("cgroup.subtree_control")).unwrap_or_default();
    let listed = |list: &str, name: &str| list.split_ascii_whitespace().any(|word| word == name);
    for controller in CONTROLLERS.iter().filter(|name| listed(&has, name) && !listed(&on, name)) {
        let _ = fs::write(dir.join("cgroup.subtree_control"), format!("+{controller}"));
    }
}

/// Copies the parent's CPUs and memory nodes to a v1 cpuset cgroup, which accepts no process without them (kernel documentation,
/// cgroup-v1/cpusets, 1.6).
fn fill_cpuset(above: &Path, dir: &Path) -> io::Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        if fs::read_to_string(dir.join(file))?.trim().is_empty() {
            fs::write(dir.join(file), fs::read_to_string(above.join(file))?.trim())?;
        }
    }
    fs::write(dir.join("cgroup.clone_children"), "1")
}

/// Lists a cgroup's directory and all its descendants, parents first.
fn tree(top: &Path) -> Vec<PathBuf> {
    let mut found = vec![top.to_owned()];
    let mut next = 0;
    while let Some(dir) = found.get(next) {
        let below = fs::read_dir(dir).into_iter().flatten().flatten();
        let below: Vec<PathBuf> = below.filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path()).collect();
        found.extend(below);
        next += 1;
    }
    found
}

/// Lists the pids that are directly in this cgroup. Processes outside this PID namespace appear as 0 and are skipped.
fn members(dir: &Path) -> Vec<i32> {
    let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|line| line.trim().parse().ok()).filter(|pid| *pid > 0).collect()
}

/// Opens a pidfd for the process, and kills it only if it is then still in the cgroup. That guards against pid reuse.
fn kill_member(pid: i32, group: &str) {
    let Some(handle) = process::pidfd(pid) else { return };
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    if groups.lines().any(|line| is_within(line, group)) {
        process::send(&handle, Signal::SIGKILL);
    }
}

/// Whether a line of `/proc/<pid>/cgroup` (cgroups(7)) names this cgroup or one of its descendants.
fn is_within(line: &str, group: &str) -> bool {
    let path = line.splitn(3, ':').nth(2).unwrap_or_default().trim_start_matches('/');
    path.strip_prefix(group).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID: &str = "\
31 23 0:28 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755
32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw,relatime shared:9 - cgroup cgroup rw,cpu,cpuacct
40 31 0:37 / /sys/fs/cgroup/systemd rw,relatime - cgroup cgroup rw,xattr,release_agent=/lib/x,name=systemd
41 31 0:38 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw
50 31 0:29 /docker/1 /mnt/a rw - cgroup cgroup rw,cpu,cpuacct
51 31 0:38 / /mnt/b rw - cgroup2 none rw,nsdelegate";

    #[test]
    fn each_hierarchy_once_and_whole() {
        let found: Vec<_> = parse(HYBRID).into_iter().map(|h| (h.mount.display().to_string(), h.options)).collect();
        let expected = [
            ("/sys/fs/cgroup/cpu,cpuacct".to_owned(), Some("cpu,cpuacct".to_owned())),
            ("/sys/fs/cgroup/systemd".to_owned(), Some("name=systemd".to_owned())),
            ("/sys/fs/cgroup/unified".to_owned(), None),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn only_the_group_itself_and_what_is_below() {
        assert!(is_within("0::/roost-sandbox/a", "roost-sandbox/a"));
        assert!(is_within("4:cpu,cpuacct:/roost-sandbox/a/s1/x", "roost-sandbox/a"));
        assert!(!is_within("0::/roost-sandbox/ab", "roost-sandbox/a"));
        assert!(!is_within("0::/", "roost-sandbox/a"));
    }

    #[test]
    fn makes_kills_and_removes_as_root() {
        let groups = Cgroups::find().unwrap();
        let group = format!("roost-sandbox/unit-{}/a/b", std::process::id());
        let dirs = groups.create(&group).unwrap();
        assert!(!dirs.is_empty() && groups.exists(&group));
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        for dir in &dirs {
            fs::write(dir.join("cgroup.procs"), child.id().to_string()).unwrap();
        }
        assert_eq!(groups.members(&group), [child.id() as i32]);
        groups.kill(&group).unwrap();
        assert!(!child.wait().unwrap().success());
        groups.remove(&group).unwrap();
        let sandbox = format!("roost-sandbox/unit-{}", std::process::id());
        assert!(!groups.exists(&sandbox));
    }
}
