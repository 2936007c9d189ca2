//! `COPY`, `ADD` and `WORKDIR`: files put on top of a stage's layers.

use crate::{
    error::{Error, Result, cannot},
    filesystem::{
        overlay::{self, Writable},
        root::{Ids, Root, is_directory, relative},
        tree::{Copier, CopyOptions},
        users,
        work_dir::WorkDir,
    },
    receive,
    session::BuildSession,
    step::{
        download::Download,
        sources::{ParentsPath, Selected, select},
    },
};
use driver::{Layers, image::Upper};
use nix::{fcntl::OFlag, sys::stat::fstat};
use recipe::{
    Ignore,
    effect::{AddEffect, CopyEffect, Destination, InlineFile, Origin, Source, Workdir},
};
use std::{
    fs::{self, File},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

/// Permissions of files that stand below an instruction.
const INLINE_FILE_MODE: u32 = 0o644;

/// Where files come from.
pub struct CopySource<'a> {
    /// A directory, or layers of which one is made.
    pub files: Files<'a>,
    /// For messages: `the build context`.
    pub description: String,
    /// Files keep their owners.
    pub preserves_owners: bool,
}

/// A directory, or layers of which one is made.
pub enum Files<'a> {
    /// The context.
    Directory(&'a Path),
    /// A stage or an image.
    Layers(&'a [PathBuf]),
}

/// Something to be put somewhere.
pub struct CopyRequest<'a> {
    /// Where from.
    pub from: CopySource<'a>,
    /// Which files.
    pub sources: &'a [Source],
    /// Archives among them are unpacked.
    pub unpack: bool,
    /// Files with names of their own, made before: fetched or written below the instruction. Whether each is unpacked, if it
    /// is an archive.
    pub extra_files: Vec<(PathBuf, bool)>,
    /// Where to.
    pub to: &'a Destination,
}

impl<'a> CopyRequest<'a> {
    /// Of a `COPY`.
    pub fn for_copy(copied: &'a CopyEffect, from: CopySource<'a>, work: &WorkDir) -> Result<Self> {
        let extra_files = write_inline_files(&copied.inline, work)?;
        Ok(Self { from, sources: &copied.sources, unpack: false, extra_files, to: &copied.to })
    }

    /// Of an `ADD` whose other files have been fetched.
    pub fn for_add(added: &'a AddEffect, from: CopySource<'a>, fetched: &[Download], work: &WorkDir) -> Result<Self> {
        let fetched = fetched.iter().map(|file| (file.path.clone(), file.unpack));
        let extra_files = fetched.chain(write_inline_files(&added.inline, work)?).collect();
        Ok(Self { from, sources: &added.sources, unpack: added.unpack, extra_files, to: &added.to })
    }
}

/// Files that stand below the instruction, each in a directory of its own.
fn write_inline_files(files: &[InlineFile], work: &WorkDir) -> Result<Vec<(PathBuf, bool)>> {
    let mut made = Vec::new();
    for file in files {
        let path = work.create_subdir()?.join(&file.name);
        let written = fs::write(&path, &file.content);
        let written = written.and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(INLINE_FILE_MODE)));
        written.map_err(Error::io(cannot("write", &path)))?;
        made.push((path, false));
    }
    Ok(made)
}

/// A place for a layer: what is new lies in `upper`.
pub struct NewLayer {
    upper: PathBuf,
    work: PathBuf,
    root: PathBuf,
    scratch: PathBuf,
}

impl NewLayer {
    fn create(work: &WorkDir) -> Result<Self> {
        let fresh = Self {
            upper: work.unique_path(),
            work: work.create_subdir()?,
            root: work.create_subdir()?,
            scratch: work.create_subdir()?,
        };
        // It is the root directory that others see.
        let made = fs::DirBuilder::new().mode(0o755).create(&fresh.upper);
        made.map_err(Error::io(cannot("make", &fresh.upper)))?;
        Ok(fresh)
    }

    fn mount(&self, layers: &[PathBuf]) -> Result<Root> {
        let writable = Writable { upper: &self.upper, work: &self.work };
        overlay::mount_overlay(layers, Some(&writable), &self.root, &self.scratch)?;
        Root::open(&self.root)
    }

    fn upper(self) -> Upper {
        Upper { path: self.upper, ids: None }
    }
}

/// `WORKDIR`: makes a directory if it is missing.
pub fn workdir(layers: &[PathBuf], workdir: &Workdir, work: &WorkDir) -> Result<Upper> {
    let fresh = NewLayer::create(work)?;
    overlay::with_private_mounts(|| {
        let root = fresh.mount(layers)?;
        let owner = if workdir.owner.is_empty() { Ids::default() } else { users::resolve_owner(&root, &workdir.owner)? };
        root.create_directories(&root.resolve(&relative(&workdir.path))?, owner).map(drop)
    })?;
    Ok(fresh.upper())
}

/// `COPY` and `ADD`: puts files on top of layers.
pub fn copy_to_layer(session: &BuildSession<'_>, layers: &[PathBuf], request: &CopyRequest<'_>, work: &WorkDir) -> Result<Upper> {
    let fresh = NewLayer::create(work)?;
    let (scratch, view) = (work.create_subdir()?, work.create_subdir()?);
    overlay::with_private_mounts(|| {
        let root = fresh.mount(layers)?;
        let owner = request.to.owner.as_ref().map(|owner| users::resolve_owner(&root, owner)).transpose()?;
        let origin = match request.from.files {
            Files::Directory(path) => Root::open(path)?,
            Files::Layers(layers) => {
                overlay::mount_overlay(layers, None, &view, &scratch)?;
                Root::open(&view)?
            }
        };
        let selected = select(&origin, request.sources, &request.from.description)?;
        let placing = Placer::new(&root, &origin, request, owner)?;
        placing.check_file_count(selected.len() + request.extra_files.len())?;
        selected.iter().try_for_each(|one| placing.copy_selected(one, session, work))?;
        request.extra_files.iter().try_for_each(|(file, unpack)| placing.copy_extra_file(file, *unpack, session, work))
    })?;
    Ok(fresh.upper())
}

/// Copies what layers have at a path into an empty directory, which becomes like that one.
pub fn copy_out(layers: &[PathBuf], path: &str, into: &Path, work: &WorkDir) -> Result<()> {
    let (scratch, view) = (work.create_subdir()?, work.create_subdir()?);
    overlay::with_private_mounts(|| {
        overlay::mount_overlay(layers, None, &view, &scratch)?;
        let (origin, path) = (Root::open(&view)?, relative(path));
        if !origin.stat(&path)?.is_some_and(|stat| is_directory(&stat)) {
            return Ok(());
        }
        let from = origin.directory(&path).map_err(Error::errno(cannot("open", &path)))?;
        let (to, ignore) = (Root::open(into)?, Ignore::default());
        let mut copier = Copier::new(&to, CopyOptions { ignore: &ignore, owner: None, mode: None });
        copier.copy_contents(from.as_fd(), Path::new(""))?;
        copier.copy_directory_metadata(from.as_fd(), Path::new(""))
    })
}

/// Where each file goes, and how.
struct Placer<'a> {
    root: &'a Root,
    origin: &'a Root,
    request: &'a CopyRequest<'a>,
    /// From the root, links followed.
    target: PathBuf,
    /// Files go into it under their own names.
    is_directory: bool,
    /// As asked for.
    chown: Option<Ids>,
    /// As for files that are copied.
    owner: Option<Ids>,
    ignore: Ignore,
}

impl<'a> Placer<'a> {
    fn new(root: &'a Root, origin: &'a Root, request: &'a CopyRequest<'a>, chown: Option<Ids>) -> Result<Self> {
        let to = &request.to.path;
        let target = root.resolve(&relative(to))?;
        let there = root.stat(&target)?.is_some_and(|stat| is_directory(&stat));
        let owner = chown.or((!request.from.preserves_owners).then(Ids::default));
        let ignore = request.to.ignore();
        Ok(Self { root, origin, request, target, is_directory: there || to.ends_with('/'), chown, owner, ignore })
    }

    /// Refuses to put several files where one may be.
    fn check_file_count(&self, count: usize) -> Result<()> {
        let to = &self.request.to.path;
        if count > 1 && !self.is_directory {
            return Err(Error::Invalid(format!("several files are to be copied, and {to} may be a file: write {to}/")));
        }
        Ok(())
    }

    fn copier(&self, owner: Option<Ids>) -> Copier<'_> {
        Copier::new(self.root, CopyOptions { ignore: &self.ignore, owner, mode: self.request.to.mode.as_ref() })
    }

    /// A file or directory of the origin.
    fn copy_selected(&self, one: &Selected, session: &BuildSession<'_>, work: &WorkDir) -> Result<()> {
        let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK;
        let opened = self.origin.open_in(&one.path, flags).map_err(Error::errno(cannot("open", &one.path)))?;
        let stat = fstat(&opened).map_err(Error::errno(cannot("look at", &one.path)))?;
        let mut copier = self.copier(self.owner);
        if let Some(kept) = &one.parents {
            return self.copy_with_parents(kept, &mut copier, opened, is_directory(&stat));
        }
        if is_directory(&stat) {
            return copier.copy_contents(opened.as_fd(), &self.target);
        }
        let name = Path::new(one.path.file_name().unwrap_or_default());
        if self.ignore.ignores(&name.to_string_lossy()) {
            return Ok(());
        }
        let mut file = File::from(opened);
        if self.request.unpack && self.unpack(&mut file, &one.path, session, work)? {
            return Ok(());
        }
        self.copy_file(&mut copier, file, name)
    }

    fn copy_file(&self, copier: &mut Copier<'_>, file: File, name: &Path) -> Result<()> {
        let to = if self.is_directory { self.target.join(name) } else { self.target.clone() };
        self.root.create_directories(to.parent().unwrap_or(Path::new("")), copier.owner())?;
        copier.copy_file(file.into(), &to)
    }

    /// Unpacks an archive where it would have been copied to. False when it is none.
    fn unpack(&self, file: &mut File, shown: &Path, session: &BuildSession<'_>, work: &WorkDir) -> Result<bool> {
        let layers: &dyn Layers = session.builder.drivers.layers.as_ref();
        let Some(directory) = receive::unpack_if_archive(file, layers, work, shown)? else { return Ok(false) };
        let from = Root::open(&directory)?.directory(Path::new("")).map_err(Error::errno(cannot("open", &directory)))?;
        // A directory that was missing is like any other; the one the archive was unpacked in is nobody else's to read.
        self.root.create_directories(&self.target, self.chown.unwrap_or_default())?;
        self.copier(self.chown).copy_contents(from.as_fd(), &self.target)?;
        Ok(true)
    }

    /// A file that was made before.
    fn copy_extra_file(&self, path: &Path, unpack: bool, session: &BuildSession<'_>, work: &WorkDir) -> Result<()> {
        let mut file = File::open(path).map_err(Error::io(cannot("open", path)))?;
        let name = Path::new(path.file_name().unwrap_or_default());
        if unpack && self.unpack(&mut file, name, session, work)? {
            return Ok(());
        }
        let owner = self.chown.unwrap_or_default();
        self.copy_file(&mut self.copier(Some(owner)), file, name)
    }

    /// With `--parents`: directories above a file are like those it lies in.
    fn copy_with_parents(&self, parents: &ParentsPath, copier: &mut Copier<'_>, opened: OwnedFd, directory: bool) -> Result<()> {
        let above = parents.path.parent().unwrap_or(Path::new(""));
        self.root.create_directories(&self.target, copier.owner())?;
        let mut so_far = PathBuf::new();
        for part in above.iter() {
            so_far.push(part);
            let from = parents.base.join(&so_far);
            let from = self.origin.directory(&from).map_err(Error::errno(cannot("open", &from)))?;
            copier.copy_empty_directory(from.as_fd(), &self.target.join(&so_far))?;
        }
        let to = self.target.join(&parents.path);
        if directory {
            return copier.copy_contents(opened.as_fd(), &to);
        }
        self.root.create_directories(to.parent().unwrap_or(Path::new("")), copier.owner())?;
        copier.copy_file(opened, &to)
    }
}

/// Where the files of an origin are.
pub fn origin<'a>(session: &'a BuildSession<'_>, origin: &Origin, layers: &'a [PathBuf]) -> Result<CopySource<'a>> {
    Ok(match origin {
        Origin::Context => CopySource {
            files: Files::Directory(&session.input.context),
            description: "the build context (or .dockerignore hides it)".to_owned(),
            preserves_owners: false,
        },
        Origin::Stage(id) => CopySource {
            files: Files::Layers(layers),
            description: format!("stage {}", session.stage_name(*id)),
            preserves_owners: true,
        },
        Origin::Image(name) => {
            CopySource { files: Files::Layers(layers), description: format!("image {name}"), preserves_owners: true }
        }
        Origin::Scratch => {
            CopySource { files: Files::Layers(layers), description: "scratch, which is empty".to_owned(), preserves_owners: true }
        }
    })
}

#[cfg(test)]
mod tests;
