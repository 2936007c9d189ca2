//! Turns a commit into the context of a build.

use super::repository::{Repository, disk_error, output};
use api::{Result, image::build::CONTEXT};
use autopilot::source::Ignore;
use base::supervise::Scope;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufReader, BufWriter, Seek as _},
    path::{Path, PathBuf},
};
use tar::{Archive, Builder, EntryType};

/// Returns a tar archive of a commit's files without the ignored ones, in a file that has no name.
pub async fn pack(repository: &Repository, commit: &str, ignore: Ignore) -> Result<tokio::fs::File> {
    let whole = tempfile::NamedTempFile::new_in(&repository.path).map_err(disk_error)?;
    let mut command = repository.git(&[]);
    output(command.args(["archive", "--format=tar", "--output"]).arg(whole.path()).arg(commit)).await?;
    let directory = repository.path.clone();
    let filtered = Scope::blocking(move || filter(File::open(whole.path())?, &ignore, tempfile::tempfile_in(directory)?));
    Ok(tokio::fs::File::from_std(filtered.await.map_err(disk_error)?.map_err(disk_error)?))
}

fn filter(whole: File, ignore: &Ignore, to: File) -> io::Result<File> {
    let (mut archive, mut out) = (Archive::new(BufReader::new(whole)), Builder::new(BufWriter::new(to)));
    // An ignored directory is packed only once a file below it turns out not to be ignored.
    let mut skipped = BTreeSet::<PathBuf>::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let (path, mut header) = (entry.path()?.components().collect::<PathBuf>(), entry.header().clone());
        if header.entry_type() == EntryType::XGlobalHeader {
            continue;
        }
        if ignore.ignores(&path.to_string_lossy()) {
            skipped.extend(header.entry_type().is_dir().then_some(path));
            continue;
        }
        let mut fresh = plain_header(EntryType::Directory, 0o755, header.mtime()?);
        for parent in path.ancestors().filter(|parent| skipped.remove(*parent)).collect::<Vec<_>>().into_iter().rev() {
            out.append_data(&mut fresh, Path::new(CONTEXT).join(parent), io::empty())?;
        }
        header = plain_header(header.entry_type(), header.mode()?, header.mtime()?);
        match entry.link_name()?.map(|target| target.into_owned()) {
            Some(target) => out.append_link(&mut header, Path::new(CONTEXT).join(path), target)?,
            None => {
                header.set_size(entry.size());
                out.append_data(&mut header, Path::new(CONTEXT).join(path), &mut entry)?;
            }
        }
    }
    let mut file = out.into_inner()?.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.rewind().map(|()| file)
}

fn plain_header(kind: EntryType, mode: u32, modified: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_mtime(modified);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_files_stay_out_and_an_exception_keeps_its_directory() {
        let (long, mut whole) = (format!("src/{}", "x".repeat(150)), Builder::new(tempfile::tempfile().unwrap()));
        for path in [".env", "logs/", "logs/a", "logs/keep", "src/", &long, "tmp/", "tmp/a"] {
            let kind = if path.ends_with('/') { EntryType::Directory } else { EntryType::Regular };
            whole.append_data(&mut plain_header(kind, 0o644, 1), path, io::empty()).unwrap();
        }
        let mut whole = whole.into_inner().unwrap();
        whole.rewind().unwrap();
        let ignore = Ignore::parse(".env\nlogs\n!logs/keep\ntmp").unwrap();
        let mut kept = Archive::new(filter(whole, &ignore, tempfile::tempfile().unwrap()).unwrap());
        let paths: Vec<PathBuf> = kept.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned()).collect();
        assert_eq!(paths, ["logs", "logs/keep", "src", &long].map(|path| Path::new(CONTEXT).join(path)));
    }
}
