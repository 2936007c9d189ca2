//! Out: a file or directory of a container as tar.

use super::{Root, path_error};
use api::error::Result;
use base::rooted_dir::relative;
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

/// What is to be packed, found.
pub struct Source {
    parent: OwnedFd,
    name: OsString,
    label: PathBuf,
    ids: Option<IdMap>,
    /// Volumes that are packed in place of what is at their labels.
    mounts: Vec<Self>,
}

impl Source {
    /// Finds what a person means by `path`. A link at its end is taken as a link, unless a slash or `/.` follows.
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
            return Err(api::Error::usage(format!("/{} is a device or a socket, which cannot be copied", path.display())));
        }
        Ok(Self { parent, name: name.to_owned(), label, ids: root.ids(), mounts: Vec::new() })
    }

    /// The same where a link at its end leads, under the name that was asked for.
    pub fn follow(root: &Root, path: &str) -> Result<Self> {
        let asked = relative(path);
        let real = root.directory.resolve(&asked).map_err(|errno| path_error(&asked, errno))?;
        let real = real.to_str().ok_or_else(|| api::Error::usage(format!("{path} leads to a name that is no text (UTF-8)")))?;
        Self::find(root, &format!("/{real}")).map(|source| source.with_name(path))
    }

    /// Whether it is a directory, and no link to one.
    pub fn is_directory(&self) -> bool {
        let stat = fstatat(&self.parent, self.name.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW);
        stat.is_ok_and(|stat| stat.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFDIR.bits())
    }

    /// Packs `volume` in place of what is at `place` below it.
    pub fn mount(&mut self, place: &Path, volume: Self) {
        self.mounts.push(Self { label: self.label.join(place), ..volume });
    }

    /// The same under the name that somebody else knows it by.
    pub fn with_name(self, path: &str) -> Self {
        Self { label: relative(path).file_name().map(PathBuf::from).unwrap_or_default(), ..self }
    }
}

/// Writes it as tar; entries begin with its own name. The whole root begins with `./`.
/// Of what is mounted somewhere in it, only the place is written when the container's `own` files are asked for.
pub fn pack(source: &Source, own: bool, mut out: impl Write) -> io::Result<()> {
    for part in std::iter::once(source).chain(&source.mounts) {
        let is_hidden = |label: &Path| label != part.label && source.mounts.iter().any(|mount| mount.label == relative(label));
        let choose = |label: &Path| if is_hidden(label) { Inclusion::Skip } else { Inclusion::Include };
        let options = Options { ids: part.ids, one_mount: own, filter: Some(&choose), ..Options::default() };
        Packer::new(&mut out, options).add(part.parent.as_fd(), &part.name, &part.label)?;
    }
    Packer::new(out, Options::default()).finish()
}
