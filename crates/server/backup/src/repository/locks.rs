//! restic's locks: running commands that take one, and removing those that a killed restic has left.

use super::{Repository, files};
use model::{Error, Result, backup::RepositoryLock};
use std::fs;

/// The most locks that are read. Each takes a run of restic, and the others count as live.
const MAX_LOCKS_READ: usize = 20;

impl Repository {
    /// Runs a restic command that takes a lock, as in [`Self::with_lock`].
    pub(super) fn run_with_lock(&self, arguments: &[&str], failure: &str, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        self.with_lock(&mut || self.restic.run(arguments, failure, &mut *each))
    }

    /// Calls `attempt`, which takes a lock. If it fails while locks exist, removes the stale ones and retries once.
    pub(super) fn with_lock(&self, attempt: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        let Err(error) = attempt() else { return Ok(()) };
        if self.lock_ids().unwrap_or_default().is_empty() {
            return Err(with_advice(error));
        }
        self.restic.output(&["unlock"], &self.failure("unlock"))?;
        attempt().map_err(with_advice)
    }

    pub(super) fn lock_ids(&self) -> Result<Vec<String>> {
        // Reading the directory saves a start of restic in every run.
        let Some(Ok(entries)) = self.directory().map(|path| fs::read_dir(path.join("locks"))) else {
            return self.list_files("locks");
        };
        Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| files::is_id(name)).collect())
    }

    /// Returns the repository's locks. One that cannot be read has no host name.
    pub(crate) fn locks(&self) -> Result<Vec<RepositoryLock>> {
        let read = |id: &str| {
            let text = self.restic.output(&["cat", "lock", id, "--no-lock", "--quiet"], "").ok()?;
            serde_json::from_slice::<RepositoryLock>(&text).ok()
        };
        let mut all = Vec::new();
        for id in self.lock_ids()? {
            let stored = if all.len() < MAX_LOCKS_READ { read(&id) } else { None };
            all.push(RepositoryLock { id, ..stored.unwrap_or_default() });
        }
        Ok(all)
    }

    /// Removes the stale locks, and then those in `dead`, or all for `None`. restic cannot remove a chosen lock, so the dead ones
    /// stay while there is another. They then block nothing that the other does not block.
    pub(crate) fn unlock(&self, dead: Option<&[String]>) -> Result<()> {
        let failure = self.failure("unlock");
        if let Some(dead) = dead {
            self.restic.output(&["unlock"], &failure)?;
            let left = self.lock_ids()?;
            if left.is_empty() || !left.iter().all(|id| dead.contains(id)) {
                return Ok(());
            }
        }
        self.restic.output(&["unlock", "--remove-all"], &failure).map(drop)
    }
}

/// Adds a hint to restic's error about a locked repository, or a failed write. SFTP does not say why a write has failed.
fn with_advice(error: Error) -> Error {
    let said = error.details.join("\n").to_lowercase();
    if said.contains("already locked") {
        error.hint("if that process has ended: roost backup repair <name> --unlock")
    } else if said.contains("read-only file system") {
        error.hint("its restore points can still be restored; to save new ones, repair its disk")
    } else if said.contains("save(<") || said.contains("no space left") {
        error.hint("if the repository is full, run `roost backup prune <name>` or `roost backup forget <name> <point>`")
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_repository_is_not_taken_for_a_full_one() {
        let advises_pruning = |why: &str| {
            let error = with_advice(Error::failed("no").detail(format!("Save(<lock/3979230d17>) returned error: {why}")));
            error.hint.is_some_and(|hint| hint.contains("prune"))
        };
        assert_eq!(["read-only file system", "SSH_FX_FAILURE"].map(advises_pruning), [false, true]);
    }
}
