//! Operations on a restic repository. Read-only operations take no lock, so they work on a read-only or full disk.

mod damage;
mod files;
mod locks;
mod s3;
mod space;

use crate::{error_context, restic::Restic};
use model::{
    Bytes, Error, Result,
    backup::{Location, ResticSnapshot, session::Access},
};
use serde::Deserialize;
use std::{fs, path::Path};

/// The minimum number of characters in the passphrase of a new repository.
const PASSPHRASE_MIN: usize = 12;

/// A restic repository.
pub struct Repository {
    restic: Restic,
    access: Access,
}

/// A line of `restic backup --json`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Message {
    Status { bytes_done: u64 },
    Summary { snapshot_id: String },
}

impl Repository {
    pub(crate) fn new(access: Access, scratch: &Path) -> Result<Self> {
        Ok(Self { restic: Restic::new(&access, scratch)?, access })
    }

    fn directory(&self) -> Option<&Path> {
        match Location::parse(&self.access.repository) {
            Ok(Location::Directory(path)) => Some(path),
            _ => None,
        }
    }

    fn failure(&self, verb: &str) -> String {
        format!("cannot {verb} the repository {}", self.access.repository)
    }

    /// Creates the repository unless it exists. Backup runs never call this, because if the backup disk were not mounted, it
    /// would create a repository in the empty mount point.
    pub(crate) fn create(&self) -> Result<()> {
        let Err(unopened) = self.list() else { return Ok(()) };
        match self.directory() {
            Some(path) if path.join("config").exists() => Err(unopened),
            Some(path) => self.create_in(path),
            // restic's exit code does not distinguish a missing repository from a wrong passphrase. `init` is safe, because it
            // never overwrites a repository.
            None => self.init().map_err(|error| Error { details: [unopened.details, error.details].concat(), ..error }),
        }
    }

    fn create_in(&self, path: &Path) -> Result<()> {
        if let Some(parent) = path.parent().filter(|parent| !parent.is_dir()) {
            return Err(Error::not_found(format!("there is no directory {}: create or mount it first", parent.display())));
        }
        let existed = path.exists();
        if existed && !fs::read_dir(path).is_ok_and(|all| all.flatten().all(|entry| entry.file_name() == "lost+found")) {
            return Err(Error::conflict(format!("{} is neither an empty directory nor a restic repository", path.display())));
        }
        self.init().inspect_err(|_| {
            // Remove only empty directories, because another process may have created a repository here in the meantime.
            let packs = fs::read_dir(path.join("data")).into_iter().flatten().flatten().map(|entry| entry.path());
            let folders = ["data", "index", "keys", "locks", "snapshots"].map(|name| path.join(name));
            packs.chain(folders).chain((!existed).then(|| path.to_owned())).for_each(|made| drop(fs::remove_dir(made)));
        })
    }

    fn init(&self) -> Result<()> {
        if self.access.passphrase.trim().chars().count() < PASSPHRASE_MIN {
            return Err(Error::usage(format!("the passphrase of a new repository needs at least {PASSPHRASE_MIN} characters")));
        }
        self.restic.output(&["init"], &self.failure("open or create")).map(drop)
    }

    /// Lists the repository's snapshots.
    pub fn list(&self) -> Result<Vec<ResticSnapshot>> {
        if let Some(path) = self.directory().filter(|path| !path.join("config").exists()) {
            return Err(Error::not_found(format!("there is no repository in {}: is its disk mounted?", path.display())));
        }
        let text = self.restic.output(&["snapshots", "--json", "--no-lock"], &self.failure("open"))?;
        Ok(serde_json::from_slice::<Option<_>>(&text)
            .map_err(error_context("read restic's list of snapshots"))?
            .unwrap_or_default())
    }

    /// Returns the full ids of the repository's `packs`, `snapshots` or `locks`.
    fn list_files(&self, kind: &str) -> Result<Vec<String>> {
        let lines = self.restic.output_lines(&["list", kind, "--no-lock", "--quiet"], &self.failure("open"))?;
        Ok(lines.into_iter().filter(|line| files::is_id(line)).collect())
    }

    /// Saves the scratch directory. Returns the snapshot's short id. restic reads only the files that differ from the snapshot
    /// `parent` in inode, size, mtime or ctime. `progress` gets the size of the files that are done.
    pub(crate) fn save(&self, host: &str, tags: &[String], parent: Option<&str>, progress: &dyn Fn(Bytes)) -> Result<String> {
        let (mut id, failure) = (None::<String>, self.failure("write to"));
        let mut each = |line: &[u8]| match serde_json::from_slice(line) {
            Ok(Message::Status { bytes_done }) => progress(Bytes(bytes_done)),
            Ok(Message::Summary { snapshot_id }) => id = Some(snapshot_id.chars().take(8).collect()),
            Err(_) => {}
        };
        let base = parent.map_or_else(|| "--force".to_owned(), |parent| format!("--parent={parent}"));
        // Each tag is an argument of its own, because the kernel limits the length of one argument.
        let flags = tags.iter().flat_map(|tag| ["--tag", tag.as_str()]).chain(self.can_skip_scan().then_some("--no-scan"));
        let arguments: Vec<_> = ["backup", "--json", &base, "--host", host].into_iter().chain(flags).chain(["."]).collect();
        let saved = self.run_with_lock(&arguments, &failure, &mut each);
        match (saved, id) {
            // The parent may be damaged, which must not fail every later run.
            (Err(_), Some(partial)) if parent.is_some() => {
                self.run_with_lock(&["forget", "--quiet", &partial], &failure, &mut |_| {})?;
                self.save(host, tags, None, progress)
            }
            // restic keeps a snapshot even if it could not read some files. Delete it, so that it is not mistaken for a restore
            // point.
            (Err(error), Some(partial)) => self.forget(&[partial]).and(Err(error)),
            (saved, id) => saved.and(id.ok_or_else(|| Error::failed(failure))),
        }
    }

    /// Removes snapshots without the data that only they need, which is much faster than a prune.
    pub(crate) fn drop_snapshots(&self, snapshots: &[String]) -> Result<()> {
        let arguments: Vec<_> = ["forget", "--quiet"].into_iter().chain(snapshots.iter().map(String::as_str)).collect();
        self.run_with_lock(&arguments, &self.failure("prune"), &mut |_| {})
    }

    /// Whether restic can omit the scan with which it estimates the total size. Version 0.14 cannot.
    fn can_skip_scan(&self) -> bool {
        self.restic.output(&["backup", "--help"], "").is_ok_and(|help| String::from_utf8_lossy(&help).contains("--no-scan "))
    }

    /// Reads a file from a snapshot. The file must have only one line, because line ends are dropped.
    pub(crate) fn read(&self, snapshot: &str, file: &str) -> Result<Vec<u8>> {
        self.restic.output(&["dump", "--no-lock", "--quiet", snapshot, &format!("/{file}")], &self.failure("read from"))
    }

    /// Restores these paths into the scratch directory; all if none is named.
    pub(crate) fn restore(&self, snapshot: &str, only: &[String]) -> Result<()> {
        let only: Vec<_> = only.iter().map(|path| format!("--include=/{path}")).collect();
        let arguments =
            ["restore", "--no-lock", "--quiet", "--target=.", snapshot].into_iter().chain(only.iter().map(String::as_str));
        self.restic.output(&arguments.collect::<Vec<_>>(), &self.failure("restore from")).map(drop)
    }

    /// Restores one file or directory into the scratch directory, and has restic verify it. A path that the snapshot lacks is not
    /// an error.
    pub(crate) fn restore_path(&self, snapshot: &str, path: &str) -> Result<()> {
        // Escape the path, because restic treats it as a pattern.
        let literal: String = path.chars().flat_map(|c| "\\*?[]".contains(c).then_some('\\').into_iter().chain([c])).collect();
        let arguments = ["restore", "--no-lock", "--quiet", "--verify", "--target=.", snapshot, &format!("--include=/{literal}")];
        self.restic.output(&arguments, &self.failure("restore from")).map(drop)
    }
}
