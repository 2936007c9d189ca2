//! Imports a Docker archive (`docker save`). Its `manifest.json` lists each image's configuration and layers, which are usually
//! uncompressed.

use super::{ImageLimit, spool::Files};
use crate::{
    error::{Error, Result, io_error},
    format::{
        compression::{Compression, read_full},
        manifest::{self, Configuration, MAX_CONFIG, MAX_LAYERS, MAX_MANIFEST},
    },
    import::layer::{self, BlobMode, Expected},
    store::{Layer, Part, Work, layer_descriptor},
    transfer::fetch,
};
use driver::image::LoadedImage;
use model::image::LocalImage;
use serde::Deserialize;
use std::{fs::File, path::Path};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ManifestEntry {
    config: String,
    #[serde(default, deserialize_with = "manifest::nullable")]
    layers: Vec<String>,
    /// The image's names.
    #[serde(default, deserialize_with = "manifest::nullable")]
    repo_tags: Vec<String>,
}

/// Imports all images that the archive's `manifest.json` lists.
pub fn import_images(work: &Work<'_>, files: &Files<'_>, manifest: &Path, limit: ImageLimit) -> Result<Vec<LoadedImage>> {
    let what = files.what;
    let named = format!("manifest.json of {what}");
    let saved: Vec<ManifestEntry> = manifest::parse(&Files::read(manifest, MAX_MANIFEST, &named)?, &named)?;
    // Some tools write an image once for each of its names.
    let mut images: Vec<ManifestEntry> = Vec::new();
    for one in saved {
        match images.iter_mut().find(|known| known.config == one.config && known.layers == one.layers) {
            Some(known) => known.repo_tags.extend(one.repo_tags),
            None => images.push(one),
        }
    }
    limit.check(images.len(), what)?;
    images
        .into_iter()
        .map(|saved| Ok(LoadedImage { image: import_image(work, files, &saved)?, names: saved.repo_tags }))
        .collect()
}

fn import_image(work: &Work<'_>, files: &Files<'_>, saved: &ManifestEntry) -> Result<LocalImage> {
    let what = files.what;
    if saved.layers.is_empty() || saved.layers.len() > MAX_LAYERS {
        return Err(Error::content(format!("{what} has {} layers: 1 to {MAX_LAYERS} are supported", saved.layers.len())));
    }
    let find = |name: &str| files.get(name).ok_or_else(|| Error::content(format!("{what} is incomplete: it lacks {name}")));
    let config = Files::read(find(&saved.config)?, MAX_CONFIG, &format!("the configuration in {what}"))?;
    let configuration = Configuration::parse(&config, saved.layers.len())?;
    configuration.check_platform(what)?;
    let diff_ids = configuration.rootfs.diff_ids;
    let paths = saved.layers.iter().map(|name| find(name)).collect::<Result<Vec<_>>>()?;
    let jobs: Vec<_> = paths.into_iter().zip(&saved.layers).zip(&diff_ids).collect();
    let layers = fetch::run_parallel(&jobs, work, |((path, name), diff_id)| {
        let named = format!("layer {name} of {what}");
        import_layer(work, path, &Expected { what: &named, diff_id: Some(*diff_id), ..Expected::default() })
    })?;
    let described = layers.iter().map(|l| layer_descriptor(l.compression, &l.digest, l.size)).collect();
    work.compose(&config, described, layers.into_iter().map(|l| Part::New(Box::new(l))).collect())
}

fn import_layer(work: &Work<'_>, path: &Path, wanted: &Expected<'_>) -> Result<Layer> {
    let mut head = [0; 8];
    let read = File::open(path).and_then(|mut file| read_full(&mut file, &mut head)).map_err(io_error("read", path))?;
    let file = File::open(path).map_err(io_error("open", path))?;
    let keep = match Compression::sniff(head.get(..read).unwrap_or_default())? {
        Compression::Plain => BlobMode::Compressed,
        // The file is copied, not moved, because a layer may occur twice.
        _ => BlobMode::Verbatim,
    };
    layer::import_layer(work, file, wanted, keep)
}
