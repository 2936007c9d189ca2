//! Files that a container is given: texts that come from the cluster, not from its image.

use crate::{primitives::name::Name, resource::Kind, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Bits of a mode that a file can be given: who may read, write and run it.
const PERMISSION_BITS: u32 = 0o777;

/// A file that a container is given, whatever its image has there. The container cannot write to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "GivenFile")]
pub struct ProjectedFile {
    /// Absolute path in the container.
    pub path: String,
    /// What is in it.
    pub from: Source,
    /// Who may read, write and run it, as a number: 292 is 0444, the default.
    #[serde(default = "default_mode", skip_serializing_if = "is_default_mode")]
    pub mode: u32,
    /// Number of the user whose it is. Default: root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uid: u32,
    /// Number of the group whose it is. Default: root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gid: u32,
}

const fn default_mode() -> u32 {
    0o444
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
const fn is_default_mode(mode: &u32) -> bool {
    *mode == default_mode()
}

/// Where the text of a file comes from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// The template itself: another text is another template.
    Text(String),
    /// The config of this name, as it is at any time.
    Config(Name),
    /// The secret of this name, as it is at any time.
    Secret(Name),
    /// A text that something else comes to, as it is at any time: `webserver/nginx1/sites.conf`. Nobody asks for these.
    Rendered(String),
}

impl Source {
    /// The noun that it is.
    pub const fn resource(&self) -> Option<(Kind, &Name)> {
        match self {
            Self::Text(_) | Self::Rendered(_) => None,
            Self::Config(name) => Some((Kind::Config, name)),
            Self::Secret(name) => Some((Kind::Secret, name)),
        }
    }

    /// What it is called where the sources of several containers are together: `config/nginx`.
    pub fn key(&self) -> Option<String> {
        match self {
            Self::Rendered(key) => Some(key.clone()),
            other => other.resource().map(|(kind, name)| format!("{}/{name}", kind.as_str())),
        }
    }
}

/// What a running container is told when a file has changed that it was given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnChange {
    /// Nothing: it looks for itself, or at its next start.
    #[default]
    Nothing,
    /// Its program gets this signal: `HUP`.
    Signal(String),
    /// This program is run in the container, with these arguments. It is run again until it ends with 0.
    Exec(Vec<String>),
    /// It is stopped and started again in its place.
    Restart,
}

/// Everything that is wrong with the files of a container, a sentence each.
pub fn validate(files: &[ProjectedFile], on_change: &OnChange) -> Vec<String> {
    let mut out: Vec<String> = files.iter().filter_map(validate_file).collect();
    let mut places = BTreeSet::new();
    out.extend(
        files.iter().filter(|file| !places.insert(&file.path)).map(|file| format!("{} is given twice: leave one out", file.path)),
    );
    match on_change {
        OnChange::Exec(command) if command.is_empty() => out.push("the command after a change is empty".to_owned()),
        OnChange::Nothing => {}
        _ if files.iter().all(|file| file.from.key().is_none()) => {
            out.push("nothing that it is given can change: give it a config or a secret".to_owned());
        }
        _ => {}
    }
    out
}

fn validate_file(file: &ProjectedFile) -> Option<String> {
    let ProjectedFile { path, mode, .. } = file;
    let named = path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(|part| !matches!(part, "" | "." | "..")));
    if !named {
        return Some(format!("{path:?} is no place for a file: use an absolute path, as in /etc/nginx/nginx.conf"));
    }
    (mode & !PERMISSION_BITS != 0)
        .then(|| format!("mode {mode:o} of {path} has more than who may read, write and run it: use 0 to 777"))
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
        assert_eq!(
            validate(&good[1..], &OnChange::Restart),
            ["nothing that it is given can change: give it a config or a secret"]
        );
    }
}
