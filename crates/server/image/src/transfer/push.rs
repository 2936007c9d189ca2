//! Pushes an image to a registry (OCI distribution specification, "Pushing"). Only missing blobs are uploaded, and manifests are
//! uploaded last.

use crate::{
    error::{Error, Result, io_error},
    format::{
        digest::Digest,
        manifest::{Descriptor, Document, MAX_MANIFEST},
    },
    import::layer::{Expected, report_progress},
    registry::{Access, Endpoint, Registry, Upload},
    store::{ContentStore, Work},
    transfer::{export, fetch::run_parallel, pull::reference},
};
use driver::image::Progress;
use model::{image::ImageProgress, view::PushRequest};
use std::cell::Cell;

/// The number of bytes between two progress reports.
const PROGRESS_STEP: u64 = 1 << 20;
/// The maximum nesting depth of indexes.
const MAX_NESTING: usize = 3;

/// Pushes a stored image and returns the digest that the remote tag now points to. An index is pushed with all its images. If
/// some of them are not in the store, only the image for this server's platform is pushed.
pub fn push(store: &ContentStore, request: &PushRequest, progress: Progress<'_>) -> Result<String> {
    let to = reference(&request.to)?;
    if to.digest().is_some() {
        return Err(Error::request(format!("{} names a digest: an image is pushed to a tag", request.to)));
    }
    let work = store.start_work(progress)?;
    let named: Digest = request.image.parse()?;
    let (digest, _) = export::resolve_exportable(&work, &named)?;
    if digest != named {
        progress(ImageProgress::Working {
            message: "images for other platforms are not stored here: pushing only this server's".to_owned(),
        });
    }
    progress(ImageProgress::Waiting { message: format!("asking registry {} for permission to push", to.registry()) });
    let endpoint = Endpoint::new(to, request.insecure, request.login.as_ref(), &request.connection);
    let registry = Registry::connect(&store.options().registry, endpoint, Access::Push, progress)?;
    push_references(&work, &registry, &digest, 0)?;
    let bytes = store.read(&digest, MAX_MANIFEST)?;
    registry.put_manifest(registry.target(), &bytes, &export::media_type(&bytes)?)?;
    Ok(digest.to_string())
}

/// Pushes everything that a manifest references. Child manifests are pushed by digest.
fn push_references(work: &Work<'_>, registry: &Registry<'_>, digest: &Digest, depth: usize) -> Result<()> {
    if depth > MAX_NESTING {
        return Err(Error::content(format!("the image has indexes within indexes more than {MAX_NESTING} deep")));
    }
    let document = Document::parse(&work.store.read(digest, MAX_MANIFEST)?, "the manifest")?;
    for inner in &document.manifests {
        push_references(work, registry, &inner.digest, depth + 1)?;
        let bytes = work.store.read(&inner.digest, MAX_MANIFEST)?;
        registry.put_manifest(inner.digest.as_str(), &bytes, &export::media_type(&bytes)?)?;
    }
    let blobs: Vec<&Descriptor> = document.layers.iter().chain(&document.config).collect();
    run_parallel(&blobs, work, |descriptor| push_blob(work, registry, descriptor)).map(drop)
}

fn push_blob(work: &Work<'_>, registry: &Registry<'_>, descriptor: &Descriptor) -> Result<()> {
    let digest = &descriptor.digest;
    let missing = || Error::request(format!("{digest} is not in this server's image store"));
    let path = work.pin_blob(digest).ok_or_else(missing)?;
    let size = path.metadata().map_err(io_error("read", &path))?.len();
    let (what, reported) = (format!("layer {digest}"), Cell::new(0_u64));
    let layer = Expected { what: &what, digest: Some(digest), size: Some(size), diff_id: None };
    let report = |sent: u64| {
        // Use the absolute difference, because `sent` drops when an upload starts over.
        if sent.abs_diff(reported.get()) >= PROGRESS_STEP || (sent == size && reported.get() != size) {
            reported.set(sent);
            report_progress(work.progress, &layer, sent);
        }
        !work.cancelled()
    };
    let stall = work.store.options().registry.upload_stall;
    registry.put_blob(digest, &Upload { path: &path, size, stall, report: &report })
}
