//! The list of known violations in `xtask/ratchet.txt`. A listed violation passes only while its size is exactly as listed. If it
//! grows it is reported again. If it shrinks its entry must be lowered, so that it cannot grow back.

use super::{FileError, Finding, Result};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fmt::Write as _,
    fs,
    path::Path,
};

const FILE: &str = "xtask/ratchet.txt";
const HEADER: &str = "# Known violations, each with its size: path, rule, number. The list may only shrink.\n\
    # `cargo xtask tidy --accept` lowers and removes entries; `--accept --grow` adds, which needs a reason in its commit.\n";

/// Identifies a violation by its path and rule.
type ViolationKey = (String, String);

/// The list of known violations.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ratchet {
    /// Each violation's accepted size and its line number in the file.
    listed: BTreeMap<ViolationKey, (usize, usize)>,
}

impl Ratchet {
    /// Reads the list, which is empty if the file does not exist.
    pub fn read(root: &Path) -> Result<Self> {
        let path = root.join(FILE);
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = fs::read_to_string(&path).map_err(|e| FileError::new(&path, e))?;
        Self::parse(&text).map_err(|cause| FileError::new(&path, cause))
    }

    fn parse(text: &str) -> std::result::Result<Self, String> {
        let mut listed = BTreeMap::new();
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let wrong = || format!("line {} is not `path rule number`, once for each: {line}", index + 1);
            let [path, rule, number] = line.split_whitespace().collect::<Vec<_>>()[..] else { return Err(wrong()) };
            let number = number.parse().map_err(|_| wrong())?;
            match listed.entry((path.to_owned(), rule.to_owned())) {
                Entry::Vacant(free) => drop(free.insert((number, index + 1))),
                Entry::Occupied(_) => return Err(wrong()),
            }
        }
        Ok(Self { listed })
    }

    /// Creates a list that accepts exactly these findings.
    pub fn from_findings(findings: &[Finding]) -> Self {
        Self { listed: total_sizes(findings).into_iter().map(|(key, number)| (key, (number, 0))).collect() }
    }

    /// Returns this list with each recorded size reduced to the violation's current size, and without the violations that are
    /// fixed.
    pub fn lowered(&self, findings: &[Finding]) -> Self {
        let left = total_sizes(findings);
        let lower =
            |(key, (listed, line)): (&ViolationKey, &(usize, usize))| Some((key.clone(), (*left.get(key)?.min(listed), *line)));
        Self { listed: self.listed.iter().filter_map(lower).collect() }
    }

    /// Writes the list to its file and reads it back, so that the result has correct line numbers.
    pub fn write(&self, root: &Path) -> Result<Self> {
        let mut text = HEADER.to_owned();
        for ((path, rule), (number, _)) in &self.listed {
            // Writing to a string does not fail.
            let _ = writeln!(text, "{path} {rule} {number}");
        }
        let path = root.join(FILE);
        fs::write(&path, text).map_err(|e| FileError::new(&path, e))?;
        Self::read(root)
    }

    /// Returns the findings that are not listed or have grown, plus a finding for each listed violation that has shrunk or is
    /// fixed.
    pub fn filter_known(&self, findings: Vec<Finding>) -> Vec<Finding> {
        let found = total_sizes(&findings);
        let listed = |finding: &Finding| self.listed.get(&violation_key(finding)).map(|(number, _)| *number);
        let excess = |finding: Finding| match listed(&finding) {
            None => Some(finding),
            Some(listed) if found[&violation_key(&finding)] > listed => {
                let message = format!("{} (it has grown: {FILE} lists {listed})", finding.message);
                Some(Finding { message, ..finding })
            }
            Some(_) => None,
        };
        let mut left: Vec<_> = findings.into_iter().filter_map(excess).collect();
        left.extend(
            self.listed.iter().filter_map(|(key, (listed, line))| stale_entry(key, *listed, found.get(key).copied(), *line)),
        );
        left
    }
}

fn stale_entry((path, rule): &ViolationKey, listed: usize, found: Option<usize>, line: usize) -> Option<Finding> {
    let sentence = match found {
        None => format!("`{rule}` of {path} is gone: remove this entry (cargo xtask tidy --accept)"),
        Some(found) if found < listed => {
            format!("`{rule}` of {path} has shrunk from {listed} to {found}: lower this entry (cargo xtask tidy --accept)")
        }
        Some(_) => return None,
    };
    Some(Finding::new(FILE, line, "ratchet", sentence))
}

fn violation_key(finding: &Finding) -> ViolationKey {
    (finding.path.clone(), finding.rule.clone())
}

/// Returns the total size of each violation. All findings of one rule in one file count as one violation.
fn total_sizes(findings: &[Finding]) -> BTreeMap<ViolationKey, usize> {
    let mut totals = BTreeMap::new();
    for finding in findings {
        *totals.entry(violation_key(finding)).or_insert(0) += finding.size;
    }
    totals
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(rule: &str, number: usize) -> Finding {
        Finding::new("a.rs", 7, rule, "is bad").with_size(number)
    }

    fn remaining(list: &str, findings: &[Finding]) -> Vec<String> {
        Ratchet::parse(list).unwrap().filter_known(findings.to_vec()).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_violation_of_the_listed_size_passes() {
        assert_eq!(remaining("# c\n\na.rs file-lines 700\n", &[finding("file-lines", 700)]), [""; 0]);
        assert_eq!(remaining("a.rs banned/dbg 2\n", &[finding("banned/dbg", 1), finding("banned/dbg", 1)]), [""; 0]);
    }

    #[test]
    fn an_unlisted_or_grown_violation_is_reported() {
        assert_eq!(remaining("", &[finding("file-lines", 700)]), ["a.rs:7: is bad"]);
        let grown = "a.rs:7: is bad (it has grown: xtask/ratchet.txt lists 699)";
        assert_eq!(remaining("a.rs file-lines 699\n", &[finding("file-lines", 700)]), [grown]);
        assert_eq!(remaining("a.rs file-lines 1\nb.rs x 1\n", &[finding("file-lines", 2)]).len(), 2);
    }

    #[test]
    fn a_shrunk_entry_must_be_lowered() {
        let shrunk =
            "xtask/ratchet.txt:2: `file-lines` of a.rs has shrunk from 800 to 700: lower this entry (cargo xtask tidy --accept)";
        assert_eq!(remaining("#\na.rs file-lines 800\n", &[finding("file-lines", 700)]), [shrunk]);
        let gone = "xtask/ratchet.txt:1: `file-lines` of a.rs is gone: remove this entry (cargo xtask tidy --accept)";
        assert_eq!(remaining("a.rs file-lines 800\n", &[]), [gone]);
    }

    #[test]
    fn accepting_lowers_and_removes_but_adds_nothing() {
        let before = Ratchet::parse("a.rs shrunk 9\na.rs gone 9\na.rs grown 9\n").unwrap();
        let now = [finding("shrunk", 8), finding("grown", 10), finding("new", 1)];
        let after = before.lowered(&now);
        let numbers: Vec<_> = after.listed.iter().map(|((_, rule), (number, _))| (rule.as_str(), *number)).collect();
        assert_eq!(numbers, [("grown", 9), ("shrunk", 8)]);
        assert_eq!(after.filter_known(now.to_vec()).len(), 2);
        assert_eq!(Ratchet::from_findings(&now).filter_known(now.to_vec()), []);
    }

    #[test]
    fn a_malformed_list_is_rejected() {
        for wrong in ["a.rs file-lines", "a.rs file-lines many", "a.rs b 1 2", "a.rs b 1\na.rs b 2"] {
            assert!(Ratchet::parse(wrong).unwrap_err().contains("is not `path rule number`"), "{wrong}");
        }
    }
}
