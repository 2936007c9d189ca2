//! Creates build contexts from the repository's files and from generated files that Git cannot store. Modes and times do not
//! depend on the checkout.
//!
//! All files pass through an in-memory tar archive, because it can hold and restore every file attribute.

use flate2::{Compression, write::GzEncoder};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs::{self, File, FileTimes},
    io::{Cursor, Read, Seek as _, SeekFrom, Write},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};
use tar::{Builder, EntryType, Header};

/// The default modification time, a fixed time in the past.
const DEFAULT_MTIME: u64 = 1_000_000_000;

/// A file to generate in a context or in an archive. The first of these fields that is set decides its kind: `link`, `hard`,
/// `folder`, `pipe`, `archive`, `copy`, `noise`, `sparse`, `text`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FileSpec {
    /// The path within the context.
    path: String,
    /// The content of a regular file.
    text: String,
    /// Makes the file a symbolic link to this target.
    link: Option<String>,
    /// Makes the file a hard link to this path.
    hard: Option<String>,
    /// Whether the file is a directory.
    folder: bool,
    /// Whether the file is a named pipe.
    pipe: bool,
    /// Makes the file a tar archive of these files. The extension of `path` selects the compression.
    archive: Option<Vec<FileSpec>>,
    /// Copies the content from this file on the host.
    copy: Option<String>,
    /// Fills the file with this many reproducible pseudo-random bytes.
    noise: Option<usize>,
    /// Makes the file a sparse file of this size, with `text` at its start and end.
    sparse: Option<u64>,
    /// The permissions in octal. The default is 644, or 755 for directories.
    mode: Option<String>,
    /// The numeric user and group ids.
    owner: (u64, u64),
    /// The modification time in Unix seconds. The default is a fixed time in the past.
    mtime: Option<u64>,
    /// The extended attributes. A value is text, or `hex:` followed by hexadecimal digits.
    xattrs: BTreeMap<String, String>,
}

/// Returns `size` bytes from an xorshift generator with a fixed seed.
fn noise(size: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_u32;
    let next = || {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        state.to_le_bytes()
    };
    std::iter::repeat_with(next).flatten().take(size).collect()
}

impl FileSpec {
    /// Reads a file from the repository. Only the executable bit of its mode is kept.
    fn from_repository(path: String, file: &Path) -> (Self, Vec<u8>) {
        let data = fs::read(file).unwrap();
        let run = fs::metadata(file).unwrap().permissions().mode() & 0o100 != 0;
        (Self { path, mode: run.then(|| "755".to_owned()), ..Self::default() }, data)
    }

    fn kind(&self) -> EntryType {
        match self {
            Self { link: Some(_), .. } => EntryType::Symlink,
            Self { hard: Some(_), .. } => EntryType::Link,
            Self { folder: true, .. } => EntryType::Directory,
            Self { pipe: true, .. } => EntryType::Fifo,
            _ => EntryType::Regular,
        }
    }

    fn content(&self) -> Vec<u8> {
        match self {
            Self { archive: Some(inner), .. } => compress(&self.path, archive(inner)),
            Self { copy: Some(file), .. } => fs::read(file).unwrap_or_else(|error| panic!("{file}: {error}")),
            Self { noise: Some(size), .. } => noise(*size),
            _ => self.text.clone().into_bytes(),
        }
    }

    /// Appends this file to an archive.
    fn append(&self, tar: &mut Builder<Vec<u8>>, data: &[u8]) {
        let kind = self.kind();
        let records: Vec<(String, Vec<u8>)> =
            self.xattrs.iter().map(|(name, value)| (format!("SCHILY.xattr.{name}"), decode_xattr(value))).collect();
        if !records.is_empty() {
            tar.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), value.as_slice()))).unwrap();
        }
        let usual = if kind == EntryType::Directory { "755" } else { "644" };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(u32::from_str_radix(self.mode.as_deref().unwrap_or(usual), 8).unwrap());
        header.set_uid(self.owner.0);
        header.set_gid(self.owner.1);
        header.set_mtime(self.mtime.unwrap_or(DEFAULT_MTIME));
        header.set_size(0);
        match self.link.as_ref().or(self.hard.as_ref()) {
            Some(to) => tar.append_link(&mut header, &self.path, to).unwrap(),
            None => {
                header.set_size(data.len() as u64);
                append_data(tar, &mut header, (&self.path, data));
            }
        }
    }
}

/// Appends an entry, even if its path contains `..`, which the tar library rejects.
fn append_data(tar: &mut Builder<Vec<u8>>, header: &mut Header, (path, data): (&str, &[u8])) {
    if !path.split('/').any(|part| part == "..") {
        return tar.append_data(header, path, data).unwrap();
    }
    header.as_gnu_mut().unwrap().name[..path.len()].copy_from_slice(path.as_bytes());
    header.set_cksum();
    tar.append(header, data).unwrap();
}

fn decode_xattr(text: &str) -> Vec<u8> {
    match text.strip_prefix("hex:") {
        Some(digits) => hex::decode(digits).unwrap(),
        None => text.as_bytes().to_vec(),
    }
}

fn archive(files: &[FileSpec]) -> Vec<u8> {
    let mut tar = Builder::new(Vec::new());
    files.iter().for_each(|file| file.append(&mut tar, &file.content()));
    tar.into_inner().unwrap()
}

/// Compresses the bytes according to the extension of `path`.
fn compress(path: &str, bytes: Vec<u8>) -> Vec<u8> {
    match path.rsplit('.').next() {
        Some("gz" | "tgz") => {
            let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
            gzip.write_all(&bytes).unwrap();
            gzip.finish().unwrap()
        }
        Some("zst") => zstd::encode_all(&bytes[..], 1).unwrap(),
        Some("xz") => filter("xz", bytes),
        Some("bz2") => filter("bzip2", bytes),
        _ => bytes,
    }
}

/// Pipes the bytes through a compression program and returns its output.
fn filter(program: &str, bytes: Vec<u8>) -> Vec<u8> {
    let mut command = Command::new(program);
    let spawned = command.arg("--stdout").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = spawned.unwrap_or_else(|error| panic!("{program}: {error}"));
    let mut stdin = child.stdin.take().unwrap();
    let writer = std::thread::spawn(move || stdin.write_all(&bytes));
    let mut out = Vec::new();
    child.stdout.take().unwrap().read_to_end(&mut out).unwrap();
    assert!(child.wait().unwrap().success() && writer.join().unwrap().is_ok(), "{program} failed");
    out
}

/// Creates or overwrites files below a directory.
pub fn create_files(folder: &Path, files: &[FileSpec]) {
    let mut tar = Builder::new(Vec::new());
    let (sparse, whole): (Vec<&FileSpec>, Vec<&FileSpec>) = files.iter().partition(|file| file.sparse.is_some());
    whole.iter().for_each(|file| file.append(&mut tar, &file.content()));
    unpack(tar.into_inner().unwrap(), folder);
    sparse.iter().for_each(|file| create_sparse(folder, file));
}

fn unpack(archive: Vec<u8>, folder: &Path) {
    let mut archive = tar::Archive::new(Cursor::new(archive));
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    archive.set_preserve_mtime(true);
    archive.set_unpack_xattrs(true);
    archive.unpack(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
}

fn create_sparse(folder: &Path, made: &FileSpec) {
    let mut file = File::create(folder.join(&made.path)).unwrap();
    let size = made.sparse.unwrap_or_default();
    file.set_len(size).unwrap();
    file.write_all(made.text.as_bytes()).unwrap();
    file.seek(SeekFrom::Start(size - made.text.len() as u64)).unwrap();
    file.write_all(made.text.as_bytes()).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(made.mtime.unwrap_or(DEFAULT_MTIME));
    file.set_times(FileTimes::new().set_modified(time)).unwrap();
}

/// Copies a case's directory, without `case.toml`, to the build context.
pub fn copy_context(case: &Path, context: &Path) {
    let mut tar = Builder::new(Vec::new());
    append_dir(&mut tar, case, "");
    unpack(tar.into_inner().unwrap(), context);
}

fn append_dir(tar: &mut Builder<Vec<u8>>, folder: &Path, below: &str) {
    let mut names: Vec<String> =
        fs::read_dir(folder).unwrap().map(|one| one.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    for name in names.iter().filter(|name| !(below.is_empty() && *name == "case.toml")) {
        let (file, path) = (folder.join(name), format!("{below}{name}"));
        if file.is_dir() {
            FileSpec { path: path.clone(), folder: true, ..FileSpec::default() }.append(tar, &[]);
            append_dir(tar, &file, &format!("{path}/"));
        } else {
            let (made, data) = FileSpec::from_repository(path, &file);
            made.append(tar, &data);
        }
    }
}
