//! The rules of the house, checked: who may import whom, sizes, banned text, forgotten files, licences, documents that lag behind.
//!
//! Each rule is a function from the [`house::House`] to [`finding::Finding`]s. The [`ratchet`] then takes out old sins that
//! are listed, which may only shrink.

mod banned;
mod cycles;
mod dependencies;
mod finding;
mod imports;
mod licences;
mod modules;
mod ratchet;
mod sizes;
mod source;
mod stats;
#[cfg(test)]
mod tests;
mod workspace;

use finding::Finding;
use ratchet::Ratchet;
use stats::Stats;
use std::{fmt, path::Path};
use workspace::Workspace;

/// What to do with old sins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing is written.
    Check,
    /// The ratchet is lowered where it can be.
    Accept,
    /// The ratchet becomes what was found.
    AcceptGrowth,
}

/// A file that must be read or written, and cannot be.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {cause}")]
pub struct FileError {
    path: String,
    cause: String,
}

impl FileError {
    fn new(path: &Path, cause: impl fmt::Display) -> Self {
        Self { path: path.display().to_string(), cause: cause.to_string() }
    }
}

/// Shorthand.
type Result<T> = std::result::Result<T, FileError>;

/// What was found, and how large the house is.
pub struct Report {
    /// Ordered by path and line. Empty: all is well.
    pub findings: Vec<Finding>,
    stats: Stats,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            writeln!(f, "{finding}")?;
        }
        write!(f, "{}", self.stats)
    }
}

/// Checks the workspace at this root.
pub fn run(root: &Path, mode: Mode) -> Result<Report> {
    let mut workspace = Workspace::read(root)?;
    modules::mark_tests(&mut workspace);
    let sizes = sizes::measure(&workspace);
    let mut findings = sizes.findings;
    findings.extend(workspace.syntax_errors.iter().cloned());
    findings.extend(banned::check(&workspace));
    findings.extend(modules::check_undeclared(&workspace));
    findings.extend(imports::check(&workspace));
    findings.extend(cycles::check(&workspace));
    findings.extend(dependencies::check(&workspace));
    findings.extend(licences::check(root)?);
    let ratchet = Ratchet::read(root)?;
    let mut judged = match mode {
        Mode::Check => ratchet.filter_known(findings),
        Mode::Accept => ratchet.lowered(&findings).write(root)?.filter_known(findings),
        Mode::AcceptGrowth => Ratchet::from_findings(&findings).write(root)?.filter_known(findings),
    };
    judged.sort();
    Ok(Report { findings: judged, stats: sizes.stats })
}
