//! What is kept of what a container's program says.

use crate::{primitives::quantity::Bytes, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How its log is kept. Default: three files of ten megabytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Logging {
    /// Nothing is kept: only who is connected to the program hears it.
    #[serde(skip_serializing_if = "is_default")]
    pub off: bool,
    /// A new file begins when the log's file would be larger than this. Default: 10M.
    #[serde(skip_serializing_if = "is_default")]
    pub file_size: Option<Bytes>,
    /// So many files are kept, with the one that is written to. Default: 3.
    #[serde(skip_serializing_if = "is_default")]
    pub files: Option<u32>,
    /// Each line also goes to the journal of its server.
    #[serde(skip_serializing_if = "is_default")]
    pub journald: bool,
    /// Its identifier in the journal. It may contain `{{.Name}}`, `{{.ID}}`, `{{.FullID}}` and `{{.ImageName}}`. Default: its name.
    #[serde(skip_serializing_if = "is_default")]
    pub tag: Option<String>,
}

impl Logging {
    /// Most files of one log: whoever reads it looks for all of them.
    pub const FILES_MAX: u32 = 20;
    /// Files that are kept when nothing is said.
    const DEFAULT_FILES: u32 = 3;
    /// Largest file when nothing is said.
    const DEFAULT_FILE_SIZE: Bytes = Bytes(10 << 20);
    /// Longest tag, in bytes.
    const TAG_MAX: usize = 256;

    /// The tag of one instance.
    pub fn render_tag(&self, name: &str, id: &str, image: &str) -> String {
        let fields = [("Name", name), ("ID", id), ("FullID", id), ("ImageName", image)];
        let tag = self.tag.as_deref().unwrap_or(name).replace("{{ ", "{{").replace(" }}", "}}");
        fields.iter().fold(tag, |tag, (field, value)| tag.replace(&["{{.", field, "}}"].concat(), value))
    }

    /// Files that are kept.
    pub fn files(&self) -> u32 {
        self.files.unwrap_or(Self::DEFAULT_FILES)
    }

    /// Largest size of one.
    pub fn file_size(&self) -> Bytes {
        self.file_size.unwrap_or(Self::DEFAULT_FILE_SIZE)
    }

    /// What is wrong with it, a sentence each.
    pub fn validate(&self) -> Vec<String> {
        let files = self.files.filter(|files| !(1..=Self::FILES_MAX).contains(files));
        let files = files.map(|files| format!("a log of {files} files is not kept: use 1 to {}", Self::FILES_MAX));
        let size = self.file_size.filter(|size| size.0 == 0);
        let tag = self.tag.as_ref().filter(|tag| tag.len() > Self::TAG_MAX || self.render_tag("", "", "").contains("{{"));
        let fields = "{{.Name}}, {{.ID}}, {{.FullID}} or {{.ImageName}}";
        let tag = tag.map(|tag| format!("{tag:?} is not a log tag: use up to {} bytes, with {fields}", Self::TAG_MAX));
        files
            .into_iter()
            .chain(tag)
            .chain(size.map(|_| "a log's file of size 0 holds nothing: leave it out for 10M".to_owned()))
            .collect()
    }
}
