//! Arranges a container's mounts and files, so that each one has a place to be mounted on.

use super::below;
use crate::translate::FileImage;
use api::{
    collections::CollectMap as _,
    spec::{ContainerTemplate, Mount, OnChange, ProjectedFile},
};
use std::collections::{BTreeMap, BTreeSet};

/// The options of the empty file system that holds the mount points of an uploaded directory.
const FRAME_OPTIONS: &str = "mode=755,size=1m";

#[derive(Default)]
pub(super) struct Layout {
    pub mounts: Vec<Mount>,
    pub anonymous: BTreeSet<String>,
    /// The options of each file system in memory, by target.
    pub memory: BTreeMap<String, String>,
    /// The projected files, by path.
    pub files: BTreeMap<String, ProjectedFile>,
    /// The files and directories that are mounted from images, by target.
    pub images: BTreeMap<String, FileImage>,
    /// The targets of uploaded read-only directories.
    pub roots: BTreeSet<String>,
    /// Those targets, and the directories below them.
    pub directories: BTreeSet<String>,
    /// Whether a file's source can change under the same name, as a secret does.
    pub has_mutable_files: bool,
}

impl Layout {
    /// Removes the uploaded files and directories that a new mount at `target` would hide.
    pub fn uncover(&mut self, target: &str) {
        self.files.retain(|path, _| below(path, target).is_none());
        self.directories.retain(|path| below(path, target).is_none());
    }

    /// Stores the layout in a container.
    ///
    /// A directory that holds only files is projected as a whole. It is read-only, so nothing can be mounted inside it. Any other
    /// uploaded directory gets an empty file system, which hides the image's files and takes the mount points.
    pub fn apply(self, container: &mut ContainerTemplate) {
        let parents = self.files.keys().filter_map(|path| Some(path.rsplit_once('/')?.0));
        let targets = self.mounts.iter().map(|mount| &mount.target).chain(self.memory.keys()).chain(&self.directories);
        let occupied: BTreeSet<&str> = targets.chain(self.images.keys()).map(String::as_str).chain(parents).collect();
        let ancestors: BTreeSet<&str> =
            occupied.iter().flat_map(|path| path.match_indices('/').map(|(end, _)| &path[..end])).collect();
        container.folders = self.directories.iter().filter(|path| !ancestors.contains(path.as_str())).cloned().collect();
        let frames = self.roots.iter().filter(|root| ancestors.contains(root.as_str()));
        container.tuning.tmpfs = frames.map(|root| (root.clone(), FRAME_OPTIONS.to_owned())).collect_map();
        container.tuning.tmpfs.extend(self.memory);
        container.mounts = self.mounts;
        container.volumes = self.anonymous.into_iter().collect();
        container.files = self.files.into_values().collect();
        let can_change = self.has_mutable_files && container.files.iter().any(|file| file.from.key().is_some());
        container.on_change = if can_change { OnChange::Restart } else { OnChange::Nothing };
    }
}
