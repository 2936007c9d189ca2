//! The images that a project may use: its own, and the shared ones of the default project.

use super::state::ClusterState;
use crate::{
    image::{ImageRecord, normalise},
    project::{ProjectId, local_name},
    spec::ImageRef,
};

impl ClusterState {
    /// Returns the image with this stored, normalised name, or else the shared one with the same local name.
    pub fn image_named(&self, name: &str) -> Option<&ImageRecord> {
        let shared = || self.images.get(local_name(name)).filter(|record| record.shared);
        self.images.get(name).or_else(shared).map(AsRef::as_ref)
    }

    /// Returns the images that a project may use, its own first.
    pub fn visible_images(&self, project: ProjectId) -> impl Iterator<Item = &ImageRecord> {
        let defaults = (!project.is_default()).then(|| ProjectId::DEFAULT.entries(&self.images));
        let shared = defaults.into_iter().flatten().filter(|(_, record)| record.shared);
        project.entries(&self.images).chain(shared).map(|(_, record)| &**record)
    }

    /// Returns an image that has a reference's digest, and that the reference's project may use.
    pub fn pinned_image(&self, image: &ImageRef) -> Option<&ImageRecord> {
        let digest = image.digest.as_ref()?;
        let named = normalise(&image.name).ok().and_then(|name| self.image_named(&name));
        named.into_iter().chain(self.visible_images(ProjectId::of(&image.name))).find(|record| record.digest == *digest)
    }
}
