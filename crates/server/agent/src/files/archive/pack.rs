//! Packs a container's file or directory into a tar archive.

use super::{Root, path_error};
use base::rooted_dir::relative;
use model::error::Result;
use nix::{
    fcntl::AtFlags,
    sys::stat::{SFlag, fstatat},
};
use std::{
    ffi::{OsStr, OsString},
    io::{self, Write},
    os::fd::{AsFd as _, OwnedFd},
    path::{Path, PathBuf},
};
use tarball::{
    pack::{Inclusion, Options, Packer},
    xattrs::IdMap,
};

/// A file or directory that has been located for packing.
pub struct Source {
    parent: OwnedFd,
    name: OsString,
    label: PathBuf,
    ids: Option<IdMap>,
    /// Volumes that replace the root file system's content at their archive paths.
    mounts: Vec<Self>,
}

impl Source {
    /// Locates `path` in the container. A symbolic link at the end of the path is not followed, unless the path ends with `/` or
    /// `/.`.
    pub fn find(root: &Root, path: &str) -> Result<Self> {
        let follows_link = path.ends_with('/') || path.ends_with("/.");
        let path = relative(path);
        let label = path.file_name().map(PathBuf::from).unwrap_or_default();
        let (parent, name) = match path.file_name() {
            Some(name) if !follows_link => (path.parent().unwrap_or_else(|| Path::new("")), name),
            _ => (path.as_path(), OsStr::new(".")),
        };
        let parent = root.open_directory(parent).map_err(|errno| path_error(&path, errno))?;
        let stat = fstatat(&parent, name, AtFlags::AT_SYMLINK_NOFOLLOW).map_err(|errno| path_error(&path, errno))?;
        let kind = SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits());
        if matches!(kind, SFlag::S_IFCHR | SFlag::S_IFBLK | SFlag::S_IFSOCK) {
            return Err(model::Error::usage(format!("/{} is a device or a socket, which cannot be copied", path.display())));
        }
        Ok(Self { parent, name: name.to_owned(), label, ids: root.ids(), mounts: Vec::new() })
    }

    /// Like [`Source::find`], but follows a symbolic link at the end of the path. The archive entry keeps the requested name.
    pub fn follow(root: &Root, path: &str) -> Result<Self> {
        let asked = relative(path);
        let real = root.directory.resolve(&asked).map_err(|errno| path_error(&asked, errno))?;
        let real =
            real.to_str().ok_or_else(|| model::Error::usage(format!("{path} resolves to a name that is not valid UTF-8")))?;
        Self::find(root, &format!("/{real}")).map(|source| source.with_name(path))
    }

    /// Returns whether the source is a directory. A symbolic link to a directory does not count.
    pub fn is_directory(&self) -> bool {
        let stat = fstatat(&self.parent, self.name.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW);
        stat.is_ok_and(|stat| stat.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFDIR.bits())
    }

    /// Makes the archive contain `volume` instead of this source's own content at `place`, which is relative to this source.
    pub fn mount(&mut self, place: &Path, volume: Self) {
        self.mounts.push(Self { label: self.label.join(place), ..volume });
    }

    /// Names the source in the archive after the last component of `path`.
    pub fn with_name(self, path: &str) -> Self {
        Self { label: relative(path).file_name().map(PathBuf::from).unwrap_or_default(), ..self }
    }
}

/// Writes the source as a tar archive. Entry names start with the source's name, or with `./` for the whole root. If `own` is
/// set, only the container's own files are written, and mounts appear as empty mount points.
pub fn pack(source: &Source, own: bool, mut out: impl Write) -> io::Result<()> {
    for part in std::iter::once(source).chain(&source.mounts) {
        let is_hidden = |label: &Path| label != part.label && source.mounts.iter().any(|mount| mount.label == relative(label));
        let choose = |label: &Path| if is_hidden(label) { Inclusion::Skip } else { Inclusion::Include };
        let options = Options { ids: part.ids, one_mount: own, filter: Some(&choose), ..Options::default() };
        Packer::new(&mut out, options).add(part.parent.as_fd(), &part.name, &part.label)?;
    }
    Packer::new(out, Options::default()).finish()
}
