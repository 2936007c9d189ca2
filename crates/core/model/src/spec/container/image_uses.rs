//! Lists the images that a template uses.

use crate::spec::{ContainerTemplate, ImageRef, PodTemplate};

impl ContainerTemplate {
    /// Returns the image that the container runs, and those that it mounts.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        std::iter::once(&self.image).chain(self.image_mounts.iter().map(|mount| &mount.image))
    }
}

impl PodTemplate {
    /// Returns every image that the pod's server needs.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        self.containers.iter().flat_map(ContainerTemplate::images)
    }
}
