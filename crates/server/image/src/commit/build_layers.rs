//! Creates images one layer at a time, for builds.

use super::{import_upper, layer_descriptors, pin_layers};
use crate::{
    error::{Error, Result},
    format::{
        digest::Digest,
        manifest::{self, Configuration, Execution, MAX_LAYERS, RootFs},
    },
    store::{ContentStore, Part, Work, layer_descriptor, marker::Marker},
};
use driver::image::Upper;
use model::image::LocalImage;
use std::time::Duration;

/// How long the flush of a step's image waits. The step's writable layer is deleted meanwhile, and so never reaches the disk. The
/// finished image is flushed at once.
const STEP_FLUSH_DELAY: Duration = Duration::from_secs(2);

/// Creates an image from the layers of `below` plus `upper` as a new top layer. The image has a minimal configuration.
pub fn stack(work: &mut Work<'_>, below: Option<&Digest>, upper: &Upper) -> Result<LocalImage> {
    work.flush_delay = STEP_FLUSH_DELAY;
    let (mut parts, mut layers, mut diff_ids) = (Vec::new(), Vec::new(), Vec::new());
    if let Some(below) = below {
        let marker = require_marker(work.store, below)?;
        parts = pin_layers(work, &marker)?;
        layers = layer_descriptors(work.store, below)?;
        diff_ids.extend(marker.layers.iter().map(|layer| layer.diff_id.clone()));
    }
    if layers.len() >= MAX_LAYERS {
        return Err(Error::request(format!("an image has {MAX_LAYERS} layers at most, and this would be one more")));
    }
    let layer = import_upper(work, upper)?;
    diff_ids.push(layer.diff_id.clone());
    layers.push(layer_descriptor(layer.compression, &layer.digest, layer.size));
    parts.push(Part::New(Box::new(layer)));
    let configuration = Configuration {
        architecture: manifest::architecture().to_owned(),
        os: "linux".to_owned(),
        config: Execution::default(),
        rootfs: RootFs { kind: "layers".to_owned(), diff_ids },
    };
    work.compose(&manifest::write(&configuration)?, layers, parts)
}

/// Creates an image with the same layers as `image` and a new configuration.
pub fn configure(work: &Work<'_>, image: &Digest, configuration: &[u8]) -> Result<LocalImage> {
    let marker = require_marker(work.store, image)?;
    let parts = pin_layers(work, &marker)?;
    let named = Configuration::parse(configuration, parts.len())?.rootfs.diff_ids;
    if !named.iter().eq(marker.layers.iter().map(|layer| &layer.diff_id)) {
        return Err(Error::content(format!("the configuration names other layers than {image} has")));
    }
    work.compose(configuration, layer_descriptors(work.store, image)?, parts)
}

fn require_marker(store: &ContentStore, image: &Digest) -> Result<Marker> {
    store.marker(image).ok_or_else(|| Error::request(format!("{image} is not in this server's image store")))
}
