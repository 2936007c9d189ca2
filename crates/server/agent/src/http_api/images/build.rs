//! The API handler for building images on this server.

use crate::{
    engine::context::AgentContext,
    http_api::{ApiQuery, AppState, file_copy, images},
};
use axum::{body::Body, extract::State, response::Response};
use driver::{DriverError, image::BlobSource};
use model::{error::Result, image::ImageProgress};
use std::{io::Read, sync::Arc};
use wire::server::ApiError;

/// Handles `POST /v1/images:build`. The body is an archive as described in `model::image::build`. The new image is returned with a
/// placeholder name, and the caller assigns its cluster-wide name.
pub async fn build(State(ctx): AppState, ApiQuery(query): ApiQuery<images::TaskQuery>, body: Body) -> Result<Response, ApiError> {
    let mut archive = file_copy::body_reader(&ctx.scope, body);
    let (source, shared) = (source(&ctx), Arc::clone(&ctx));
    images::stream_resumable_task(&ctx, &ctx.build_tasks, query, move |progress, given_up| {
        let image = shared.drivers.builder.build(&mut archive, source.as_ref(), progress, given_up)?;
        let record = images::register_image(&shared, "build".to_owned(), image);
        Ok(ImageProgress::Done { image: Box::new(record) })
    })
}

/// Returns the source from which missing base images are fetched.
fn source(ctx: &AgentContext) -> Arc<dyn BlobSource> {
    let assignment = ctx.lock().assignment.clone();
    assignment.map_or_else(|| Arc::new(NoPeers) as Arc<dyn BlobSource>, |assignment| (ctx.sources)(&assignment))
}

/// A blob source that always fails. It is used before the first assignment, when no other server is known.
struct NoPeers;

impl BlobSource for NoPeers {
    fn open(&self, _image: &str, digest: &str) -> driver::Result<Box<dyn Read + Send>> {
        Err(DriverError::retryable(format!("{digest} is not on this server, and no other server is known yet")))
    }
}
