//! The limits on input. They bound the time and memory of one load, and are far above what real projects need.

use crate::Position;
use api::Result;

/// Maximum size of one file, in bytes.
pub const FILE_BYTES_MAX: usize = api::primitives::text::SIZE_MAX as usize;
/// Maximum nesting of mappings and lists, after aliases are expanded. It bounds recursion.
pub const NESTING_MAX: usize = 64;
/// Maximum length of a key, in bytes.
pub const KEY_BYTES_MAX: usize = 1024;
/// Maximum number of YAML documents that are merged: in one file, in all files of `-f`, or in one item of `include`.
pub const DOCUMENTS_MAX: usize = 100;
/// Maximum number of values in a project, counting each copy that an alias, `extends` or `env_file` makes.
pub const VALUES_MAX: usize = 1_000_000;
/// The number of values that a copied mapping counts as. Even one with a single key takes the memory of about 15.
pub const MAPPING_WEIGHT: usize = 20;
/// Maximum amount of text in a project, in bytes, counting each copy and each substituted variable.
pub const TEXT_BYTES_MAX: usize = 64 << 20;
/// Maximum nesting of `${A:-${B:-…}}`.
pub const INTERPOLATION_DEPTH_MAX: usize = 32;
/// Maximum size of one value after interpolation, in bytes.
pub const INTERPOLATED_BYTES_MAX: usize = FILE_BYTES_MAX;
/// Maximum number of times that Compose files are loaded, through `-f`, `include` and `extends`.
pub const FILES_MAX: usize = 5_000;
/// Maximum length of a chain of `include`.
pub const INCLUDE_DEPTH_MAX: usize = 32;
/// Maximum length of a chain of `extends`.
pub const EXTENDS_DEPTH_MAX: usize = 64;
/// Maximum number of ports that the short syntax and its ranges expand to in a project.
pub const PORTS_MAX: usize = 65_536;

/// Maximum length of a name in `extra_hosts`, in bytes. It is the limit of DNS.
pub const HOST_BYTES_MAX: usize = 255;

/// An amount of data.
#[derive(Clone, Copy, Default)]
pub struct Size {
    pub values: usize,
    pub bytes: usize,
}

/// What one load has used of the limits that apply to the whole project.
#[derive(Default)]
pub struct Budget {
    size: Size,
    files: usize,
    ports: usize,
}

impl Budget {
    pub fn add(&mut self, size: Size, at: &Position) -> Result<()> {
        self.size.values += size.values;
        check(self.size.values, VALUES_MAX, "values, counting the copies made by aliases and extends", at)?;
        self.size.bytes += size.bytes;
        check(self.size.bytes, TEXT_BYTES_MAX, "bytes of text, counting copies and variables", at)
    }

    pub fn add_text(&mut self, bytes: usize, at: &Position) -> Result<()> {
        self.add(Size { values: 0, bytes }, at)
    }

    pub fn add_value(&mut self, bytes: usize, at: &Position) -> Result<()> {
        self.add(Size { values: 1, bytes }, at)
    }

    pub fn add_file(&mut self, at: &Position) -> Result<()> {
        self.files += 1;
        check(self.files, FILES_MAX, "files, counting each include and extends", at)
    }

    pub fn add_ports(&mut self, count: usize, at: &Position) -> Result<()> {
        self.ports += count;
        check(self.ports, PORTS_MAX, "ports, counting each port of a range", at)
    }
}

fn check(used: usize, limit: usize, what: &str, at: &Position) -> Result<()> {
    if used > limit { Err(at.error(format!("the project has more than {limit} {what}"))) } else { Ok(()) }
}
