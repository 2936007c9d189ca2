//! The commit that this program was built from. Only the binary's crate knows it, so a new commit rebuilds no library.

use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit. `main` calls this first.
pub fn set_commit(commit: Option<&'static str>) {
    if let Some(commit) = commit {
        let _ = COMMIT.set(commit);
    }
}

/// Returns the commit, or `None` if the source was not in a Git repository.
pub fn commit() -> Option<String> {
    COMMIT.get().map(|commit| (*commit).to_owned())
}
