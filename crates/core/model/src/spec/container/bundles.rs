//! The variables and mounts that a server resolves from bundles and from the facts of an instance.
//!
//! [`crate::primitives::bundle`] has the format of a bundle.

use crate::{
    Name,
    primitives::bundle::is_key,
    reader::content,
    resource_kind::Kind,
    spec::{InstanceFact, is_default, limits, service_account::TokenFile},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum number of bundle mounts in a container, and of sources in a mount. It bounds the work for each change.
pub(super) const MOUNTS_MAX: usize = 256;
/// The maximum length of a path in a mount, in bytes. With the server's directory, it must stay below `PATH_MAX`.
const PATH_MAX: usize = 2048;
/// The maximum length of a file name on Linux, in bytes.
const FILE_NAME_MAX: usize = 255;

/// A bundle, which is a config or secret whose content is a JSON object of keys and their values in Base64. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BundleRef {
    /// The config with this name.
    Config(Name),
    /// The secret with this name.
    Secret(Name),
}

impl BundleRef {
    /// Returns the config or secret.
    pub const fn resource(&self) -> (Kind, &Name) {
        match self {
            Self::Config(name) => (Kind::Config, name),
            Self::Secret(name) => (Kind::Secret, name),
        }
    }

    /// Returns the key of the bundle's content in an assignment, such as `config/nginx`.
    pub fn key(&self) -> String {
        let (kind, name) = self.resource();
        format!("{}/{name}", kind.as_str())
    }
}

/// A source of environment variables, which is resolved at each start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Variable {
    /// One variable with a text.
    Text {
        /// The variable's name.
        name: String,
        /// The text. `$(NAME)` stands for an earlier variable or an entry of `env`, if there is one, and `$$` for `$`.
        #[serde(serialize_with = "content::sensitive")]
        value: String,
    },
    /// One variable with the value of a bundle's key.
    Key {
        /// The variable's name.
        name: String,
        /// The bundle.
        bundle: BundleRef,
        /// The key.
        key: String,
        /// Leaves the variable out if the bundle or key is missing. Otherwise the pod waits for it.
        #[serde(default, skip_serializing_if = "is_default")]
        optional: bool,
    },
    /// One variable for each key of a bundle whose value is text of at most 128 KiB.
    Bundle {
        /// The bundle.
        bundle: BundleRef,
        /// The text before the key in each variable's name.
        #[serde(default, skip_serializing_if = "is_default")]
        prefix: String,
        /// Leaves the variables out if the bundle is missing. Otherwise the pod waits for it.
        #[serde(default, skip_serializing_if = "is_default")]
        optional: bool,
    },
    /// One variable with a fact of the instance.
    Fact {
        /// The variable's name.
        name: String,
        /// The fact.
        fact: InstanceFact,
    },
    /// `NAME_SERVICE_HOST`, `NAME_SERVICE_PORT` and, for each named port, `NAME_SERVICE_PORT_PORTNAME` of every virtual service
    /// of the project that has an address. They replace no earlier variable.
    Vservices,
}

impl Variable {
    /// Returns the bundle that is read.
    pub const fn bundle(&self) -> Option<&BundleRef> {
        match self {
            Self::Key { bundle, .. } | Self::Bundle { bundle, .. } => Some(bundle),
            Self::Text { .. } | Self::Fact { .. } | Self::Vservices => None,
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let (Self::Text { name, .. } | Self::Key { name, .. } | Self::Fact { name, .. } | Self::Bundle { prefix: name, .. }) =
            self
        else {
            return None;
        };
        if name.contains(['=', '\0']) || (name.is_empty() && !matches!(self, Self::Bundle { .. })) {
            return Some(format!("{name:?} is not a variable's name: use text without ="));
        }
        match self {
            Self::Text { value, .. } if value.contains('\0') || value.len() > limits::ENV_VALUE => {
                Some(format!("variable {name:?} has a zero byte or more than {} bytes", limits::ENV_VALUE))
            }
            Self::Key { key, .. } => key_problem(key),
            _ => None,
        }
    }
}

/// A read-only directory of files from bundles, texts and facts. All its files change together while the container runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BundleMount {
    /// Absolute path in the container.
    pub target: String,
    /// The sources of the files. A later file replaces an earlier one with the same path.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sources: Vec<BundleSource>,
    /// The files with tokens of the pod's service account.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tokens: Vec<TokenFile>,
    /// The permission bits of files that have none of their own, as a decimal number. Default: 420, which is 0644.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
    /// The id of the files' group. The owner and this group may then read every file, whatever its mode is.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group: Option<u32>,
    /// Mounts only this file or subdirectory, which then changes only at a start. If it is missing, it is an empty directory.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subpath: Option<String>,
}

/// A source of files in a bundle mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BundleSource {
    /// Files with the values of a bundle's keys.
    Keys {
        /// The bundle.
        bundle: BundleRef,
        /// The chosen keys. Default: all, each in a file of its name.
        #[serde(default, skip_serializing_if = "is_default")]
        items: Vec<BundleItem>,
        /// Leaves out the files of a missing bundle or key. Otherwise the pod waits for it.
        #[serde(default, skip_serializing_if = "is_default")]
        optional: bool,
    },
    /// One file with a text.
    Text {
        /// The relative path in the mount.
        path: String,
        /// The content.
        #[serde(serialize_with = "content::sensitive")]
        text: String,
        /// The permission bits as a decimal number. Default: those of the mount.
        #[serde(default, skip_serializing_if = "is_default")]
        mode: Option<u32>,
    },
    /// One file with a fact of the instance.
    Fact {
        /// The relative path in the mount.
        path: String,
        /// The fact.
        fact: InstanceFact,
        /// The permission bits as a decimal number. Default: those of the mount.
        #[serde(default, skip_serializing_if = "is_default")]
        mode: Option<u32>,
    },
}

/// One key of a bundle as a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BundleItem {
    /// The key.
    pub key: String,
    /// The relative path in the mount. It may have subdirectories.
    pub path: String,
    /// The permission bits as a decimal number. Default: those of the mount.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
}

impl BundleMount {
    /// Returns the bundles that are read.
    pub fn bundles(&self) -> impl Iterator<Item = &BundleRef> {
        self.sources.iter().filter_map(|source| if let BundleSource::Keys { bundle, .. } = source { Some(bundle) } else { None })
    }

    /// Returns the first problem of the mount. If there is none, all its paths stay inside its directory.
    pub(super) fn problem(&self) -> Option<String> {
        let target = &self.target;
        let is_below_root = target.starts_with('/') && target.split('/').any(|part| !matches!(part, "" | "."));
        if !is_below_root || target.contains('\0') || target.split('/').any(|part| part == "..") {
            return Some(format!("{target:?} is not a mount's target: use an absolute path, as in /etc/app"));
        }
        if self.sources.len() > MOUNTS_MAX {
            return Some(format!("{target} has {} sources: at most {MOUNTS_MAX}", self.sources.len()));
        }
        let of_file = |path: &str, mode: Option<u32>| path_problem(path).or_else(|| mode_problem(mode));
        let of_source = |source: &BundleSource| match source {
            BundleSource::Keys { items, .. } => {
                items.iter().find_map(|item| key_problem(&item.key).or_else(|| of_file(&item.path, item.mode)))
            }
            BundleSource::Text { path, mode, .. } | BundleSource::Fact { path, mode, .. } => of_file(path, *mode),
        };
        let own = mode_problem(self.mode).or_else(|| self.subpath.as_deref().and_then(path_problem));
        let of_token = |token: &TokenFile| path_problem(&token.path).or_else(|| token.problem());
        own.or_else(|| self.sources.iter().find_map(of_source)).or_else(|| self.tokens.iter().find_map(of_token))
    }
}

fn key_problem(key: &str) -> Option<String> {
    (!is_key(key)).then(|| format!("{key:?} is not a bundle's key: use letters, digits and ._-"))
}

fn mode_problem(mode: Option<u32>) -> Option<String> {
    mode.filter(|mode| *mode > 0o777)
        .map(|mode| format!("mode {mode:o} has bits other than read, write and execute: use 0 to 777"))
}

/// Checks a path in a mount. The server uses the names at the top that start with two dots.
fn path_problem(path: &str) -> Option<String> {
    let parts = || path.split('/').filter(|part| !matches!(*part, "" | "."));
    let is_valid = path.len() <= PATH_MAX
        && !path.starts_with('/')
        && parts().next().is_some_and(|first| !first.starts_with(".."))
        && parts().all(|part| part != ".." && part.len() <= FILE_NAME_MAX && !part.contains('\0'));
    (!is_valid).then(|| format!("{path:?} is not a path in a mount: use a relative path without .., as in conf/app.ini"))
}
