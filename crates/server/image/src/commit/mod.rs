//! Commits a container: creates an image from a stored base image and the container's writable layer.
//!
//! The writable layer is streamed as a sorted tar archive and imported like any downloaded layer: it is hashed, compressed, and
//! unpacked by the confined process. So this server runs the same files that other servers unpack, and nothing that a container
//! wrote is trusted. Memory use grows with the number of entries in one directory and with the number of hard-linked files, not
//! with file sizes.

pub mod add_archive;
pub mod build_layers;
pub mod changes;
mod config;
mod layer_writer;

use crate::{
    error::{Error, Result, io_error},
    format::{
        digest::Digest,
        manifest::{Descriptor, Document, MAX_CONFIG, MAX_LAYERS, MAX_MANIFEST},
    },
    import::layer::{self, BlobMode, Expected},
    store::{ContentStore, Layer, Part, Work, layer_descriptor, marker::Marker},
};
use driver::image::{Progress, Upper};
use model::image::{ConfigChange, ImageProgress, LocalImage};
use std::{
    fs::{self, File},
    io::{self, BufWriter, Read as _},
    path::Path,
};

/// The size of the write buffer for the archive pipe, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// The name of the writable layer in errors and progress messages.
const LAYER_DESCRIPTION: &str = "what the container changed";

/// Creates an image from `base`, the writable layer `upper` and the configuration changes. Returns the base image if nothing
/// changed.
pub fn commit(work: &Work<'_>, base: &Digest, upper: Option<&Upper>, change: &ConfigChange) -> Result<LocalImage> {
    let store = work.store;
    let marker = store.marker(base).ok_or_else(|| Error::request(format!("{base} is not in this server's image store")))?;
    let mut parts = pin_layers(work, &marker)?;
    let mut layers = layer_descriptors(store, base)?;
    let changed = match upper {
        Some(upper) if !is_empty(&upper.path)? => Some(import_upper(work, upper)?),
        _ => None,
    };
    let before = read_blob(store, &marker.configuration, MAX_CONFIG)?;
    let Some(config) = config::apply_changes(&before, changed.as_ref().map(|layer| &layer.diff_id), change)? else {
        return Ok(store.local_image(&marker));
    };
    if let Some(layer) = changed {
        if layers.len() >= MAX_LAYERS {
            return Err(Error::request(format!("{base} has {MAX_LAYERS} layers, the most an image can have")));
        }
        layers.push(layer_descriptor(layer.compression, &layer.digest, layer.size));
        parts.push(Part::New(Box::new(layer)));
    }
    work.compose(&config, layers, parts)
}

/// Pins the base image's layers, so that they are not pruned until `work` is dropped.
fn pin_layers(work: &Work<'_>, marker: &Marker) -> Result<Vec<Part>> {
    let present = marker.layers.iter().map(|l| work.pin_layer(&l.digest, &l.diff_id).map(Part::Present));
    let gone = || Error::Remote(format!("{} was just removed from this server's image store", marker.manifest));
    present.collect::<Option<_>>().ok_or_else(gone)
}

/// Returns the layer descriptors from the base image's manifest, with OCI media types.
fn layer_descriptors(store: &ContentStore, base: &Digest) -> Result<Vec<Descriptor>> {
    let what = format!("the manifest {base}");
    let manifest = Document::parse(&read_blob(store, base, MAX_MANIFEST)?, &what)?.manifest(&what)?;
    Ok(manifest.layers.into_iter().map(with_oci_media_type).collect())
}

/// Converts a Docker layer media type to its OCI equivalent.
fn with_oci_media_type(mut layer: Descriptor) -> Descriptor {
    if let Some(form) = layer.media_type.strip_prefix("application/vnd.docker.image.rootfs.diff.tar") {
        layer.media_type = match form {
            "" => "application/vnd.oci.image.layer.v1.tar".to_owned(),
            form => format!("application/vnd.oci.image.layer.v1.tar+{}", form.trim_start_matches('.')),
        };
    }
    layer
}

fn read_blob(store: &ContentStore, digest: &Digest, limit: u64) -> Result<Vec<u8>> {
    let path = store.layout().blob(digest);
    let mut bytes = Vec::new();
    let read = File::open(&path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(io_error("read", &path)).map(|_| bytes)
}

fn is_empty(dir: &Path) -> Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(io_error("list", dir)(error)),
    }
}

/// Imports the writable layer. A second thread writes it to a pipe as a tar archive, while this thread reads the pipe.
fn import_upper(work: &Work<'_>, upper: &Upper) -> Result<Layer> {
    let root = File::open(&upper.path).map_err(io_error("open", &upper.path))?;
    let (archive, into) = io::pipe().map_err(|source| Error::Io { what: "cannot make a pipe".to_owned(), source })?;
    let (written, taken) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| layer_writer::write_archive(&root, upper.ids, BufWriter::with_capacity(BUFFER_BYTES, into)));
        let taken = layer::import_layer(
            work,
            archive,
            &Expected { what: LAYER_DESCRIPTION, ..Expected::default() },
            BlobMode::Compressed,
        );
        let crashed = || Error::Io {
            what: format!("reading {LAYER_DESCRIPTION}"),
            source: io::Error::other("the reading thread panicked"),
        };
        (writer.join().unwrap_or_else(|_| Err(crashed())), taken)
    });
    match (written, taken) {
        (Ok(left_out), Ok(layer)) => {
            report_skipped(work.progress, left_out);
            Ok(layer)
        }
        // The writer got a broken pipe because the reader failed, so the reader's error is the cause.
        (Err(Error::Io { source, .. }), Err(error)) if source.kind() == io::ErrorKind::BrokenPipe => Err(error),
        (Err(error), _) | (Ok(_), Err(error)) => Err(error),
    }
}

fn report_skipped(progress: Progress<'_>, left_out: u64) {
    if left_out > 0 {
        let message = format!("{left_out} sockets, device nodes and reserved names were left out");
        progress(ImageProgress::Working { message });
    }
}
