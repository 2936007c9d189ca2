//! Computes and writes the directory of a bundle mount.
//!
//! The files are in a subdirectory, to which the link `..data` points, and each visible name is a link through `..data`. One rename
//! therefore changes all files. Kubernetes has the same layout, and programs that reload their settings watch for that rename.

use super::inputs::Reader;
use base::rooted_dir::relative;
use driver::{DriverError, runtime::PodRun};
use model::spec::{BundleMount, BundleSource};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, chown, symlink},
    path::{Path, PathBuf},
};

/// The directory of a pod's bundle mounts, beside those of its containers' projected files. No container has this name.
pub const BUNDLES_DIR: &str = ".bundles";
/// The link to the current files.
const DATA_LINK: &str = "..data";
/// The link that is about to replace [`DATA_LINK`].
const NEXT_LINK: &str = "..data_tmp";
const DEFAULT_MODE: u32 = 0o644;
/// The permissions that every file has in a mount with a group.
const GROUP_READABLE: u32 = 0o440;
/// The maximum size of a mount's files, in bytes. A mount can list a key many times, and all pods share the tmpfs.
const MOUNT_BYTES_MAX: usize = 16 << 20;

pub struct File {
    content: Vec<u8>,
    mode: u32,
}

/// The files of a mount, by relative path.
pub type Files = BTreeMap<PathBuf, File>;

/// Returns the path on the server that is mounted into the container.
pub fn mount_source(place: &Path, mount: &BundleMount) -> PathBuf {
    mount.subpath.as_ref().map_or_else(|| place.to_owned(), |subpath| place.join(DATA_LINK).join(relative(subpath)))
}

/// Returns the files that a mount should have now.
pub fn files(mount: &BundleMount, reader: &mut Reader<'_>) -> Result<Files, DriverError> {
    let (mut files, mut bytes) = (Files::new(), 0);
    let visible = relative(mount.subpath.as_deref().unwrap_or_default());
    let mut add = |path: &str, content: &[u8], mode: Option<u32>| {
        let path = relative(path);
        if path.starts_with(&visible) {
            bytes += content.len();
            if bytes > MOUNT_BYTES_MAX {
                return Err(DriverError::retryable(format!("{} has more than {MOUNT_BYTES_MAX} bytes", mount.target)));
            }
            let mode = mode.or(mount.mode).unwrap_or(DEFAULT_MODE) | mount.group.map_or(0, |_| GROUP_READABLE);
            files.insert(path, File { content: content.to_vec(), mode });
        }
        Ok(())
    };
    for source in &mount.sources {
        match source {
            BundleSource::Text { path, text, mode } => add(path, text.as_bytes(), *mode)?,
            BundleSource::Fact { path, fact, mode } => add(path, reader.fact(*fact).as_bytes(), *mode)?,
            BundleSource::Keys { bundle, items, optional } if items.is_empty() => {
                reader.entries(bundle, *optional)?.into_iter().flatten().try_for_each(|(key, value)| add(key, value, None))?;
            }
            BundleSource::Keys { bundle, items, optional } => {
                for item in items {
                    if let Some(value) = reader.value(bundle, &item.key, *optional)? {
                        add(&item.path, value, item.mode)?;
                    }
                }
            }
        }
    }
    // Only the containers that mount a token can see it, and their users need not be known.
    mount.tokens.iter().try_for_each(|token| add(&token.path, reader.token(token).as_bytes(), Some(DEFAULT_MODE)))?;
    Ok(files)
}

/// Makes `place` show these files, which are written only if their fingerprint is new. A repetition completes an interrupted call.
pub fn write(place: &Path, mount: &BundleMount, files: &Files, fingerprint: u64) -> io::Result<()> {
    let version = PathBuf::from(format!("..{fingerprint:016x}"));
    create_dirs(place, mount.group)?;
    let current = fs::read_link(place.join(DATA_LINK)).unwrap_or_default();
    if current != version {
        remove_unused(place, &current, |_| true)?;
        write_version(&place.join(&version), mount, files)?;
        symlink(&version, place.join(NEXT_LINK))?;
        fs::rename(place.join(NEXT_LINK), place.join(DATA_LINK))?;
    }
    let names: BTreeSet<&OsStr> = files.keys().filter_map(|path| path.iter().next()).collect();
    for name in names.iter().filter(|name| place.join(name).symlink_metadata().is_err()) {
        symlink(Path::new(DATA_LINK).join(name), place.join(name))?;
    }
    remove_unused(place, &version, |name| names.contains(name))
}

fn write_version(top: &Path, mount: &BundleMount, files: &Files) -> io::Result<()> {
    create_dirs(top, mount.group)?;
    for (path, file) in files {
        let path = top.join(path);
        create_dirs(path.parent().unwrap_or(top), mount.group)?;
        // The container can already see the file, so it gets its permissions before its content.
        let mut created = fs::File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        set_access(&path, file.mode, mount.group)?;
        created.write_all(&file.content)?;
    }
    mount.subpath.as_ref().map_or(Ok(()), |subpath| create_dirs(&top.join(relative(subpath)), mount.group))
}

/// Removes all versions except `version`, and the links whose names are not wanted. Mount points stay.
fn remove_unused(place: &Path, version: &Path, is_wanted: impl Fn(&OsStr) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(place)? {
        let entry = entry?;
        let (name, kind) = (entry.file_name(), entry.file_type()?);
        let is_internal = name.as_encoded_bytes().starts_with(b"..");
        if kind.is_dir() && is_internal && Path::new(&name) != version {
            fs::remove_dir_all(entry.path())?;
        } else if kind.is_symlink() && name != DATA_LINK && (is_internal || !is_wanted(&name)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Creates the missing parts of a path as directories that every user can read, whatever the umask is.
fn create_dirs(path: &Path, group: Option<u32>) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|above| !above.exists()).collect();
    missing.into_iter().rev().try_for_each(|path| fs::create_dir_all(path).and_then(|()| set_access(path, 0o755, group)))
}

fn set_access(path: &Path, mode: u32, group: Option<u32>) -> io::Result<()> {
    chown(path, None, group)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates the mount points that lie inside bundle mounts. The runtime cannot, because those are read-only.
pub fn create_mount_points(run: &PodRun, pod_dir: &Path) -> Result<(), DriverError> {
    let top = pod_dir.join(BUNDLES_DIR);
    for container in &run.containers {
        for outer in container.mounts.iter().filter(|mount| mount.source.starts_with(&top) && mount.source.is_dir()) {
            let binds = container.mounts.iter().map(|inner| {
                let source = inner.subpath.as_ref().map_or_else(|| inner.source.clone(), |subpath| inner.source.join(subpath));
                (&inner.target, source.exists() && !source.is_dir())
            });
            for (target, is_file) in binds.chain(container.tuning.tmpfs.keys().map(|target| (target, false))) {
                if let Ok(inside) = resolved(target).strip_prefix(resolved(&outer.target)) {
                    create_mount_point(&outer.source.join(inside), is_file)
                        .map_err(|error| DriverError::retryable(format!("{target} cannot be created: {error}")))?;
                }
            }
        }
    }
    Ok(())
}

/// Returns a target as a relative path. In most images, `/var/run` is a link to `/run`.
fn resolved(target: &str) -> PathBuf {
    let path = relative(target);
    if path.starts_with("run") { Path::new("var").join(path) } else { path }
}

fn create_mount_point(path: &Path, is_file: bool) -> io::Result<()> {
    match path.parent() {
        Some(parent) if is_file && !path.exists() => create_dirs(parent, None).and_then(|()| fs::write(path, "")),
        _ => create_dirs(path, None),
    }
}
