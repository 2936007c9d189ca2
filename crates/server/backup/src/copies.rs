//! Copies live data into the scratch directory.
//!
//! The copy of a volume, `data/volumes/NAME`, is a [`Mirror`] whose index is `volumes/NAME`. The agent may have put both there
//! from an earlier session.

use crate::{error_context, local_fs::create_private_dir, scratch::Scratch, stats};
use model::{Result, backup::contents};
use std::{fs, io, path::Path};
use treesync::{LocalCopy, Mirror, Trees};

enum TreeCopy {
    Volume(Mirror),
    Other(LocalCopy),
}

/// The copies of trees that are captured at the same moment, each with its path in the snapshot.
#[derive(Default)]
pub struct Copies(Vec<(String, TreeCopy)>);

impl Copies {
    /// Copies each tree, and skips missing ones because a container may have no files yet. A missing volume is detected by
    /// [`Scratch::save`]. Also returns whether copying took little longer than listing the old copies, so that another round
    /// would not be much shorter.
    pub fn start(scratch: &mut Scratch, trees: &Trees) -> Result<(Self, bool)> {
        let (mut copies, begun) = (Self::default(), base::env::instant());
        for (item, from) in trees {
            scratch.births.extend(stats::birth_time(from).map(|born| (item.clone(), born)));
            let index = item.starts_with(&contents::volume("")).then(|| scratch.data.with_file_name(item));
            let copy = open(from, &scratch.item_path(item)?, index.as_deref()).map_err(error_context(format!("copy {item}")))?;
            copies.0.extend(copy.map(|copy| (item.clone(), copy)));
        }
        let listing = begun.elapsed();
        copies.catch_up().map(|()| (copies, begun.elapsed() < listing * 3))
    }

    /// Copies what has changed since the last call.
    pub fn catch_up(&mut self) -> Result<()> {
        self.0.iter_mut().try_for_each(|(item, copy)| {
            let copied = match copy {
                TreeCopy::Volume(mirror) => mirror.round(),
                TreeCopy::Other(copy) => copy.round(),
            };
            copied.map_err(error_context(format!("copy {item} to the scratch directory")))
        })
    }

    /// Ends the copies of an item, and removes them and a mirror's index from the scratch directory.
    pub fn discard(&mut self, scratch: &mut Scratch, item: &str) -> Result<()> {
        self.0.retain(|(copied, _)| !Path::new(copied).starts_with(item));
        scratch.manifests.remove(item);
        for path in [scratch.item_path(item)?, scratch.data.with_file_name(item)] {
            let Ok(stat) = path.symlink_metadata() else { continue };
            let removed = if stat.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(error_context(format!("remove the incomplete copy of {item}")))?;
        }
        Ok(())
    }

    /// Ends all copies, and records the manifests of the volumes.
    pub fn finish(&mut self, scratch: &mut Scratch) -> Result<()> {
        for (item, copy) in self.0.drain(..) {
            if let TreeCopy::Volume(mirror) = copy {
                scratch.manifests.insert(item, mirror.finish().map_err(error_context("read the copied data"))?);
            }
        }
        Ok(())
    }
}

fn open(from: &Path, to: &Path, index: Option<&Path>) -> io::Result<Option<TreeCopy>> {
    if !from.try_exists().unwrap_or(true) {
        // An old mirror must not be saved in place of a volume that has vanished.
        return if to.try_exists()? { fs::remove_dir_all(to).map(|()| None) } else { Ok(None) };
    }
    let Some(index) = index else { return Ok(Some(TreeCopy::Other(LocalCopy::new(from, to)?))) };
    create_private_dir(index.parent().unwrap_or(index))?;
    Ok(Some(TreeCopy::Volume(Mirror::open(from, to, index)?)))
}
