//! Mounts, as `--volume`, `Binds` and `Mounts` describe them.

use crate::fields::{
    Table,
    Verdict::{Differs, Object, Refused, Works},
};
use api::{
    Error, Result,
    spec::{ContainerTemplate, Mount, validate::is_volume_name},
};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The fields of one entry of `Mounts`.
pub const FIELDS: Table = &[
    ("Type", Differs("only bind, volume and tmpfs are accepted")),
    ("Source Target ReadOnly Consistency", Works),
    ("BindOptions", Object(BIND_FIELDS)),
    ("VolumeOptions", Object(&[("NoCopy Labels Subpath", Works), ("DriverConfig", Object(DRIVER_FIELDS))])),
    ("TmpfsOptions", Object(&[("SizeBytes Mode Options", Works)])),
    ("ImageOptions ClusterOptions", Refused("only paths, volumes and memory can be mounted")),
];
const BIND_FIELDS: Table = &[
    ("CreateMountpoint", Works),
    ("Propagation", Differs("only private and rprivate are accepted")),
    ("NonRecursive ReadOnlyNonRecursive ReadOnlyForceRecursive", Refused("mounts below a path have no settings of their own")),
];
const DRIVER_FIELDS: Table =
    &[("Name", Differs("only local is accepted")), ("Options", Refused("create the volume first, and then mount it"))];

/// The kinds of storage that can be mounted in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MountKind {
    /// A named volume, or a directory or file on the server.
    Mount(Mount),
    /// An anonymous volume at this path. It is writable even if the root file system is read-only, and is removed with the
    /// container.
    Anonymous(String),
    /// A tmpfs, with its mount path and its options.
    Tmpfs(String, String),
}

impl MountKind {
    pub fn add_to(self, container: &mut ContainerTemplate) {
        match self {
            Self::Mount(mount) => container.mounts.push(mount),
            Self::Anonymous(target) => container.volumes.push(target),
            Self::Tmpfs(target, options) => drop(container.tuning.tmpfs.insert(target, options)),
        }
    }

    /// Parses an entry of `Binds`. The client has made a relative path absolute.
    pub fn from_bind(text: &str) -> Result<Self> {
        let mut parts = text.splitn(3, ':');
        let (source, target) = (parts.next().unwrap_or_default().to_owned(), parts.next().map(str::to_owned));
        let options = mount_options(text, parts.next().unwrap_or_default())?;
        Ok(match target {
            Some(target) => Self::Mount(Mount { create: source.starts_with('/'), source, target, ..options }),
            None => Self::Anonymous(source),
        })
    }
}

/// Parses the options of `--volume`. Docker's options for SELinux labels, caching and private propagation are accepted and
/// ignored.
pub fn mount_options(text: &str, options: &str) -> Result<Mount> {
    const IGNORED: [&str; 9] = ["rw", "z", "Z", "cached", "delegated", "consistent", "private", "rprivate", ""];
    let mut mount = Mount::default();
    for option in options.split(',') {
        match option {
            "ro" | "readonly" => mount.read_only = true,
            "nocopy" => mount.no_copy = true,
            option if option.starts_with("subpath=") => mount.subpath = option.strip_prefix("subpath=").map(str::to_owned),
            option if IGNORED.contains(&option) => {}
            _ => return Err(not_a_mount(text, "its options are ro, nocopy and subpath=PATH")),
        }
    }
    Ok(mount)
}

pub fn not_a_mount(text: &str, why: &str) -> Error {
    Error::usage(format!("{text:?} is not a mount: {why}"))
}

/// One entry of `Mounts`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MountRequest {
    r#type: String,
    pub source: String,
    pub target: String,
    read_only: bool,
    bind_options: BindOptions,
    pub volume_options: VolumeOptions,
    tmpfs_options: TmpfsOptions,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BindOptions {
    propagation: String,
    create_mountpoint: bool,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct VolumeOptions {
    no_copy: bool,
    /// The labels of the volume, if it has to be created.
    pub labels: BTreeMap<String, String>,
    subpath: String,
    driver_config: serde_json::Value,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TmpfsOptions {
    size_bytes: u64,
    mode: u32,
    options: Vec<Vec<String>>,
}

impl MountRequest {
    pub fn to_mount(&self) -> Result<MountKind> {
        let (volume, memory, target) = (&self.volume_options, &self.tmpfs_options, self.target.clone());
        let refused = |why| Err(not_a_mount(&self.target, why));
        let mount = Mount { source: self.source.clone(), target: target.clone(), read_only: self.read_only, ..Mount::default() };
        match self.r#type.as_str() {
            "bind" if !self.source.starts_with('/') => refused("the source of a bind is an absolute path on the server"),
            "bind" if !["", "private", "rprivate"].contains(&self.bind_options.propagation.as_str()) => {
                refused("only private propagation is supported")
            }
            "bind" => Ok(MountKind::Mount(Mount { create: self.bind_options.create_mountpoint, ..mount })),
            "volume" if !matches!(volume.driver_config["Name"].as_str(), None | Some("" | "local")) => {
                refused("the only volume driver is local")
            }
            "volume" if self.source.is_empty() && !self.read_only => Ok(MountKind::Anonymous(target)),
            "volume" if !is_volume_name(&self.source) => refused("a volume's name has 1 to 200 letters, digits and ._-"),
            "volume" => {
                let subpath = Some(volume.subpath.clone()).filter(|path| !path.is_empty());
                Ok(MountKind::Mount(Mount { no_copy: volume.no_copy, subpath, ..mount }))
            }
            "tmpfs" => {
                let size = (memory.size_bytes > 0).then(|| format!("size={}", memory.size_bytes));
                let mode = (memory.mode > 0).then(|| format!("mode={:o}", memory.mode));
                let own = [size, mode, self.read_only.then(|| "ro".to_owned())].into_iter().flatten();
                Ok(MountKind::Tmpfs(
                    target,
                    Vec::from_iter(own.chain(memory.options.iter().map(|pair| pair.join("=")))).join(","),
                ))
            }
            _ => refused("its type is bind, volume or tmpfs"),
        }
    }
}
