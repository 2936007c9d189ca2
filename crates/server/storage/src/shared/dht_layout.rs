//! Adds a new GlusterFS replica set to the layout of every directory. This code runs in the worker, because a mount can hang.
//!
//! While a client is still connecting to a set, GlusterFS can report a directory as missing or leave it unchanged. The result is
//! therefore read from a brick, and a walk that fails is repeated later.

use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The attribute in which a brick stores a directory's range of hashes, as the last two of four 32-bit numbers.
const RANGE_ATTRIBUTE: &str = "trusted.glusterfs.dht";

#[derive(Serialize, Deserialize)]
pub struct LayoutChange {
    /// The pool's mount point.
    pub root: PathBuf,
    /// The names of all replica sets.
    pub sets: Vec<String>,
    /// This server's brick of the new set.
    pub brick: PathBuf,
    /// The file that is created when every directory uses the new set.
    pub done: PathBuf,
}

impl LayoutChange {
    /// Changes the directories below `top`, which is relative to the pool's root.
    pub fn apply(&self, top: &str) -> io::Result<()> {
        let reached = xattr::get(&self.root, "trusted.glusterfs.pathinfo")?.unwrap_or_default();
        if let Some(set) = self.sets.iter().find(|set| !String::from_utf8_lossy(&reached).contains(&format!(":{set}>"))) {
            return Err(io::Error::other(format!("the mount is not connected to {set} yet")));
        }
        self.apply_to_tree(Path::new(top))?;
        fs::write(&self.done, "")
    }

    /// Changes a tree, children first. If a parent came first, its listings would omit the subdirectories that the new set does not
    /// have yet.
    fn apply_to_tree(&self, relative: &Path) -> io::Result<()> {
        let directory = self.root.join(relative);
        let walk = || {
            let mut below = Vec::new();
            for entry in fs::read_dir(&directory)? {
                let entry = entry?;
                below.extend(entry.file_type().is_ok_and(|kind| kind.is_dir()).then(|| relative.join(entry.file_name())));
            }
            below.iter().try_for_each(|path| self.apply_to_tree(path))?;
            xattr::set(&directory, "distribute.fix.layout", b"yes")?;
            let stored = xattr::get(self.brick.join(relative), RANGE_ATTRIBUTE)?;
            let unused = || io::Error::other(format!("{} does not use the new parts yet", directory.display()));
            stored.is_some_and(|layout| has_range(&layout)).then_some(()).ok_or_else(unused)
        };
        // Containers keep removing directories during the walk.
        walk().or_else(|error| if matches!(directory.try_exists(), Ok(false)) { Ok(()) } else { Err(error) })
    }
}

/// Whether a directory's layout assigns any files to the brick that stores it.
fn has_range(layout: &[u8]) -> bool {
    layout.len() == 16 && layout[8..12] != layout[12..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_a_lookup_has_created_on_a_new_brick_has_no_range() {
        let layout = |start: u32, stop: u32| [1, 0, start, stop].map(u32::to_be_bytes).concat();
        assert!(has_range(&layout(0, 0x7fff_fffe)) && !has_range(&layout(0, 0)) && !has_range(&[]));
    }
}
