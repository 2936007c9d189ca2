//! Host devices for containers: finds the requested device nodes and builds the device cgroup rules that allow them.

use crate::{Error, Result};
use model::spec::{DeviceRule, Privileges};
use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

/// The entries of `/dev` that are never taken from the host. A container has its own, or none.
const PER_CONTAINER: [&str; 15] = [
    "console",
    "fd",
    "full",
    "hugepages",
    "mqueue",
    "null",
    "ptmx",
    "pts",
    "random",
    "shm",
    "stderr",
    "stdin",
    "stdout",
    "tty",
    "urandom",
];
/// The major and minor numbers of the character devices that every container may use, as in Docker (moby, `oci/defaults.go`):
/// null, zero, full, random, urandom, tty, console, ptmx and the container's own ptys.
const DEFAULT_DEVICES: [(u32, Option<u32>); 9] =
    [(1, Some(3)), (1, Some(5)), (1, Some(7)), (1, Some(8)), (1, Some(9)), (5, Some(0)), (5, Some(1)), (5, Some(2)), (136, None)];
/// Maximum directory depth that is searched for device nodes.
const DEPTH_MAX: u32 = 8;

/// A host device node to expose in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The path on the host.
    pub source: PathBuf,
    /// The path in the container.
    pub target: String,
    /// The device type: `c` (character) or `b` (block).
    pub kind: &'static str,
    /// The major and minor number.
    pub numbers: (u32, u32),
    /// The permission bits of the node.
    pub mode: u32,
    /// The uid and gid of the node.
    pub owner: (u32, u32),
    /// The device cgroup permissions: any of `r` (read), `w` (write) and `m` (mknod).
    pub access: String,
}

impl Node {
    /// Whether the node's path in the container is below `/dev`. There the node can be created with `mknod`, which leaves the
    /// host's node untouched.
    pub fn is_in_dev(&self) -> bool {
        self.target.starts_with("/dev/")
    }
}

/// Returns the device nodes that `rights` requests. A privileged container gets all of the host's devices.
pub fn find(rights: &Privileges) -> Result<Vec<Node>> {
    let mut all = Vec::new();
    for device in &rights.devices {
        let source = fs::canonicalize(&device.source)
            .map_err(|_| Error::text(format!("there is no device {} on this server", device.source)))?;
        let found = find_nodes(&source, &device.target, &device.access, DEPTH_MAX);
        if found.is_empty() {
            return Err(Error::text(format!("{} is neither a device nor a directory of devices", device.source)));
        }
        all.extend(found);
    }
    if rights.privileged {
        let every = find_nodes(Path::new("/dev"), "/dev", "rwm", DEPTH_MAX);
        all.extend(every.into_iter().filter(|node| !rights.devices.iter().any(|device| device.target == node.target)));
    }
    Ok(all)
}

/// Returns the device at `source`, or the devices in that directory down to `depth` levels.
fn find_nodes(source: &Path, target: &str, access: &str, depth: u32) -> Vec<Node> {
    let Ok(about) = fs::symlink_metadata(source) else { return Vec::new() };
    if about.is_dir() && depth > 0 {
        let entries = fs::read_dir(source).into_iter().flatten().flatten();
        let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort_unstable();
        let own = |name: &str| source == Path::new("/dev") && (PER_CONTAINER.contains(&name) || name.starts_with('.'));
        let inside = |name: &String| format!("{}/{name}", target.trim_end_matches('/'));
        let others = names.iter().filter(|name| !own(name));
        return others.flat_map(|name| find_nodes(&source.join(name), &inside(name), access, depth - 1)).collect();
    }
    let kind = match about.file_type() {
        kind if kind.is_char_device() => "c",
        kind if kind.is_block_device() => "b",
        _ => return Vec::new(),
    };
    vec![Node {
        source: source.to_owned(),
        target: target.to_owned(),
        kind,
        numbers: (libc::major(about.rdev()), libc::minor(about.rdev())),
        mode: about.mode() & 0o7777,
        owner: (about.uid(), about.gid()),
        access: access.to_owned(),
    }]
}

/// Returns the allow list for a container's device cgroup. `mknod` is allowed for every device, because creating a node does not
/// permit opening it.
pub fn cgroup_rules(rights: &Privileges, nodes: &[Node]) -> Vec<DeviceRule> {
    let rule = |kind, major, minor, access: &str| DeviceRule { kind, major, minor, access: access.to_owned() };
    if rights.privileged {
        return vec![rule('a', None, None, "rwm")];
    }
    let made = ['b', 'c'].map(|kind| rule(kind, None, None, "m"));
    let usable = DEFAULT_DEVICES.iter().map(|(major, minor)| rule('c', Some(*major), *minor, "rwm"));
    let asked = nodes.iter().map(|node| {
        let kind = if node.kind == "b" { 'b' } else { 'c' };
        rule(kind, Some(node.numbers.0), Some(node.numbers.1), &node.access)
    });
    made.into_iter().chain(usable).chain(asked).chain(rights.device_rules.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::spec::Device;

    #[test]
    fn devices_and_directories_are_found_and_other_paths_rejected() {
        let device = |source: &str, target: &str| Privileges {
            devices: vec![Device { source: source.to_owned(), target: target.to_owned(), access: "r".to_owned() }],
            ..Privileges::default()
        };
        let found = find(&device("/dev/zero", "/dev/nought")).unwrap();
        let seen: Vec<_> =
            found.iter().map(|node| (node.target.as_str(), node.kind, node.numbers, node.access.as_str())).collect();
        assert_eq!(seen, [("/dev/nought", "c", (1, 5), "r")]);
        assert!(find(&device("/dev/pts", "/dev/theirs")).unwrap().iter().any(|node| node.target == "/dev/theirs/ptmx"));
        for (path, words) in [("/dev/nonesuch", "there is no device"), ("/proc/version", "neither a device")] {
            assert!(find(&device(path, path)).unwrap_err().to_string().contains(words), "{path}");
        }
        assert!(find(&Privileges::default()).unwrap().is_empty());
    }

    #[test]
    fn a_privileged_container_gets_all_but_per_container_devices() {
        let all = find(&Privileges { privileged: true, ..Privileges::default() }).unwrap();
        assert!(all.iter().all(|node| node.target.starts_with("/dev/") && !node.target.starts_with("/dev/pts")));
        assert!(!all.iter().any(|node| node.target == "/dev/null"));
    }
}
