//! Deletes and moves single files of a repository, for which restic has no command. Paths are relative to the repository.

use super::{Repository, s3::Bucket};
use crate::{
    error_context,
    local_fs::create_private_dir,
    program::{self, MemoryFile},
};
use model::{Error, Result, backup::Location, error::sanitise_message};
use std::{fs, path::Path};

/// The repository's directory for corrupt files. restic ignores it.
const DAMAGED_DIR: &str = "damaged";
/// The number of digits in a file's id.
const ID_LEN: usize = 64;
/// The fewest digits by which restic names a file.
const SHORT_ID_LEN: usize = 8;

pub fn is_id(text: &str) -> bool {
    text.len() == ID_LEN && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the id that begins with `start`, unless none or several do.
pub fn complete_id<'a>(all: &'a [String], start: &str) -> Option<&'a str> {
    let mut found = all.iter().filter(|id| start.len() >= SHORT_ID_LEN && id.starts_with(start));
    found.next().filter(|_| found.next().is_none()).map(String::as_str)
}

pub fn pack(id: &str) -> String {
    format!("data/{}/{id}", id.get(..2).unwrap_or_default())
}

pub fn snapshot(id: &str) -> String {
    format!("snapshots/{id}")
}

impl Repository {
    /// Deletes files in the given order, and stops at the first failure.
    pub(super) fn delete_files(&self, paths: &[String]) -> Result<()> {
        match Location::parse(&self.access.repository)? {
            _ if paths.is_empty() => Ok(()),
            Location::Directory(top) => {
                paths.iter().try_for_each(|path| fs::remove_file(top.join(path)).map_err(error_context(format!("delete {path}"))))
            }
            Location::Sftp { host, .. } => self.sftp(host, &paths.iter().map(|path| format!("rm {path}")).collect::<Vec<_>>()),
            Location::S3 => Bucket::open(&self.access)?.delete(paths),
        }
    }

    /// Moves a corrupt file to [`DAMAGED_DIR`], and describes that. It is not deleted, because most of its data may be intact.
    pub(super) fn set_aside(&self, path: &str) -> Result<String> {
        let to = format!("{DAMAGED_DIR}/{}", path.rsplit('/').next().unwrap_or(path));
        match Location::parse(&self.access.repository)? {
            Location::Directory(top) => create_private_dir(&top.join(DAMAGED_DIR))
                .and_then(|()| fs::rename(top.join(path), top.join(&to)))
                .map_err(error_context(format!("move {path}")))?,
            // The `-` makes sftp continue if the directory exists.
            Location::Sftp { host, .. } => self.sftp(host, &[format!("-mkdir {DAMAGED_DIR}"), format!("rename {path} {to}")])?,
            Location::S3 => Bucket::open(&self.access)?.rename(path, &to)?,
        }
        Ok(format!("moved the corrupt file {path} to the repository's directory {DAMAGED_DIR}"))
    }

    /// Runs commands of sftp(1) in the repository's directory.
    fn sftp(&self, host: &str, commands: &[String]) -> Result<()> {
        let batch = MemoryFile::new(&format!("cd {}\n{}", sftp_directory(&self.access.repository), commands.join("\n")))?;
        let mut command = program::command("sftp");
        command.args(self.restic.ssh_options().split(' ')).arg("-b").arg(batch.path()).arg(host);
        let ended = command.output().map_err(error_context("start sftp"))?;
        let said = String::from_utf8_lossy(&ended.stderr);
        let last_line = sanitise_message(said.lines().next_back().unwrap_or_default().trim());
        if ended.status.success() { Ok(()) } else { Err(Error::failed(self.failure("change a file of")).detail(last_line)) }
    }
}

/// Returns the directory of an SFTP repository, quoted for sftp(1).
fn sftp_directory(location: &str) -> String {
    let rest = location.strip_prefix("sftp:").unwrap_or(location);
    let (_, path) = rest.strip_prefix("//").map_or(rest.split_once(':'), |url| url.split_once('/')).unwrap_or_default();
    // A relative path could otherwise look like an option.
    let start = if Path::new(path).is_absolute() { "" } else { "./" };
    format!("\"{start}{}\"", path.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_or_very_short_id_names_no_file() {
        let all = ["aaaaaaaa01", "aaaaaaaa02", "bbbbbbbb01"].map(str::to_owned);
        let found = ["aaaaaaaa", "aaaaaaaa02", "bbbbbbbb", "b", "cccccccc"].map(|start| complete_id(&all, start));
        assert_eq!(found, [None, Some("aaaaaaaa02"), Some("bbbbbbbb01"), None, None]);
    }

    #[test]
    fn both_forms_of_an_sftp_location_give_their_directory() {
        assert_eq!(sftp_directory("sftp://ann@nas:23//srv/a b"), r#""/srv/a b""#);
        assert_eq!(sftp_directory("sftp://nas/backups"), r#""./backups""#);
        assert_eq!(sftp_directory(r#"sftp:nas:-a"b"#), r#""./-a\"b""#);
    }
}
