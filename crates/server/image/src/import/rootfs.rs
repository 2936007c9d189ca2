//! Imports a root file system as a single-layer image.

use crate::{
    error::{Error, Result},
    format::manifest::{self, Configuration},
    import::layer::{self, BlobMode, Expected},
    store::{Layer, Part, Work, layer_descriptor},
};
use model::{image::LocalImage, spec::ContainerKind};
use std::io::Read;

/// The command of an image that has no init system and for which no command was given.
const DEFAULT_COMMAND: &str = "/bin/sh";

/// Imports the tar archive of a root file system as a layer.
pub fn import_layer(work: &Work<'_>, input: impl Read, name: &str, keep: BlobMode) -> Result<Layer> {
    let layer = layer::import_layer(work, input, &Expected { what: name, ..Expected::default() }, keep)?;
    // The expected size is unknown, so only the end marker reveals an archive that was cut between two entries.
    if !layer.summary.marked_end {
        return Err(Error::content(format!("{name}: archive is truncated: its end marker is missing")));
    }
    Ok(layer)
}

/// Creates an image from the layer. If `command` is empty, a layer with an init system becomes a system container image, and any
/// other layer runs a shell.
pub fn create_image(work: &Work<'_>, layer: Layer, command: &[String]) -> Result<LocalImage> {
    let shell = [DEFAULT_COMMAND.to_owned()];
    let (kind, command) = match (command, layer.summary.init) {
        ([], true) => (ContainerKind::System, command),
        ([], false) => (ContainerKind::App, &shell[..]),
        _ => (ContainerKind::App, command),
    };
    let config = Configuration::for_rootfs(kind, command, layer.diff_id.clone());
    let described = vec![layer_descriptor(layer.compression, &layer.digest, layer.size)];
    work.compose(&manifest::write(&config)?, described, vec![Part::New(Box::new(layer))])
}
