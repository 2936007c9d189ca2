//! The image routes.

use crate::http::{
    Acting, ApiState, JsonResult,
    layers::reader::relay,
    query::DryRun,
    scoped::{InScope, Named, NamedBody},
    upstream_response,
};
use api::{
    Error, Name,
    image::{HistoryEntry, ImageRecord},
    object::WithMetadata,
    path,
    project::ObjectNames as _,
    view::{ArchiveFormat, BootstrapRequest, ChangeSummary, Pruned, PullRequest, PushRequest},
};
use axum::{
    Router,
    body::Body as HttpBody,
    extract::{DefaultBodyLimit, Query, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use futures_util::TryStreamExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use service::{
    images::{ExportSource, Images, Started},
    infrastructure::agents::with_server_name,
    workloads::prune::Prune,
};
use std::collections::BTreeMap;
use tokio::{io::AsyncRead, sync::mpsc};
use tokio_util::io::StreamReader;
use wire::server::{ApiError, Body, Json, ndjson, ndjson_results, receiver_stream};

type StreamResult = Result<Response, ApiError>;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::IMAGES, get(list))
        .route(&format!("{}:copies", path::IMAGES), get(copies))
        .route(&format!("{}:import", path::IMAGES), post(import).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:load", path::IMAGES), post(load).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:build", path::IMAGES), post(build).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:pull", path::IMAGES), post(pull))
        .route(&format!("{}:tags", path::IMAGES), post(tags))
        .route(&format!("{}:bootstrap", path::IMAGES), post(bootstrap))
        .route(&format!("{}:push", path::IMAGES), post(push))
        .route(&format!("{}:prune", path::IMAGES), post(prune))
        .route(&format!("{}/{{name}}/export", path::IMAGES), get(export))
        .route(&format!("{}/{{name}}/history", path::IMAGES), get(history))
        .route(&format!("{}/{{name}}/tag", path::IMAGES), post(tag))
        .route(&format!("{}/{{name}}/share", path::IMAGES), post(share))
        .route(&format!("{}/{{name}}", path::IMAGES), get(show).delete(remove))
}

/// Streams the progress and the result of a task as NDJSON.
pub fn progress_response<T: Serialize + Send + 'static>(lines: mpsc::Receiver<T>) -> Response {
    ndjson(receiver_stream(lines))
}

/// Like [`progress_response`], with the operation's id in a header.
pub fn started_response(Started { operation, lines }: Started) -> Response {
    ([(api::operation::HEADER, operation)], progress_response(lines)).into_response()
}

fn reader(body: HttpBody) -> impl AsyncRead + Send + Unpin + 'static {
    StreamReader::new(body.into_data_stream().map_err(std::io::Error::other))
}

async fn list(Acting { subject: images, actor }: Acting<Images>) -> Json<Vec<WithMetadata<ImageRecord>>> {
    Json(images.list_for(&actor))
}

async fn copies(State(images): State<Images>, InScope(scope): InScope) -> Json<BTreeMap<String, u32>> {
    Json(images.count_copies(scope))
}

async fn show(State(images): State<Images>, Named(name): Named<String>) -> JsonResult<WithMetadata<ImageRecord>> {
    Ok(Json(images.show(&name)?))
}

/// The query parameters for importing or loading images.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Import")]
pub struct ImportQuery {
    /// The name of the image. When loading an archive, the name for an image that has none in it.
    name: String,
    /// The server that receives the image. Default: the manager's server.
    #[serde(default)]
    server: Option<Name>,
}

async fn import(
    Acting { subject: images, actor }: Acting<Images>,
    Query(query): Query<ImportQuery>,
    body: HttpBody,
) -> StreamResult {
    Ok(progress_response(images.stream_import(&actor, &query.name, query.server.as_ref(), reader(body)).await?))
}

async fn load(
    Acting { subject: images, actor }: Acting<Images>,
    Query(query): Query<ImportQuery>,
    body: HttpBody,
) -> StreamResult {
    Ok(progress_response(images.stream_load(&actor, &query.name, query.server.as_ref(), reader(body)).await?))
}

/// The query parameters of a build.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Building")]
pub struct BuildQuery {
    /// The server that runs the build. Default: the manager's server.
    #[serde(default)]
    server: Option<Name>,
}

async fn build(
    Acting { subject: images, actor }: Acting<Images>,
    Query(query): Query<BuildQuery>,
    body: HttpBody,
) -> StreamResult {
    Ok(started_response(images.stream_build(&actor, query.server.as_ref(), reader(body)).await?))
}

async fn pull(Acting { subject: images, actor }: Acting<Images>, Body(request): Body<PullRequest>) -> StreamResult {
    Ok(progress_response(images.stream_pull(&actor, request).await?))
}

async fn bootstrap(Acting { subject: images, actor }: Acting<Images>, Body(request): Body<BootstrapRequest>) -> StreamResult {
    Ok(progress_response(images.stream_bootstrap(&actor, request).await?))
}

async fn tags(Acting { subject: images, actor }: Acting<Images>, Body(request): Body<PullRequest>) -> StreamResult {
    upstream_response(images.tags(&actor, request).await)
}

async fn push(Acting { subject: images, actor }: Acting<Images>, NamedBody(request): NamedBody<PushRequest>) -> StreamResult {
    Ok(ndjson_results(images.push(&actor, request).await?))
}

async fn history(State(images): State<Images>, Named(name): Named<String>) -> JsonResult<Vec<HistoryEntry>> {
    Ok(Json(images.history(&name).await?))
}

/// The query parameters for exporting an image.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Export")]
pub struct ExportQuery {
    /// The format of the archive.
    #[serde(default)]
    format: ArchiveFormat,
}

async fn export(
    Acting { subject: images, actor }: Acting<Images>,
    Named(name): Named<String>,
    Query(query): Query<ExportQuery>,
) -> StreamResult {
    let ExportSource { server, agent, path } = images.export_source(&actor, &name, query.format)?;
    let request = Request::builder().uri(&path).body(HttpBody::empty()).map_err(|error| Error::failed(error.to_string()))?;
    Ok(relay(agent.forward(request).await.map_err(|error| with_server_name(&server, error))?).await)
}

/// A request to give an image another name.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Tagging")]
pub struct TagImageRequest {
    /// The new name, such as `web:2`. If it refers to another image, it is moved to this one.
    to: String,
}

async fn tag(
    Acting { subject: images, actor }: Acting<Images>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
    Body(request): Body<TagImageRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(images.tag(&actor, &name, &request.to.qualified(actor.scope)?, query.dry_run).await?))
}

/// A request to share an image of the default project, or to stop sharing it.
#[derive(Deserialize, JsonSchema)]
pub struct ShareImageRequest {
    /// Whether all projects may use the image.
    shared: bool,
}

async fn share(
    Acting { subject: images, actor }: Acting<Images>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
    Body(request): Body<ShareImageRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(images.share(&actor, &name, request.shared, query.dry_run).await?))
}

/// The query parameters for deleting an image's name.
#[derive(Deserialize, JsonSchema)]
pub struct DeleteImageQuery {
    /// Refuse if the image is in use, even if it has other names.
    #[serde(default)]
    if_unused: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn remove(
    Acting { subject: images, actor }: Acting<Images>,
    Named(name): Named<String>,
    Query(query): Query<DeleteImageQuery>,
) -> JsonResult<ChangeSummary> {
    if query.if_unused {
        images.check_unused(&name)?;
    }
    Ok(Json(images.delete_named(&actor, &name, query.dry_run).await?))
}

/// The query parameters for pruning images.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Pruning")]
pub struct PruneQuery {
    /// Also delete the names of images that no container or job uses.
    #[serde(default)]
    all: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn prune(Acting { subject: prune, actor }: Acting<Prune>, Query(query): Query<PruneQuery>) -> JsonResult<Pruned> {
    Ok(Json(prune.prune_images(&actor, query.all, query.dry_run).await?))
}
