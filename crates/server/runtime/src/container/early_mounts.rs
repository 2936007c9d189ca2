//! Makes the standard mounts at and below a container's `/dev` and `/sys` before libcontainer runs.
//!
//! libcontainer needs about 80 system calls for each mount, because any target may lie behind an image's symlinks. These targets
//! do not: the two directories are [checked](crate::rootfs::mount_points::check_required_paths), and all below them is new.

use crate::{
    Error, Result,
    sys::{self, MountChange},
};
use nix::{
    fcntl::OFlag,
    mount::{MsFlags, mount},
    sys::stat::{Mode, mkdirat},
};
use serde_json::Value;
use std::{
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd},
    path::Path,
};

/// Makes those of the leading mounts of an OCI configuration that need none of the container's namespaces, and removes them from
/// it. The caller must be in the pod's network and in a private mount namespace, and the container must have no user namespace.
pub fn make(config: &mut Value, root: &Path) -> Result<()> {
    let Some(mounts) = config["mounts"].as_array_mut() else { return Ok(()) };
    let root = sys::open_directory(root)?;
    take_early(mounts).iter().try_for_each(|entry| make_one(root.as_fd(), entry))
}

/// The standard mounts end with the files in `/etc`, so this never takes one that a user has requested.
fn take_early(mounts: &mut Vec<Value>) -> Vec<Value> {
    let end = mounts.iter().position(|entry| text(entry, "destination").starts_with("/etc/")).unwrap_or(0);
    let is_early = |entry: &mut Value| match text(entry, "type") {
        "tmpfs" | "devpts" | "sysfs" => true,
        // Only the v1 cgroups exist at this point.
        _ => text(entry, "destination").starts_with("/sys/fs/cgroup/"),
    };
    mounts.extract_if(..end, is_early).collect()
}

fn make_one(root: BorrowedFd<'_>, entry: &Value) -> Result<()> {
    let (mut flags, mut attributes, mut data) = (MsFlags::empty(), MountChange::default(), Vec::new());
    for option in entry["options"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        match option {
            "bind" => flags |= MsFlags::MS_BIND,
            "strictatime" => flags |= MsFlags::MS_STRICTATIME,
            "nosuid" => attributes.set |= libc::MOUNT_ATTR_NOSUID,
            "nodev" => attributes.set |= libc::MOUNT_ATTR_NODEV,
            "noexec" => attributes.set |= libc::MOUNT_ATTR_NOEXEC,
            "ro" => attributes.set |= libc::MOUNT_ATTR_RDONLY,
            "rw" => {}
            other => data.push(other),
        }
    }
    let target = Path::new(text(entry, "destination"));
    let open = |path: &Path| sys::open_in_root(root, path, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW);
    let parent = open(target.parent().unwrap_or(target))?;
    match mkdirat(&parent, target.file_name().unwrap_or_default(), Mode::from_bits_truncate(0o755)) {
        Ok(()) | Err(nix::Error::EEXIST) => {}
        Err(error) => return Err(Error::io("create", target, error)),
    }
    let point = open(target)?;
    let (path, data) = (format!("/proc/self/fd/{}", point.as_raw_fd()), data.join(","));
    mount(Some(text(entry, "source")), path.as_str(), Some(text(entry, "type")), flags, Some(data.as_str()))
        .map_err(|e| Error::io("mount on", target, e))?;
    // As flags of the first call, a bind mount would ignore these, and `ro` would affect the sysfs of the whole pod.
    sys::change_mount(open(target)?.as_fd(), &attributes)
}

fn text<'a>(entry: &'a Value, key: &str) -> &'a str {
    entry[key].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_that_users_request_or_that_need_the_container_are_left() {
        let all = [
            ("/proc", "proc"),
            ("/dev", "tmpfs"),
            ("/dev/shm", "bind"),
            ("/dev/mqueue", "mqueue"),
            ("/sys/fs/cgroup", "bind"),
            ("/sys/fs/cgroup/cpu", "bind"),
            ("/etc/hosts", "bind"),
            ("/dev/own", "tmpfs"),
        ];
        let mut mounts = all.map(|(target, kind)| serde_json::json!({ "destination": target, "type": kind })).to_vec();
        let early = take_early(&mut mounts);
        assert_eq!(Vec::from_iter(early.iter().map(|entry| text(entry, "destination"))), ["/dev", "/sys/fs/cgroup/cpu"]);
        assert_eq!(mounts.len(), 6);
    }
}
