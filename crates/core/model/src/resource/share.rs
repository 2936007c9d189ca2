//! Shares: a directory of one server that others mount over NFS.

use super::Resource;
use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The port of Roost's nfs-ganesha. It avoids 2049, because the distribution's package starts its own NFS server there.
pub const GANESHA_PORT: u16 = 7449;
/// The port of the kernel's NFS server.
const KERNEL_PORT: u16 = 2049;
/// The maximum length of a share's or pool directory's path, in bytes.
const PATH_MAX: usize = 200;
/// Directories that cannot hold shared data, because they hold the operating system or `roost down` deletes them.
const RESERVED: [&str; 8] = ["/boot", "/dev", "/etc", "/proc", "/run", "/sys", "/usr", crate::path::STATE_DIR];

/// A directory that is exported over NFS 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Share {
    /// The server that has the directory.
    pub server: Name,
    /// The directory. It is created if it is missing.
    pub path: String,
    /// The other servers that may use the share.
    #[serde(default)]
    pub clients: BTreeMap<Name, Access>,
    /// The NFS export id, which the manager assigns.
    #[serde(default)]
    pub number: u16,
    /// The export settings detected on the server when the share was added. The manager fills them in.
    #[serde(default)]
    pub export: Export,
}

/// The kind of access that a client server has to a share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ShareAccess")]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// The server's agent mounts the share, and its containers can use it.
    Mount,
    /// Root on the server may connect with its own NFS client.
    Allow,
}

/// How a share is exported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ShareExport")]
pub struct Export {
    /// Whether the kernel's NFS server was already running, and is used instead of nfs-ganesha.
    pub kernel: bool,
    /// The mount point of the directory's file system. Nothing is exported while it is not mounted.
    pub disk: String,
}

impl Share {
    /// Returns the port of the share's NFS server.
    pub const fn port(&self) -> u16 {
        if self.export.kernel { KERNEL_PORT } else { GANESHA_PORT }
    }

    /// Whether this server mounts the share.
    pub fn is_mounted_on(&self, server: &Name) -> bool {
        self.server == *server || self.clients.get(server) == Some(&Access::Mount)
    }
}

impl Resource for Share {
    fn validate(&self) -> Vec<String> {
        let own = self
            .clients
            .contains_key(&self.server)
            .then(|| format!("{} has the share's directory, and can always use it", self.server));
        validate_path(&self.path).into_iter().chain(own).collect()
    }
}

/// Whether one directory is the other, or is inside it.
pub fn overlap(one: &str, other: &str) -> bool {
    std::path::Path::new(one).starts_with(other) || std::path::Path::new(other).starts_with(one)
}

/// Returns an error message if the directory cannot hold shared data. Paths are written to configuration files that have no
/// quoting.
pub fn validate_path(path: &str) -> Option<String> {
    let is_plain =
        |word: &str| !["", ".", ".."].contains(&word) && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if path.len() > PATH_MAX || !path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain)) {
        return Some(format!(
            "{path:?} cannot be used: give an absolute path of up to {PATH_MAX} letters, digits and ._-, as in /srv/data"
        ));
    }
    RESERVED
        .iter()
        .find(|reserved| overlap(path, reserved))
        .map(|reserved| format!("{path} overlaps {reserved}: choose a directory for data, as in /srv/data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_cannot_inject_configuration_or_expose_the_system() {
        for path in ["", "/", "srv", "/srv/../etc", "/a\"; }", "/a\nb", "/a`b`", "/a b", "/var", "/var/lib/roost/a", "/etc"] {
            assert!(validate_path(path).is_some(), "{path}");
        }
        assert_eq!(["/srv/a-1.b", "/var/lib/roost-data"].map(validate_path), [None, None]);
    }
}
