//! Storage drivers. A local driver makes, copies and removes *trees*: the data of a volume, a snapshot, or a copy on its way. The agent
//! decides what the trees are for, and renames them. A shared driver makes the data appear at [`Site::path`].

use api::volume::{Driver, Storage};
use std::{
    io,
    path::{Path, PathBuf},
};

/// The volumes, below the agent's state directory.
pub const VOLUMES_DIR: &str = "volumes";
/// Beside the volumes, so that it is on their file system. No volume's name begins with a dot.
pub const STORE_DIR: &str = ".store";

/// One volume on this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeLocation {
    /// The directory of all volumes.
    pub volumes: PathBuf,
    /// Its name.
    pub name: String,
    /// How it is stored.
    pub storage: Storage,
}

impl VolumeLocation {
    /// Where its data is reached, whatever the driver. It may be a symbolic link.
    pub fn path(&self) -> PathBuf {
        self.volumes.join(&self.name)
    }

    /// Everything else that this server keeps of it.
    pub fn store_dir(&self) -> PathBuf {
        self.volumes.join(STORE_DIR).join(&self.name)
    }

    /// The directory of its trees. A driver may mount a file system here.
    pub fn trees(&self) -> PathBuf {
        self.store_dir().join("trees")
    }

    /// The tree that containers write to. It can be exchanged with any other tree by a rename.
    pub fn live(&self) -> PathBuf {
        if self.storage.driver == Driver::Btrfs { self.trees().join("live") } else { self.path() }
    }
}

/// A storage driver. Every method blocks, and may be repeated. The last three are called only if its capabilities include snapshots.
pub trait Volumes: Send + Sync {
    /// Which one it is.
    fn driver(&self) -> Driver;

    /// Makes room for a volume, or grows that room to the volume's size.
    fn create(&self, site: &VolumeLocation) -> io::Result<()>;

    /// Mounts what has to be mounted. It fails if the data is gone, and never creates any.
    fn attach(&self, site: &VolumeLocation) -> io::Result<()>;

    /// Removes the volume with all its trees.
    fn destroy(&self, site: &VolumeLocation) -> io::Result<()>;

    /// Makes an empty tree.
    fn create_tree(&self, _tree: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a tree if it exists.
    fn remove_tree(&self, _tree: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Begins to make one tree equal to another. The target need not exist.
    fn copier(&self, _from: &Path, _to: &Path) -> io::Result<Box<dyn Copier>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Copies a tree that may be in use. Its steps can be repeated to follow the source.
pub trait Copier: Send {
    /// Does all that can be done while the source is written to. This step is optional.
    fn prepare(&mut self) -> io::Result<()>;

    /// Makes the target equal to the source, whose writers are frozen.
    fn capture(&mut self) -> io::Result<()>;

    /// Waits until the target is on disk.
    fn flush(&mut self) -> io::Result<()>;
}
