//! Projected files: files in a container whose content comes from the cluster instead of the image.

use crate::{primitives::name::Name, reader::content, resource_kind::Kind, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The mode bits that a projected file may have: the read, write and execute permissions.
const PERMISSION_BITS: u32 = 0o777;

/// A read-only file that is projected into a container. It hides any file that the image has at its path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "GivenFile")]
pub struct ProjectedFile {
    /// Absolute path in the container.
    #[serde(serialize_with = "content::user_text")]
    pub path: String,
    /// The source of the file's content.
    pub from: Source,
    /// The permission bits as a decimal number. Default: 292, which is 0444.
    #[serde(default = "default_mode", skip_serializing_if = "is_default_mode")]
    pub mode: u32,
    /// The owner's user id. Default: root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uid: u32,
    /// The owner's group id. Default: root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gid: u32,
}

const fn default_mode() -> u32 {
    0o444
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_default_mode(mode: &u32) -> bool {
    *mode == default_mode()
}

/// The source of a projected file's content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Inline text. It is part of the pod template, so changing it changes the template.
    Text(#[serde(serialize_with = "content::sensitive")] String),
    /// The current value of the config with this name.
    Config(Name),
    /// The current value of the secret with this name.
    Secret(Name),
    /// The current content of a file that Roost generates for a resource, such as `webserver/nginx1/sites.conf`. Only Roost sets
    /// this source.
    Rendered(String),
}

impl Source {
    /// Returns the config or secret that this source refers to.
    pub const fn resource(&self) -> Option<(Kind, &Name)> {
        match self {
            Self::Text(_) | Self::Rendered(_) => None,
            Self::Config(name) => Some((Kind::Config, name)),
            Self::Secret(name) => Some((Kind::Secret, name)),
        }
    }

    /// Returns a key that identifies the source across containers, such as `config/nginx`. Inline text has none.
    pub fn key(&self) -> Option<String> {
        match self {
            Self::Rendered(key) => Some(key.clone()),
            other => other.resource().map(|(kind, name)| format!("{}/{name}", kind.as_str())),
        }
    }
}

/// How a running container is notified when one of its projected files changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnChange {
    /// No notification. The program detects the change itself, or reads the file at its next start.
    #[default]
    Nothing,
    /// Sends this signal to the program, such as `HUP`.
    Signal(String),
    /// Runs this command in the container, and retries until it exits with 0.
    Exec(#[serde(serialize_with = "content::sensitive")] Vec<String>),
    /// Restarts the container in place.
    Restart,
}

/// Returns one error message for each problem with a container's projected files.
pub fn validate(files: &[ProjectedFile], on_change: &OnChange) -> Vec<String> {
    let mut out: Vec<String> = files.iter().filter_map(validate_file).collect();
    let mut places = BTreeSet::new();
    out.extend(
        files.iter().filter(|file| !places.insert(&file.path)).map(|file| format!("{} is given twice: leave one out", file.path)),
    );
    match on_change {
        OnChange::Exec(command) if command.is_empty() => out.push("the command of --on-change is empty".to_owned()),
        OnChange::Nothing => {}
        _ if files.iter().all(|file| file.from.key().is_none()) => {
            out.push("none of its files can change: give it a config or a secret".to_owned());
        }
        _ => {}
    }
    out
}

fn validate_file(file: &ProjectedFile) -> Option<String> {
    let ProjectedFile { path, mode, .. } = file;
    let named = path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(|part| !matches!(part, "" | "." | "..")));
    if !named {
        return Some(format!("{path:?} is not a valid file path: use an absolute path, as in /etc/nginx/nginx.conf"));
    }
    (mode & !PERMISSION_BITS != 0)
        .then(|| format!("mode {mode:o} of {path} has bits other than read, write and execute: use 0 to 777"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, from: Source) -> ProjectedFile {
        ProjectedFile { path: path.to_owned(), from, mode: default_mode(), uid: 0, gid: 0 }
    }

    #[test]
    fn invalid_projected_files_are_rejected() {
        let nginx = Source::Config(Name::parse("config", "nginx").unwrap());
        let good = [file("/etc/nginx.conf", nginx.clone()), file("/a", Source::Text(String::new()))];
        assert!(validate(&good, &OnChange::Signal("HUP".to_owned())).is_empty());
        for bad in ["", "/", "etc/x", "/a/../b", "/a//b", "/a/"] {
            assert_eq!(validate(&[file(bad, nginx.clone())], &OnChange::Nothing).len(), 1, "{bad}");
        }
        assert_eq!(validate(&[good[0].clone(), good[0].clone()], &OnChange::Nothing).len(), 1);
        assert_eq!(validate(&[ProjectedFile { mode: 0o4755, ..good[0].clone() }], &OnChange::Nothing).len(), 1);
        assert_eq!(validate(&good[1..], &OnChange::Restart), ["none of its files can change: give it a config or a secret"]);
    }
}
