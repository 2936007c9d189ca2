//! Finds and repairs the damage of a repository.
//!
//! restic stores no data that its index already lists, so every new snapshot would refer to a corrupt pack. A repair takes such
//! data out of the index, and the next snapshot stores it again. That also heals the older snapshots that share it.

use super::{Repository, files};
use crate::Progress;
use model::{
    Error, Result,
    backup::{Findings, Repaired, RepositoryDamage, log::LogBatch},
};
use std::collections::BTreeSet;

/// What `restic check` has written to standard error. Version 0.14 has no other form of its report.
#[derive(Debug, Default, PartialEq, Eq)]
struct Report {
    /// Whether the check ran and found errors, rather than failing to open or lock the repository.
    has_errors: bool,
    /// Whether a file is corrupt, missing or unreadable.
    has_bad_files: bool,
    /// The ids of the packs whose content is wrong.
    corrupt_packs: BTreeSet<String>,
    /// The first digits of the ids of the snapshot files whose content is wrong.
    corrupt_snapshots: BTreeSet<String>,
}

impl Report {
    fn read(&mut self, line: &str) {
        self.has_errors |= line.contains("repository contains errors") || line.contains("LoadIndex returned errors");
        self.has_bad_files |= ["pack ", "Pack ", "error: ", "download error"].into_iter().any(|start| line.starts_with(start));
        let mismatched = line.strip_prefix("Pack ID does not match, want ").and_then(|rest| rest.split_once(','));
        let pack = mismatched.or_else(|| line.strip_prefix("pack ")?.split_once(" contains "));
        self.corrupt_packs.extend(pack.map(|(id, _)| id.to_owned()).filter(|id| files::is_id(id)));
        if line.starts_with("error: ") && line.contains("invalid data returned") {
            let snapshot = line.split_once("<snapshot/").and_then(|(_, rest)| rest.split_once('>'));
            self.corrupt_snapshots.extend(snapshot.map(|(id, _)| id.to_owned()));
        }
    }
}

/// Whether this line of `restic stats` says that the index lacks some of a snapshot's data.
fn reports_missing_data(line: &str) -> bool {
    line.contains("not found") && (line.contains("blob ") || line.contains("error walking snapshot"))
}

impl Repository {
    /// Reads and verifies all data. Returns the report and restic's error if the repository is damaged.
    fn inspect(&self) -> Result<Option<(Report, Error)>> {
        let (mut report, failure) = (Report::default(), format!("the repository {} fails its check", self.access.repository));
        let checked = self.with_lock(&mut || {
            report = Report::default();
            self.restic
                .run_with_stderr(&["check", "--read-data", "--quiet"], &failure, &mut |_| {}, &mut |line| report.read(line))
        });
        match checked {
            Ok(()) => Ok(None),
            Err(error) if report.has_errors => Ok(Some((report, error))),
            Err(error) => Err(error),
        }
    }

    /// Reads and verifies the whole repository. Returns `None` if it is intact.
    pub(crate) fn check(&self) -> Result<Option<Findings>> {
        // The exclusive lock would keep a database's log from being saved. Without it, only a check that passes is reliable.
        let has_log = self.list().is_ok_and(|all| all.iter().any(|saved| LogBatch::from_snapshot(saved).is_some()));
        if has_log && self.restic.output(&["check", "--read-data", "--quiet", "--no-lock"], "").is_ok() {
            return Ok(None);
        }
        let Some((report, error)) = self.inspect()? else { return Ok(None) };
        let snapshots = if report.has_bad_files { BTreeSet::new() } else { self.damaged_snapshots()? };
        if !report.has_bad_files && snapshots.is_empty() {
            return Err(error);
        }
        Ok(Some(Findings { has_bad_files: report.has_bad_files, snapshots, details: error.details }))
    }

    /// Returns the short ids of the snapshots that refer to data which the index lacks.
    fn damaged_snapshots(&self) -> Result<BTreeSet<String>> {
        let (mut damaged, failure) = (BTreeSet::new(), self.failure("read from"));
        for snapshot in self.list()? {
            match self.restic.output(&["stats", "--no-lock", "--quiet", "--mode=raw-data", &snapshot.id], &failure) {
                Ok(_) => {}
                Err(error) if error.details.iter().any(|line| reports_missing_data(line)) => {
                    damaged.insert(RepositoryDamage::short_id(&snapshot.id).to_owned());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(damaged)
    }

    /// Makes the index list only data that can be read. No snapshot is removed, unless its own file is corrupt.
    pub(crate) fn repair(&self, progress: Progress<'_>) -> Result<Repaired> {
        // This drops missing and truncated packs, which the check would try to read again and again.
        progress("rebuilding the repository's index".to_owned());
        self.rebuild_index()?;
        progress("checking the repository".to_owned());
        let Some((report, _)) = self.inspect()? else { return Ok(Repaired::default()) };
        progress("repairing the repository".to_owned());
        let mut changes = self.remove_packs(&report.corrupt_packs)?;
        if !report.corrupt_snapshots.is_empty() {
            let all = self.list_files("snapshots")?;
            for id in report.corrupt_snapshots.iter().filter_map(|start| files::complete_id(&all, start)) {
                changes.push(self.set_aside(&files::snapshot(id))?);
            }
        }
        Ok(Repaired { changes, snapshots: self.damaged_snapshots()? })
    }

    fn rebuild_index(&self) -> Result<()> {
        self.run_with_lock(&["rebuild-index", "--quiet"], &self.failure("repair"), &mut |_| {})
    }

    /// Takes corrupt packs out of use, and describes what has become of each.
    fn remove_packs(&self, packs: &BTreeSet<String>) -> Result<Vec<String>> {
        if packs.is_empty() {
            return Ok(Vec::new());
        }
        let arguments: Vec<_> = ["repair", "packs", "--quiet"].into_iter().chain(packs.iter().map(String::as_str)).collect();
        // Only restic 0.17 and later can copy the intact data out of a pack. The listing shows what the attempt has removed.
        drop(self.restic.output(&arguments, ""));
        let present = self.list_files("packs")?;
        let remove = |id: &String| {
            if present.contains(id) {
                self.set_aside(&files::pack(id))
            } else {
                Ok(format!("removed the corrupt file {}, and kept its intact data", files::pack(id)))
            }
        };
        let changes: Result<Vec<_>> = packs.iter().map(remove).collect();
        self.rebuild_index().and(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(text: &str) -> Report {
        let mut report = Report::default();
        text.lines().for_each(|line| report.read(line));
        report
    }

    #[test]
    fn only_a_file_with_wrong_content_counts_as_corrupt() {
        let [id, other] = ["a", "b"].map(|digit| digit.repeat(64));
        let packs = |text: String| Vec::from_iter(report(&text).corrupt_packs);
        assert_eq!(packs(format!("Pack ID does not match, want {id}, got {other}")), [id.as_str()]);
        assert_eq!(packs(format!("pack {id} contains 1 errors: [unexpected pack id {other}]")), [id.as_str()]);
        for fault in [": does not exist", ": unexpected file size: got 1, expected 2", " failed to download: connection reset"] {
            let found = report(&format!("pack {id}{fault}\nFatal: repository contains errors"));
            assert_eq!(found, Report { has_errors: true, has_bad_files: true, ..Report::default() });
        }
        let snapshot = report("error: load <snapshot/aa4c88a620>: invalid data returned");
        assert_eq!(Vec::from_iter(snapshot.corrupt_snapshots), ["aa4c88a620"]);
        assert!(report("error: load <snapshot/aa4c88a620>: connection reset").corrupt_snapshots.is_empty());
    }

    #[test]
    fn lost_data_and_locks_are_not_bad_files() {
        let lost = report("error for tree f18842b5:\n  id f18842b5 not found in repository\nFatal: repository contains errors");
        assert_eq!(lost, Report { has_errors: true, ..Report::default() });
        assert_eq!(report("unable to create lock in backend: repository is already locked by PID 7 on s2"), Report::default());
        assert!(reports_missing_data("blob <data/b5c918d3> not found"));
        assert!(!reports_missing_data("error walking snapshot: connection reset"));
    }
}
