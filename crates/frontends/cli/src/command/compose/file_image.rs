//! Packs read-only files into the archive of an image that containers can mount.

use api::spec::ImageMount;
use compose::translate::{FileImage, SKIPPED};
use sha2::{Digest as _, Sha256};
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};
use tar::EntryType;
use tarball::{
    Time,
    write::{Archive, Meta},
};

/// The number of hexadecimal digits in an image's tag.
const TAG_DIGITS: usize = 24;

struct Hasher(Sha256);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a digest of the files that is the same in every checkout.
pub(super) fn digest(image: &FileImage) -> io::Result<String> {
    let mut hasher = Hasher(Sha256::new());
    write(image, false, &mut hasher)?;
    Ok(hex::encode(hasher.0.finalize())[..TAG_DIGITS].to_owned())
}

/// Writes the archive. It has the files' times, from which web servers derive the validators of cached pages.
pub(super) fn pack(image: &FileImage, to: &mut dyn Write) -> io::Result<()> {
    write(image, true, to)
}

/// Returns an entry's owner and mode. Only what other users may not read keeps its own, as with a small uploaded file.
fn access(found: &fs::Metadata) -> Meta {
    match found.mode() {
        _ if !found.is_file() => Meta { mode: 0o755, ..Meta::default() },
        mode if mode & 0o004 == 0 => Meta { mode: mode & 0o550, uid: found.uid(), gid: found.gid(), ..Meta::default() },
        mode => Meta { mode: if mode & 0o111 == 0 { 0o444 } else { 0o555 }, ..Meta::default() },
    }
}

fn write(image: &FileImage, with_times: bool, to: &mut dyn Write) -> io::Result<()> {
    let is_left_out =
        |path: &Path| SKIPPED.iter().any(|name| path.ends_with(name)) || image.excluded.iter().any(|one| path.starts_with(one));
    let mut out = Archive::new(to);
    let mut open = vec![(PathBuf::from(&image.path), PathBuf::from(ImageMount::CONTENT), fs::metadata(&image.path)?)];
    while let Some((path, label, found)) = open.pop() {
        let mtime = Time { seconds: if with_times { found.mtime() } else { 0 }, nanos: 0 };
        let meta = Meta { path: label.clone().into_os_string().into_vec(), mtime, ..access(&found) };
        if found.is_file() {
            out.write_file(&meta, found.len(), File::open(&path)?)?;
        } else if found.is_symlink() {
            out.write_entry(EntryType::Symlink, &Meta { link: fs::read_link(&path)?.into_os_string().into_vec(), ..meta })?;
        } else if found.is_dir() {
            out.write_entry(EntryType::Directory, &meta)?;
            let mut names =
                fs::read_dir(&path)?.map(|entry| entry.map(|entry| entry.file_name())).collect::<io::Result<Vec<_>>>()?;
            names.sort();
            for name in names.iter().filter(|name| !is_left_out(&path.join(name))) {
                open.push((path.join(name), label.join(name), path.join(name).symlink_metadata()?));
            }
        }
    }
    for (inside, is_directory) in &image.mount_points {
        let local = PathBuf::from(format!("{}{inside}", image.path));
        if is_left_out(&local) || local.symlink_metadata().is_err() {
            let meta = Meta { path: format!("{}{inside}", ImageMount::CONTENT).into_bytes(), mode: 0o755, ..Meta::default() };
            out.write_entry(if *is_directory && !local.is_file() { EntryType::Directory } else { EntryType::Regular }, &meta)?;
        }
    }
    out.finish()
}
