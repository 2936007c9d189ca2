//! The scratch directory: data on its way into a snapshot, or out of one.

use crate::{Progress, cannot, repository::Repository};
use api::{
    Bytes, Error, FORMAT_VERSION, Result,
    backup::{
        Saved,
        contents::{ClusterState, Contents, STATE},
        session::{Access, DATA},
    },
};
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, RenameFlags, renameat2},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Component, Path, PathBuf},
};
use treesync::{Manifest, Mirror, Trees};

/// The file of a snapshot that describes it.
const INDEX: &str = "roost.json";
/// A restore leaves this part of the disk free, but no more than [`RESERVE_MAX`] bytes. On a fuller disk the agent stops containers.
const RESERVE_PART: u64 = 20;
const RESERVE_MAX: u64 = 2 << 30;

/// What a snapshot says about itself.
#[derive(Serialize, Deserialize)]
pub struct Index {
    format: u32,
    /// What it holds.
    pub contents: Contents,
    items: BTreeMap<String, Manifest>,
    #[serde(skip)]
    snapshot: String,
}

/// A scratch directory and its repository. The caller removes the directory.
pub struct Scratch {
    /// The repository.
    pub repository: Repository,
    pub(crate) data: PathBuf,
}

impl Scratch {
    /// Creates the directory, for root only.
    pub fn new(access: Access, directory: &Path) -> Result<Self> {
        let data = directory.join(DATA);
        make_private(&data).map_err(cannot("create a scratch directory"))?;
        Ok(Self { repository: Repository::new(access, directory)?, data })
    }

    /// The path of an item.
    pub fn at(&self, item: &str) -> Result<PathBuf> {
        let is_inside = Path::new(item).components().all(|part| matches!(part, Component::Normal(_)));
        is_inside.then(|| self.data.join(item)).ok_or_else(|| Error::usage(format!("{item:?} leads out of the backup")))
    }

    pub(crate) fn mirror(&self, trees: Trees) -> Result<Mirror> {
        let places = trees.keys().map(|item| Ok((item.clone(), self.at(item)?))).collect::<Result<_>>()?;
        Mirror::new(trees, places).map_err(cannot("copy the data"))
    }

    pub(crate) fn write(&self, item: &str, value: &impl Serialize) -> Result<()> {
        let path = self.at(item)?;
        let write = || {
            make_private(path.parent().unwrap_or(&path))?;
            File::options().write(true).create_new(true).mode(0o600).open(&path)?.write_all(&serde_json::to_vec(value)?)
        };
        write().map_err(cannot(format!("write {item}")))
    }

    pub(crate) fn save(&self, host: &str, mut tags: Vec<String>, contents: Contents, progress: Progress<'_>) -> Result<String> {
        progress("computing digests".to_owned());
        let items = self.manifests().map_err(cannot("read the copied data"))?;
        if let Some(gone) = contents.volumes.iter().find(|name| !items.contains_key(&api::backup::contents::volume(name))) {
            return Err(Error::not_found(format!("volume {gone} has vanished")));
        }
        tags.push(Saved::tag("size", items.values().map(|manifest| manifest.bytes).sum::<u64>()));
        self.write(INDEX, &Index { format: FORMAT_VERSION, contents, items, snapshot: String::new() })?;
        self.repository.save(host, &tags, progress)
    }

    fn manifests(&self) -> io::Result<BTreeMap<String, Manifest>> {
        let mut all = BTreeMap::new();
        for kind in fs::read_dir(&self.data)? {
            let kind = kind?;
            for item in fs::read_dir(kind.path())? {
                let item = item?;
                all.insert(format!("{}/{}", kind.file_name().display(), item.file_name().display()), Manifest::of(&item.path())?);
            }
        }
        Ok(all)
    }

    /// Reads a snapshot's index.
    pub fn open(&self, snapshot: &str) -> Result<Index> {
        let index: Index = serde_json::from_slice(&self.repository.read(snapshot, INDEX)?).map_err(cannot("read the index"))?;
        if index.format > FORMAT_VERSION {
            return Err(Error::failed("a newer Roost made this restore point: install that version"));
        }
        Ok(Index { snapshot: snapshot.to_owned(), ..index })
    }

    /// Restores and verifies these items, or all.
    pub fn fetch(&self, index: &Index, only: Option<&[String]>, progress: Progress<'_>) -> Result<()> {
        let items = || index.items.iter().filter(|(item, _)| only.is_none_or(|only| only.contains(item)));
        let size = Bytes(items().map(|(_, manifest)| manifest.bytes).sum());
        self.check_room(size)?;
        progress(format!("restoring {size}"));
        self.repository.restore(&index.snapshot, only.unwrap_or_default())?;
        progress(format!("verifying {size}"));
        items().try_for_each(|(item, manifest)| self.verify(item, manifest))
    }

    fn verify(&self, item: &str, saved: &Manifest) -> Result<()> {
        let path = self.at(item)?;
        let found = saved.repair(&path).and_then(|()| Manifest::of(&path)).map_err(cannot(format!("verify {item}")))?;
        (found.digest == saved.digest).then_some(()).ok_or_else(|| Error::failed(format!("{item} differs from what was saved")))
    }

    fn check_room(&self, size: Bytes) -> Result<()> {
        let disk = nix::sys::statvfs::statvfs(&self.data).map_err(cannot("read the free space"))?;
        let reserve = (disk.blocks() * disk.fragment_size() / RESERVE_PART).min(RESERVE_MAX);
        let free = Bytes((disk.blocks_available() * disk.fragment_size()).saturating_sub(reserve));
        let full = || Error::failed(format!("the restored data needs {size}, and the disk has {free} to spare"));
        (size.0 <= free.0).then_some(()).ok_or_else(full)
    }

    /// The cluster's state, once it is fetched.
    pub fn state(&self) -> Result<ClusterState> {
        let text = fs::read(self.at(STATE)?).map_err(cannot("read the cluster's state"))?;
        serde_json::from_slice(&text).map_err(cannot("read the cluster's state"))
    }

    /// Moves something that was fetched to its place. A container that never ran has no files, so it may be absent.
    pub fn install(&self, item: &str, to: &Path, replace: bool) -> Result<()> {
        let from = self.at(item)?;
        if from.exists() { install(&from, to, replace).map_err(cannot(format!("restore {item}"))) } else { Ok(()) }
    }
}

fn make_private(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// One rename where that is possible. A mount point or subvolume has to stay, and is made equal to the data.
fn install(from: &Path, to: &Path, replace: bool) -> io::Result<()> {
    let to = &to.canonicalize().unwrap_or_else(|_| to.to_owned());
    let parent = to.parent().unwrap_or(to);
    make_private(parent)?;
    let flags = match to.metadata() {
        Ok(_) if !replace => return Err(io::ErrorKind::AlreadyExists.into()),
        Ok(old) if old.dev() != from.metadata()?.dev() => return copy(from, to),
        Ok(_) => RenameFlags::RENAME_EXCHANGE,
        Err(_) => RenameFlags::RENAME_NOREPLACE,
    };
    nix::unistd::syncfs(File::open(from)?)?;
    match renameat2(AT_FDCWD, from, AT_FDCWD, to, flags) {
        Err(Errno::EXDEV | Errno::EBUSY | Errno::EINVAL) => copy(from, to),
        renamed => renamed.map_err(io::Error::from).and_then(|()| File::open(parent)?.sync_all()),
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let tree = |path: &Path| Trees::from([(DATA.to_owned(), path.to_owned())]);
    Mirror::new(tree(from), tree(to))?.round(true)?;
    Ok(nix::unistd::syncfs(File::open(to)?)?)
}
