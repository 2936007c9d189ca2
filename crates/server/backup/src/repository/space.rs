//! Removes snapshots and unused data, also from a repository that has no free space.

use super::{Repository, files};
use model::{Error, Result};

/// The headings under which a dry run of `restic prune` lists the packs that no snapshot needs.
const UNUSED_HEADINGS: [&str; 2] =
    ["Would have removed the following unreferenced packs:", "Would have removed the following no longer used packs:"];
/// The flag with which `restic prune` only deletes whole packs, and so writes nothing but its index.
const NO_REPACKING: &str = "--max-repack-size=0";

impl Repository {
    /// Removes snapshots, which may be none, and then unused data.
    pub(crate) fn forget(&self, snapshots: &[String]) -> Result<()> {
        let failure = self.failure("prune");
        let Err(error) = self.run_with_lock(&prune_arguments(snapshots, &["--quiet"]), &failure, &mut |_| {}) else {
            return Ok(());
        };
        let Ok(left) = self.list() else { return Err(error) };
        if snapshots.iter().any(|id| left.iter().any(|saved| saved.id.starts_with(id.as_str()))) {
            return Err(error);
        }
        // The space may not suffice to rewrite the packs that are partly in use.
        self.run_with_lock(&["prune", "--quiet", NO_REPACKING], &failure, &mut |_| {}).map_err(|_| error)
    }

    /// Deletes snapshots and unused packs without restic, which does nothing unless it can write a lock and a new index.
    pub(crate) fn make_room(&self, snapshots: &[String]) -> Result<()> {
        let saved = self.list_files("snapshots")?;
        let (unused, packs) = (self.unused_packs(snapshots)?, self.list_files("packs")?);
        // The plan was made without a lock. Another machine's run may need the packs, whether it has ended since or not.
        if !self.lock_ids()?.is_empty() || self.list_files("snapshots")?.iter().any(|id| !saved.contains(id)) {
            return Err(Error::conflict(format!("the repository {} is in use", self.access.repository)));
        }
        // The snapshots go first, so that an interruption leaves none without its data.
        let snapshots = snapshots.iter().filter_map(|start| files::complete_id(&saved, start)).map(files::snapshot);
        let packs = unused.iter().filter_map(|start| files::complete_id(&packs, start)).map(files::pack);
        self.delete_files(&snapshots.chain(packs).collect::<Vec<_>>())
    }

    /// Returns the short or full ids of the packs that are unused without these snapshots.
    fn unused_packs(&self, snapshots: &[String]) -> Result<Vec<String>> {
        let arguments = prune_arguments(snapshots, &["--dry-run", "--no-lock", "--verbose=2", NO_REPACKING]);
        match self.restic.output_lines(&arguments, &self.failure("prune")) {
            Ok(lines) => Ok(planned_packs(&lines)),
            // In version 0.14, `prune` takes a lock even for a dry run. A check that passes names the packs of failed runs.
            Err(error) if snapshots.is_empty() => {
                let lines = self.restic.output_lines(&["check", "--no-lock", "--verbose"], "").map_err(|_| error)?;
                Ok(lines.iter().filter_map(|line| unreferenced_pack(line)).map(str::to_owned).collect())
            }
            Err(error) => Err(error),
        }
    }
}

fn prune_arguments<'a>(snapshots: &'a [String], flags: &[&'a str]) -> Vec<&'a str> {
    let mut all = if snapshots.is_empty() { vec!["prune"] } else { vec!["forget", "--prune"] };
    all.extend_from_slice(flags);
    all.extend(snapshots.iter().map(String::as_str));
    all
}

fn planned_packs(lines: &[String]) -> Vec<String> {
    let sets = lines.windows(2).filter(|pair| UNUSED_HEADINGS.contains(&pair[0].as_str()));
    let sets = sets.filter_map(|pair| pair[1].strip_prefix('{')?.strip_suffix('}'));
    sets.flat_map(str::split_whitespace).map(str::to_owned).collect()
}

fn unreferenced_pack(line: &str) -> Option<&str> {
    line.strip_prefix("pack ")?.strip_suffix(": not referenced in any index")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_and_partly_used_packs_are_not_taken_for_unused_packs() {
        let text = "Would have removed the following snapshots:\n{6553e505}\n\n\
                    Would have removed the following unreferenced packs:\n{aa000000}\n\n\
                    Would have repacked and removed the following packs:\n{bb000000}\n\n\
                    Would have removed the following no longer used packs:\n{1bfdc3ae fa05c796}\n";
        let lines: Vec<_> = text.lines().map(str::to_owned).collect();
        assert_eq!(planned_packs(&lines), ["aa000000", "1bfdc3ae", "fa05c796"]);
        assert_eq!(unreferenced_pack("pack aa00: not referenced in any index"), Some("aa00"));
        assert_eq!(unreferenced_pack("pack aa00: does not exist"), None);
    }
}
