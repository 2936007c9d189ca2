//! Loads test cases. A case is a directory below `crates/testing/lab/dockerfiles` with a Dockerfile, its build context and `case.toml`.

use crate::build_context::FileSpec;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The contents of `case.toml`. Only `about` is required.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// The name of the case's directory.
    #[serde(skip)]
    pub name: String,
    /// The path of the case's directory.
    #[serde(skip)]
    pub folder: PathBuf,
    /// A one-sentence description of the case.
    pub about: String,
    /// The Dockerfile, relative to the case's directory.
    #[serde(default = "dockerfile")]
    pub file: String,
    /// An equivalent Dockerfile for buildah, if buildah does not support the syntax of `file`.
    pub peer: Option<String>,
    /// The stage to build.
    pub target: Option<String>,
    /// Build arguments, `NAME=value`.
    #[serde(default)]
    pub args: Vec<String>,
    /// The values of the build secrets, by id.
    #[serde(default)]
    pub secrets: BTreeMap<String, String>,
    /// Whether the case downloads files. If so, the build argument `WEB` is the address of a web server that serves `page.txt`.
    #[serde(default)]
    pub web: bool,
    /// Whether the case tests layers. If so, buildah creates one layer for each instruction.
    #[serde(default)]
    pub layers: bool,
    /// Images that both builders build before the case.
    #[serde(default)]
    pub before: Vec<Prerequisite>,
    /// Context files that are generated because Git cannot store them.
    #[serde(default)]
    pub make: Vec<FileSpec>,
    /// Rebuilds that run after the first build, in order.
    #[serde(default)]
    pub then: Vec<Rebuild>,
    /// The expected error, if the build must fail.
    pub refused: Option<ExpectedError>,
}

fn dockerfile() -> String {
    "Dockerfile".to_owned()
}

/// An image that is built before the case itself, from the same context.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prerequisite {
    pub name: String,
    /// The Dockerfile, relative to the case's directory.
    pub file: String,
}

/// A repeated build with changed inputs.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rebuild {
    /// A description of the change.
    pub what: String,
    /// The build arguments for this and all later builds.
    pub args: Option<Vec<String>>,
    /// Context files to create or overwrite.
    #[serde(default)]
    pub make: Vec<FileSpec>,
    /// Whether to build without the cache.
    #[serde(default)]
    pub no_cache: bool,
    /// Files with random content that must be unchanged, which shows that their step was cached.
    #[serde(default)]
    pub kept: Vec<String>,
    /// Files with random content that must have changed, which shows that their step ran again.
    #[serde(default)]
    pub fresh: Vec<String>,
}

/// The error that `roost build` must fail with.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpectedError {
    pub code: i32,
    /// The message after `error: `. `…` matches any text.
    pub says: String,
}

impl Case {
    /// Loads all cases below a directory, sorted by name.
    pub fn all(folder: &Path) -> Vec<Self> {
        let mut folders: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        folders.retain(|path| path.is_dir());
        folders.sort();
        folders.iter().map(|folder| Self::read(folder)).collect()
    }

    fn read(folder: &Path) -> Self {
        let file = folder.join("case.toml");
        let text = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let mut case: Self = toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        case.name = folder.file_name().unwrap().to_string_lossy().into_owned();
        case.folder = folder.to_owned();
        case
    }

    /// Returns the paths in the image whose content is random.
    pub fn random_paths(&self) -> BTreeSet<String> {
        self.then.iter().flat_map(|then| then.kept.iter().chain(&then.fresh).cloned()).collect()
    }
}
