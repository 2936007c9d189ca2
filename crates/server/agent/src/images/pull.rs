//! Makes images available on this server.

use crate::engine::context::AgentContext;
use driver::{DriverError, image::BlobSource};
use model::image::LocalImage;

/// Ensures that the images are stored locally, fetching missing content from `source`.
pub fn pull(ctx: &AgentContext, digests: &[String], source: &dyn BlobSource) -> Result<Vec<LocalImage>, DriverError> {
    let images = &ctx.drivers.images;
    digests.iter().map(|digest| images.ensure(digest, source, &|_| {})).collect()
}
