//! The files from which a revision of a stack was made, as the user wrote them.

use crate::reader::content;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The files of a revision. The manager keeps them for editing, and never interprets them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StackSource {
    /// The files, in the order in which they were read. There are at most 20, with 256 KiB together.
    pub files: Vec<SourceFile>,
    /// The variables that were entered with the files in the console, as the text of a `.env` file of at most 256 KiB.
    #[serde(serialize_with = "content::sensitive")]
    pub variables: String,
}

/// A Compose, Roost or Kubernetes file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StackSourceFile")]
pub struct SourceFile {
    /// The file's name, without its directory.
    #[serde(serialize_with = "content::user_text")]
    pub name: String,
    /// The file's text.
    #[serde(serialize_with = "content::sensitive")]
    pub text: String,
}

/// The query parameters for reading the files of a stack.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SourceQuery {
    /// The revision. Default: the current one.
    pub revision: Option<u32>,
}

impl StackSource {
    /// The most files. The console shows an editor for each.
    pub const FILES_MAX: usize = 20;
    /// The most bytes of the files together, and of the variables. Every kept revision stores them.
    pub const BYTES_MAX: usize = 256 << 10;

    /// Collects pairs of a path and a text. Returns `None` if they are too large to be kept.
    pub fn of_files(files: Vec<(String, String)>) -> Option<Self> {
        let mut source = Self::default();
        for (path, text) in files {
            let mut name = path.rsplit('/').next().unwrap_or_default().to_owned();
            if source.files.iter().any(|other| other.name == name) {
                name = format!("{}-{name}", source.files.len() + 1);
            }
            source.files.push(SourceFile { name, text });
        }
        source.fits().then_some(source)
    }

    /// Whether the files and the variables are within their limits.
    pub fn fits(&self) -> bool {
        let size: usize = self.files.iter().map(|file| file.name.len() + file.text.len()).sum();
        self.files.len() <= Self::FILES_MAX && size.max(self.variables.len()) <= Self::BYTES_MAX
    }
}
