//! Checks the repository's rules: allowed imports, module cycles, size limits, banned code, undeclared files, licences,
//! unscoped reads, the encoding of responses, matches on the text of messages and outdated documents.
//!
//! Each rule is a function from the [`workspace::Workspace`] to a list of [`finding::Finding`]s. The [`ratchet`] then filters out the
//! known violations, whose list may only shrink.

mod banned;
mod cycles;
mod dependencies;
mod finding;
mod http;
mod imports;
mod licences;
mod message_text;
mod modules;
mod ratchet;
mod responses;
mod sizes;
mod source;
mod stats;
#[cfg(test)]
mod tests;
mod unscoped_reads;
mod workspace;

use finding::Finding;
use ratchet::Ratchet;
use stats::Stats;
use std::{fmt, path::Path};
use workspace::Workspace;

/// Whether and how `tidy` updates the list of known violations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only checks, and writes nothing.
    Check,
    /// Reduces the recorded size of violations that have shrunk, and removes those that are fixed.
    Accept,
    /// Replaces the list with the current findings, including new and larger ones.
    AcceptGrowth,
}

/// An error reading, parsing or writing a file that `tidy` needs.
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

type Result<T> = std::result::Result<T, FileError>;

/// The result of a `tidy` run: rule violations and size statistics.
pub struct Report {
    /// The violations, sorted by path and line. The check passes if there are none.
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

/// Checks the workspace at `root`, and updates the list of known violations if `mode` requires it.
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
    let allowed = std::fs::read_to_string(root.join(unscoped_reads::LIST)).unwrap_or_default();
    findings.extend(unscoped_reads::check(&workspace, &allowed));
    let classes = std::fs::read_to_string(root.join(responses::fields::LIST)).unwrap_or_default();
    findings.extend(responses::fields::check(&workspace, &classes));
    findings.extend(responses::bypasses::check(&workspace));
    let patterns = std::fs::read_to_string(root.join(message_text::LIST)).unwrap_or_default();
    findings.extend(message_text::check(&workspace, &patterns));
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
