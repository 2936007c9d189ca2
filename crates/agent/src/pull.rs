//! Makes images available on this server.

use crate::inner::Inner;
use api::image::LocalImage;
use driver::{DriverError, image::BlobSource};

/// Gets images, with their content from there.
pub fn pull(inner: &Inner, digests: &[String], source: &dyn BlobSource) -> Result<Vec<LocalImage>, DriverError> {
    let images = &inner.drivers.images;
    digests.iter().map(|digest| images.ensure(digest, source, &|_| {})).collect()
}
