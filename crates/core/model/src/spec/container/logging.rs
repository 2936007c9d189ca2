//! Log settings of a container.

use crate::{primitives::quantity::Bytes, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A container's log settings. Default: three files of ten megabytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Logging {
    /// Disables the log. Only attached clients receive the program's output.
    #[serde(skip_serializing_if = "is_default")]
    pub off: bool,
    /// The size at which the log file is rotated. Default: 10M.
    #[serde(skip_serializing_if = "is_default")]
    pub file_size: Option<Bytes>,
    /// The number of log files to keep, including the current one. Default: 3.
    #[serde(skip_serializing_if = "is_default")]
    pub files: Option<u32>,
    /// Whether each line is also sent to the server's journal.
    #[serde(skip_serializing_if = "is_default")]
    pub journald: bool,
    /// The container's identifier in the journal. It may contain `{{.Name}}`, `{{.ID}}`, `{{.FullID}}` and `{{.ImageName}}`.
    /// Default: the container's name.
    #[serde(skip_serializing_if = "is_default")]
    pub tag: Option<String>,
}

impl Logging {
    /// The maximum number of files per log. It is bounded because readers try to open every possible file.
    pub const FILES_MAX: u32 = 20;
    const DEFAULT_FILES: u32 = 3;
    const DEFAULT_FILE_SIZE: Bytes = Bytes(10 << 20);
    /// The maximum length of a tag, in bytes.
    const TAG_MAX: usize = 256;

    /// Returns an instance's journal tag, with the placeholders filled in.
    pub fn render_tag(&self, name: &str, id: &str, image: &str) -> String {
        let fields = [("Name", name), ("ID", id), ("FullID", id), ("ImageName", image)];
        let tag = self.tag.as_deref().unwrap_or(name).replace("{{ ", "{{").replace(" }}", "}}");
        fields.iter().fold(tag, |tag, (field, value)| tag.replace(&["{{.", field, "}}"].concat(), value))
    }

    /// Returns the number of log files to keep.
    pub fn files(&self) -> u32 {
        self.files.unwrap_or(Self::DEFAULT_FILES)
    }

    /// Returns the maximum size of one log file.
    pub fn file_size(&self) -> Bytes {
        self.file_size.unwrap_or(Self::DEFAULT_FILE_SIZE)
    }

    /// Returns one error message for each invalid setting.
    pub fn validate(&self) -> Vec<String> {
        let files = self.files.filter(|files| !(1..=Self::FILES_MAX).contains(files));
        let files = files.map(|files| format!("a log cannot have {files} files: use 1 to {}", Self::FILES_MAX));
        let size = self.file_size.filter(|size| size.0 == 0);
        let tag = self.tag.as_ref().filter(|tag| tag.len() > Self::TAG_MAX || self.render_tag("", "", "").contains("{{"));
        let fields = "{{.Name}}, {{.ID}}, {{.FullID}} or {{.ImageName}}";
        let tag = tag.map(|tag| format!("{tag:?} is not a log tag: use up to {} bytes, with {fields}", Self::TAG_MAX));
        files
            .into_iter()
            .chain(tag)
            .chain(size.map(|_| "the size of a log file cannot be 0: leave it out for 10M".to_owned()))
            .collect()
    }
}
