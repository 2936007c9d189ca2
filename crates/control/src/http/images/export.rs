//! Exports images, by pushing them to a registry or as an archive.

use super::{JsonResult, StreamResult, admit, start_on_agent};
use crate::{Control, agents::with_server_name, proxy};
use api::{
    ClusterState, Error, Name, Result,
    image::{HistoryEntry, ImageRecord},
    path,
    view::{ArchiveFormat, PushRequest},
};
use axum::{
    Json,
    body::Body as HttpBody,
    extract::{Path, Query, Request, State},
    response::Response,
};
use futures_util::StreamExt as _;
use schemars::JsonSchema;
use serde::Deserialize;
use wire::server::Body;

/// Returns a server that has the image's content. Prefers the manager's server, which also stores the manifests pushed to the
/// built-in registry.
fn holder(control: &Control, state: &ClusterState, record: &ImageRecord) -> Result<Name> {
    let has = |server: &Name| state.reports.get(server).is_some_and(|report| report.images.contains(&record.digest));
    if record.unusable.is_some() || has(&control.server) {
        return Ok(control.server.clone());
    }
    let alive = |server: &&Name| has(server) && crate::admit::container::check_server_alive(state, server).is_ok();
    let found = state.reports.keys().find(alive).cloned();
    // Fall back to the manager's server: it does not report an image that was just pushed until the image is unpacked.
    Ok(found.unwrap_or_else(|| control.server.clone()))
}

/// `POST /v1/images:push`
pub async fn push(State(control): State<Control>, Body(request): Body<PushRequest>) -> StreamResult {
    let cached = control.cache.current();
    let way = cached.registry.for_image(&request.to);
    let (insecure, connection) = (request.insecure || way.insecure, way.connection());
    let state = cached.state;
    let record = admit::image::find(&state, &request.image)?;
    let server = holder(&control, &state, record)?;
    let request = PushRequest { image: record.target().to_owned(), insecure, connection, ..request };
    let lines = start_on_agent(&proxy::agent(&control, &state, &server)?, &server, "push", &request).await?;
    Ok(wire::server::ndjson_results(lines_of(lines).boxed()))
}

fn lines_of(
    lines: wire::client::Lines<api::image::ImageProgress>,
) -> impl futures_util::Stream<Item = Result<api::image::ImageProgress>> + Send + 'static {
    futures_util::stream::unfold(lines, |mut lines| async move { lines.next().await.map(|line| (line, lines)) })
}

/// `GET /v1/images/{name}/history`
pub async fn history(State(control): State<Control>, Path(name): Path<String>) -> JsonResult<Vec<HistoryEntry>> {
    let state = control.cache.current().state;
    let record = admit::image::find(&state, &name)?;
    let server = holder(&control, &state, record)?;
    let target = format!("{}/{}/history", path::IMAGES, path::segment(&record.digest));
    let told = proxy::agent(&control, &state, &server)?.get(&target).await;
    Ok(Json(told.map_err(|error| with_server_name(&server, error))?))
}

/// The query parameters for exporting an image.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Export")]
pub struct ExportQuery {
    /// The format of the archive.
    #[serde(default)]
    format: ArchiveFormat,
}

/// `GET /v1/images/{name}/export?format=`
pub async fn export(State(control): State<Control>, Path(name): Path<String>, Query(asked): Query<ExportQuery>) -> StreamResult {
    let state = control.cache.current().state;
    let record = admit::image::find(&state, &name)?;
    let server = holder(&control, &state, record)?;
    let format = match asked.format {
        ArchiveFormat::Oci => "oci",
        ArchiveFormat::DockerArchive => "docker-archive",
    };
    let (digest, name) = (record.target(), path::segment(&record.name));
    let target = format!("{}/{}/export?name={name}&format={format}", path::IMAGES, path::segment(digest));
    let request = Request::builder().uri(&target).body(HttpBody::empty());
    let request = request.map_err(|error| Error::failed(error.to_string()))?;
    let agent = proxy::agent(&control, &state, &server)?;
    let answer: Response = agent.forward(request).await.map_err(|error| with_server_name(&server, error))?;
    Ok(answer)
}
