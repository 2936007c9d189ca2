//! The names of images that were committed from containers, and the templates that use them.

use api::{
    ClusterState, Name, Target,
    image::{COMMIT_IMAGE_PREFIX, ImageRecord, SNAPSHOT_IMAGE_PREFIX},
    project::ProjectId,
    spec::{ImageRef, PodTemplate},
};
use std::sync::Arc;

/// The number of hex digits of a digest that go into an image's name. Image lists show the same number.
const DIGITS: usize = 12;

/// Returns the name of an image that is committed for a clone or a job. Identical content gives the same name.
pub fn commit_image_name(subject: &str, digest: &str) -> String {
    let hex: String = digest.trim_start_matches("sha256:").chars().take(DIGITS).collect();
    let (project, subject) = ProjectId::split(subject);
    format!("{}{COMMIT_IMAGE_PREFIX}{}:{hex}", project.prefix(), subject.replace('/', "-"))
}

/// Returns the name of a snapshot's image.
pub fn snapshot_name(container: &Name, snapshot: &str) -> String {
    format!("{}{SNAPSHOT_IMAGE_PREFIX}{}:{snapshot}", container.project().prefix(), container.local())
}

/// Returns a copy of the template in which the first container uses `image`.
pub fn with_image(template: &PodTemplate, image: &ImageRecord) -> Arc<PodTemplate> {
    let mut fresh = template.clone();
    if let Some(first) = fresh.containers.first_mut() {
        first.image = ImageRef { name: image.name.clone(), digest: Some(image.digest.clone()) };
    }
    Arc::new(fresh)
}

/// Returns the container that a template's image was committed from, if the image has a generated commit name.
pub fn base_of(state: &ClusterState, template: &PodTemplate) -> Option<Target> {
    let image = &template.containers.first()?.image;
    let record = state.images.get(&image.name).filter(|record| record.is_generated_commit())?;
    // Users can set the label, and a server in front of the name hides the name's prefix.
    record.source_container()?.parse::<Target>().ok().filter(|base| base.name.project() == record.project())
}
