//! Read-only files that are too large for configs. They travel in an image, which every server can fetch.

use super::{below, layout::Layout};
use crate::translate::{Translator, names};
use api::{
    Result,
    primitives::name::NAME_MAX,
    spec::{ImageMount, ImageRef},
};

/// Names the images of a complete layout after their content, and returns their mounts.
pub(super) fn mounts(translator: &mut Translator, layout: &Layout) -> Result<Vec<ImageMount>> {
    let mut all = Vec::new();
    for (target, image) in &layout.images {
        let is_directory = |path: &str| !path.starts_with('/') || !translator.files.is_file(path);
        let others = (layout.mounts.iter().map(|mount| (&mount.target, is_directory(&mount.source))))
            .chain(layout.memory.keys().chain(&layout.roots).map(|path| (path, true)))
            .chain(layout.images.iter().map(|(path, other)| (path, is_directory(&other.path))))
            .chain(layout.files.keys().map(|path| (path, false)));
        let mut image = image.clone();
        let inside = others.filter(|(path, _)| *path != target);
        image.mount_points.extend(inside.filter_map(|(path, kind)| Some((below(path, target)?.to_owned(), kind))));
        let digest = if translator.knows_cluster { translator.files.digest(&image) } else { Ok("unread".to_owned()) };
        let digest = digest.map_err(|error| image.at.error(format!("cannot read {}: {error}", image.at.quote(&image.path))))?;
        let name = format!("{}:{digest}", names::label(&format!("{}-mounted-files", translator.stack), NAME_MAX)?);
        translator.file_images.insert(name.clone(), image);
        all.push(ImageMount { image: ImageRef { name, digest: None }, target: target.clone() });
    }
    Ok(all)
}
