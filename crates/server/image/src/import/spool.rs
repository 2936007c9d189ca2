//! Spools an archive's files to the staging directory, for formats that cannot be processed in stream order.

use crate::{
    error::{Error, Result, io_error},
    format::{compression::read_full, name},
    import::layer::{Expected, report_progress},
    store::Work,
    tarball::{Kind, Walker},
};
use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write as _},
    path::{Path, PathBuf},
};

/// The maximum number of files in an OCI layout or Docker archive. It allows several files for each of 500 layers.
const MAX_FILES: usize = 4096;
const BUFFER_BYTES: usize = 256 << 10;
const PROGRESS_STEP: u64 = 16 << 20;
/// The maximum length of a chain of links that is followed.
const MAX_LINKS: usize = 8;

/// The spooled files of an archive, indexed by their paths in the archive.
pub struct Files<'a> {
    /// The archive's name, for messages.
    pub what: &'a str,
    files: BTreeMap<String, PathBuf>,
    /// Link targets by link name. Old Docker archives use a link for each repeated layer.
    links: BTreeMap<String, String>,
}

impl Files<'_> {
    /// Returns the staging path of the archive entry `name`, following links.
    pub fn get(&self, name: &str) -> Option<&Path> {
        let mut name = clean(name.as_bytes()).ok()?;
        for _ in 0..MAX_LINKS {
            match self.links.get(&name) {
                Some(target) => name = target.clone(),
                None => break,
            }
        }
        self.files.get(&name).map(PathBuf::as_path)
    }

    /// Reads a file of at most `limit` bytes. `what` names it in errors.
    pub fn read(path: &Path, limit: u64, what: &str) -> Result<Vec<u8>> {
        let size = fs::metadata(path).map_err(io_error("read", path))?.len();
        if size > limit {
            return Err(Error::content(format!("{what} has {size} bytes, and the limit is {limit}")));
        }
        fs::read(path).map_err(io_error("read", path))
    }
}

fn clean(path: &[u8]) -> Result<String> {
    let clean = name::clean(path).map_err(Error::content)?;
    String::from_utf8(clean).map_err(|_| Error::content(format!("the name {} is not UTF-8", path.escape_ascii())))
}

/// Writes every file of the archive to the staging directory. Entry names are only map keys and are never used as file system
/// paths.
pub fn spool<'a>(work: &Work<'_>, archive: impl Read, what: &'a str) -> Result<Files<'a>> {
    let (mut left, by_disk) = work.unpack_limit()?;
    let mut walker = Walker::new(archive);
    let mut files = Files { what, files: BTreeMap::new(), links: BTreeMap::new() };
    let (mut done, mut reported) = (0, 0);
    while let Some(entry) = walker.advance().map_err(|e| Error::content(format!("{what}: {e}")))? {
        if files.files.len() + files.links.len() >= MAX_FILES {
            return Err(Error::content(format!("{what} has more than {MAX_FILES} files")));
        }
        match entry.kind {
            Kind::Directory => {}
            Kind::Symlink | Kind::Hardlink => {
                let target = target(&entry.path, &entry.link, entry.kind)?;
                files.links.insert(clean(&entry.path)?, target);
            }
            Kind::File if entry.pieces.is_empty() => {
                let too_much =
                    || if by_disk { work.no_space() } else { Error::content(format!("{what} holds more than is allowed")) };
                left = left.checked_sub(entry.size).ok_or_else(too_much)?;
                files.files.insert(clean(&entry.path)?, write(work, &mut walker, what)?);
                done += entry.size;
                if done >= reported + PROGRESS_STEP {
                    reported = done;
                    report_progress(work.progress, &Expected { what, ..Expected::default() }, done);
                }
            }
            _ => return Err(Error::content(format!("{what} holds {}, which is not a regular file", entry.path.escape_ascii()))),
        }
    }
    match walker.has_end_marker() {
        true => Ok(files),
        false => Err(Error::content(format!("{what}: archive is truncated: its end marker is missing"))),
    }
}

/// Resolves a link's target to a path in the archive. Fails if the target is outside the archive.
fn target(path: &[u8], link: &[u8], kind: Kind) -> Result<String> {
    let outside = || Error::content(format!("the link {} leads out of the archive", path.escape_ascii()));
    let path = clean(path)?;
    let link = std::str::from_utf8(link).map_err(|_| outside())?;
    if kind == Kind::Hardlink {
        return clean(link.as_bytes());
    }
    if link.starts_with('/') {
        return Err(outside());
    }
    let mut parts: Vec<&str> = path.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop().ok_or_else(outside)?),
            part => parts.push(part),
        }
    }
    Ok(parts.join("/"))
}

fn write(work: &Work<'_>, data: &mut impl Read, what: &str) -> Result<PathBuf> {
    let (path, mut file) = work.staging.create()?;
    let mut piece = vec![0; BUFFER_BYTES];
    loop {
        let read = read_full(data, &mut piece);
        let n = read.map_err(|e| match e.kind() {
            std::io::ErrorKind::UnexpectedEof => Error::content(format!("{what}: archive is truncated")),
            _ => Error::content(format!("{what}: cannot read the archive: {e}")),
        })?;
        if n == 0 {
            return Ok(path);
        }
        file.write_all(piece.get(..n).unwrap_or_default()).map_err(io_error("write to", &work.staging.dir))?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_resolve_only_inside_the_archive() {
        let link = |path: &str, to: &str| target(path.as_bytes(), to.as_bytes(), Kind::Symlink);
        assert_eq!(link("aa/layer.tar", "../bb/layer.tar").unwrap(), "bb/layer.tar");
        assert_eq!(link("aa.tar", "./bb.tar").unwrap(), "bb.tar");
        assert!(link("aa/layer.tar", "../../etc/passwd").is_err());
        assert!(link("aa/layer.tar", "/etc/passwd").is_err());
    }
}
