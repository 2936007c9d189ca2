//! The image routes. An image's content goes to an agent's content store, and its name to the cluster's store.

pub mod build;
pub mod export;
pub mod own_binary;
pub mod prune;
pub mod tag;

use super::{
    JsonResult,
    write::{Decision, DryRun, change},
};
use crate::{Control, admit, agents::with_server_name, image_commit::Progress, proxy, state_cache::CachedState};
use api::{
    Error, Kind, Name, Reason, Result,
    cluster::store_key,
    image::{ImageProgress, ImageRecord, Pulled, normalise},
    path,
    view::{BootstrapRequest, ChangeSummary, PullRequest},
};
use axum::{
    Json, Router,
    body::Body as HttpBody,
    extract::{DefaultBodyLimit, Path, Query, State},
    http::Method,
    response::Response,
    routing::{get, post},
};
use futures_util::{TryStreamExt, future::join_all};
use schemars::JsonSchema;
use serde::{Deserialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedRwLockReadGuard, mpsc},
    time::timeout,
};
use tokio_util::io::StreamReader;
use wire::{
    client::{Client, Lines},
    server::{ApiError, Body, receiver_stream},
};

/// The number of progress lines buffered for a client. Further ones are dropped, except for the final line.
pub const PROGRESS_BUFFER: usize = 64;
/// The longest wait for a new base image to be copied to other servers.
const COPY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long [`pull_through_outage`] keeps retrying: about as long as a registry needs to restart.
const OUTAGE_WAIT: Duration = Duration::from_secs(10);

type StreamResult = Result<Response, ApiError>;

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::IMAGES, get(list))
        .route(&format!("{}:import", path::IMAGES), post(import).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:load", path::IMAGES), post(load).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:build", path::IMAGES), post(build::build).layer(DefaultBodyLimit::disable()))
        .route(&format!("{}:pull", path::IMAGES), post(pull))
        .route(&format!("{}:tags", path::IMAGES), post(tags))
        .route(&format!("{}:bootstrap", path::IMAGES), post(bootstrap))
        .route(&format!("{}:push", path::IMAGES), post(export::push))
        .route(&format!("{}:prune", path::IMAGES), post(prune::prune))
        .route(&format!("{}/{{name}}/export", path::IMAGES), get(export::export))
        .route(&format!("{}/{{name}}/history", path::IMAGES), get(export::history))
        .route(&format!("{}/{{name}}/tag", path::IMAGES), post(tag::tag))
        .route(&format!("{}/{{name}}", path::IMAGES), get(show).delete(remove))
}

async fn list(State(control): State<Control>) -> Json<Vec<ImageRecord>> {
    Json(control.cache.current().state.images.values().map(|record| record.as_ref().clone()).collect())
}

async fn show(State(control): State<Control>, Path(name): Path<String>) -> JsonResult<ImageRecord> {
    let state = control.cache.current().state;
    Ok(Json(admit::image::find(&state, &name)?.clone()))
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

async fn import(State(control): State<Control>, Query(query): Query<ImportQuery>, body: HttpBody) -> Result<Response, ApiError> {
    let name = normalise(&query.name)?;
    let coming = block_pruning(&control).await;
    let lines = forward_archive(&control, "import", &ImportQuery { name: name.clone(), ..query }, body).await?;
    let arrival = IncomingImage { _prune_blocker: coming, name, lines, pulled: None };
    Ok(stream_image_task(&control.clone(), |progress| async move { arrival.finish(&control, &progress).await }))
}

/// `POST /v1/images:load?name=`
async fn load(State(control): State<Control>, Query(query): Query<ImportQuery>, body: HttpBody) -> Result<Response, ApiError> {
    normalise(&query.name)?;
    let coming = block_pruning(&control).await;
    let mut from = forward_archive(&control, "load", &query, body).await?;
    let own = control.clone();
    Ok(stream_progress_task(&control, |progress| async move {
        let _coming = coming;
        while let Some(line) = from.next().await {
            match line? {
                ImageProgress::Loaded { images } => {
                    for image in &images {
                        store_record(&own, image.clone()).await?;
                    }
                    return Ok(ImageProgress::Loaded { images });
                }
                ImageProgress::Failed { error } => return Err(error),
                line => drop(progress.try_send(line)),
            }
        }
        Err(server_disconnected())
    }))
}

/// Forwards an uploaded archive to a server's content store.
async fn forward_archive(
    control: &Control,
    verb: &str,
    ImportQuery { name, server }: &ImportQuery,
    body: HttpBody,
) -> Result<Lines<ImageProgress>> {
    let state = control.cache.current().state;
    let server = proxy::choose_server(control, &state, server.as_ref())?.clone();
    let agent = proxy::agent(control, &state, &server.name)?;
    let reader = StreamReader::new(body.into_data_stream().map_err(std::io::Error::other));
    let path = format!("{}:{verb}?name={}", path::IMAGES, path::segment(name));
    agent.upload(Method::POST, &path, reader).await.map_err(|error| with_server_name(&server.name, error))
}

async fn pull(State(control): State<Control>, Body(request): Body<PullRequest>) -> Result<Response, ApiError> {
    let arrival = start_pull(&control, request).await?;
    Ok(stream_image_task(&control.clone(), |progress| async move { arrival.finish(&control, &progress).await }))
}

/// Starts pulling an image.
pub async fn start_pull(control: &Control, request: PullRequest) -> Result<IncomingImage> {
    let name = normalise(&request.image)?;
    let pulled = Some(Pulled { reference: name.clone(), insecure: request.insecure });
    let coming = block_pruning(control).await;
    let cached = control.cache.current();
    let (request, state) = (with_registry_settings(&cached, request), cached.state);
    let server = &proxy::choose_server(control, &state, request.server.as_ref())?.name;
    let lines = start_on_agent(&proxy::agent(control, &state, server)?, server, "pull", &request).await?;
    Ok(IncomingImage { _prune_blocker: coming, name, lines, pulled })
}

/// Adds the cluster's settings for the image's registry (connection, mirrors, TLS) to a pull request.
pub fn with_registry_settings(cached: &CachedState, request: PullRequest) -> PullRequest {
    let way = cached.registry.for_image(&request.image);
    PullRequest { connection: way.connection(), mirrors: way.mirrors, insecure: way.insecure || request.insecure, ..request }
}

/// Whether a pull that failed with this error may succeed later without any change.
pub fn is_temporary(error: &Error) -> bool {
    error.reason == Some(Reason::Temporary) || matches!(error.kind, Kind::Unreachable | Kind::NotPlaced)
}

/// Pulls an image, and retries temporary failures for up to [`OUTAGE_WAIT`]. A plain pull fails at once when the registry refuses
/// connections, as happens while the registry restarts.
pub async fn pull_through_outage(control: &Control, request: &PullRequest, progress: &Progress) -> Result<ImageRecord> {
    let began = base::env::instant();
    let mut backoff = base::backoff::Backoff::new(Duration::from_secs(1), OUTAGE_WAIT);
    loop {
        let error = match start_pull(control, request.clone()).await?.finish(control, progress).await {
            Err(error) if error.reason == Some(Reason::Temporary) && began.elapsed() < OUTAGE_WAIT => error,
            outcome => return outcome,
        };
        let pause = backoff.next_delay();
        let message = format!("retrying in {} s: {}", pause.as_secs(), error.message);
        drop(progress.try_send(ImageProgress::Waiting { message }));
        tokio::time::sleep(pause).await;
    }
}

/// Lists the tags of an image's repository in its registry.
async fn tags(State(control): State<Control>, Body(request): Body<PullRequest>) -> StreamResult {
    normalise(&request.image)?;
    let cached = control.cache.current();
    let (request, state) = (with_registry_settings(&cached, request), cached.state);
    let server = proxy::choose_server(&control, &state, request.server.as_ref())?.name.clone();
    let agent = proxy::agent(&control, &state, &server)?;
    let tags = agent.send(Method::POST, &format!("{}:tags", path::IMAGES), &request).await;
    super::upstream_response::<Vec<String>>(tags.map_err(|error| with_server_name(&server, error)))
}

async fn bootstrap(State(control): State<Control>, Body(request): Body<BootstrapRequest>) -> Result<Response, ApiError> {
    let arrival = start_bootstrap(&control, request).await?;
    Ok(stream_image_task(&control.clone(), |progress| async move {
        let image = arrival.finish(&control, &progress).await?;
        wait_for_copies(&control, &image, &progress).await;
        Ok(image)
    }))
}

/// Starts building a base image from a distribution's packages.
pub async fn start_bootstrap(control: &Control, request: BootstrapRequest) -> Result<IncomingImage> {
    let name = request.name.clone().unwrap_or_else(|| format!("{}/{}", request.distribution, request.release));
    let name = normalise(&name)?;
    let coming = block_pruning(control).await;
    let state = control.cache.current().state;
    let server = &proxy::choose_server(control, &state, request.server.as_ref())?.name;
    let lines = start_on_agent(&proxy::agent(control, &state, server)?, server, "bootstrap", &request).await?;
    Ok(IncomingImage { _prune_blocker: coming, name, lines, pulled: None })
}

/// Waits until other servers have a new base image too. Containers of it will soon run everywhere, and each would otherwise wait
/// for the copy. A timeout is not an error, because the image exists.
async fn wait_for_copies(control: &Control, image: &ImageRecord, progress: &Progress) {
    let copied =
        |cached: &CachedState| plan::is_replicated(&cached.state, image) || !cached.state.images.contains_key(&image.name);
    let mut listen = control.cache.subscribe();
    if copied(&listen.borrow_and_update()) {
        return;
    }
    drop(progress.try_send(ImageProgress::Working { message: "copying it to other servers".to_owned() }));
    if timeout(COPY_TIMEOUT, listen.wait_for(copied)).await.is_err() {
        tracing::info!(image = image.name, "timed out waiting for the image to be copied");
    }
}

/// Blocks pruning while it is held, because content may exist that no image name refers to yet.
pub type PruneBlocker = OwnedRwLockReadGuard<()>;

pub async fn block_pruning(control: &Control) -> PruneBlocker {
    Arc::clone(&control.prune_lock).read_owned().await
}

/// Starts a long-running image operation on a server's agent, and returns its stream of progress lines.
async fn start_on_agent<B: serde::Serialize, T: DeserializeOwned>(
    agent: &Client,
    server: &Name,
    verb: &str,
    request: &B,
) -> Result<Lines<T>> {
    let body = crate::store_codec::encode(request)?;
    let path = format!("{}:{verb}", path::IMAGES);
    let headers = [("content-type", "application/json".to_owned())];
    agent.lines(Method::POST, &path, Some(body), &headers).await.map_err(|error| with_server_name(server, error))
}

/// An image that a server is pulling, importing or bootstrapping.
pub struct IncomingImage {
    _prune_blocker: PruneBlocker,
    name: String,
    lines: Lines<ImageProgress>,
    pulled: Option<Pulled>,
}

impl IncomingImage {
    /// Forwards progress until the content has arrived. Stores the image's name in the cluster's store before returning.
    pub async fn finish(mut self, control: &Control, progress: &Progress) -> Result<ImageRecord> {
        while let Some(line) = self.lines.next().await {
            match line? {
                ImageProgress::Done { image } => {
                    return store_record(control, ImageRecord { name: self.name, pulled: self.pulled, ..*image }).await;
                }
                ImageProgress::Failed { error } => return Err(error),
                line => drop(progress.try_send(line)),
            }
        }
        Err(server_disconnected())
    }
}

fn server_disconnected() -> Error {
    Error::new(Kind::Unreachable, "the server that fetched the image went away")
}

/// Runs `work` in its own task, so that it finishes even if the client disconnects. The response streams its progress and then
/// the resulting image.
pub fn stream_image_task<F, Fut>(control: &Control, work: F) -> Response
where
    F: FnOnce(Progress) -> Fut,
    Fut: Future<Output = Result<ImageRecord>> + Send + 'static,
{
    stream_progress_task(control, |progress| {
        let working = work(progress);
        async move { working.await.map(|image| ImageProgress::Done { image: Box::new(image) }) }
    })
}

/// Like [`stream_image_task`], for work that produces its own final progress line.
fn stream_progress_task<F, Fut>(control: &Control, work: F) -> Response
where
    F: FnOnce(Progress) -> Fut,
    Fut: Future<Output = Result<ImageProgress>> + Send + 'static,
{
    stream_task(control, |error| ImageProgress::Failed { error }, work)
}

/// Runs `work` in its own task, and streams its progress and result as NDJSON. `failed` converts an error to the final line.
pub fn stream_task<T, F, Fut>(control: &Control, failed: fn(Error) -> T, work: F) -> Response
where
    T: serde::Serialize + Send + Sync + 'static,
    F: FnOnce(mpsc::Sender<T>) -> Fut,
    Fut: Future<Output = Result<T>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(PROGRESS_BUFFER);
    let working = work(sender.clone());
    control.scope.job(async move {
        let _ = sender.send(working.await.unwrap_or_else(failed)).await;
    });
    wire::server::ndjson(receiver_stream(receiver))
}

/// Returns a progress channel that discards everything sent to it.
pub fn no_progress() -> Progress {
    mpsc::channel(1).0
}

/// Stores an image record, which gives the content a name.
pub async fn store_record(control: &Control, image: ImageRecord) -> Result<ImageRecord> {
    let written = change(control, false, |cached| {
        let key = format!("{}{}", store_key::IMAGES, image.name);
        Decision::with_summary(format!("image {}", image.name)).put(cached, key, &image)
    });
    written.await.map(|_| image.clone())
}

async fn remove(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let record = admit::image::find(&control.cache.current().state, &name)?.clone();
    delete(&control, &record, query).await
}

/// Deletes an image, unless a container, job or database needs it.
pub async fn delete(control: &Control, record: &ImageRecord, query: DryRun) -> JsonResult<ChangeSummary> {
    let changed = change(control, query.dry_run, |cached| {
        admit::image::find(&cached.state, &record.name)?;
        if let Some(user) = admit::image::deletion_blocker(&cached.state, record) {
            return Err(Error::conflict(format!("image {} is used by {user}", record.name)));
        }
        Ok(Decision::with_summary(format!("delete image {}", record.name))
            .delete(cached, format!("{}{}", store_key::IMAGES, record.name)))
    });
    let changed = changed.await?;
    if !query.dry_run {
        for digest in record.index.iter().chain([&record.digest]) {
            remove_unused_content(control, digest).await;
        }
    }
    Ok(Json(changed))
}

/// Removes the image content with this digest from every server, unless something still refers to it.
///
/// The removal needs a moment when no image is arriving, because a new image may have the same content and no name yet. The
/// caller does not wait for such a moment. If none comes soon, the content stays until the next prune.
pub async fn remove_unused_content(control: &Control, digest: &str) {
    if let Ok(_alone) = Arc::clone(&control.prune_lock).try_write_owned() {
        return remove_everywhere(control, digest).await;
    }
    let (own, digest) = (control.clone(), digest.to_owned());
    control.scope.job(async move {
        if let Ok(_alone) = prune::lock_for_pruning(&own).await {
            remove_everywhere(&own, &digest).await;
        }
    });
}

/// Asks every server that has the content to remove it. An unreachable server keeps it until the next prune.
async fn remove_everywhere(control: &Control, digest: &str) {
    let cached = control.cache.current();
    if prune::needed_digests(&cached).contains(digest) {
        return;
    }
    let (state, path) = (&cached.state, &format!("{}/{digest}", path::IMAGES));
    // Always include the manager's server, which stores the manifests that are not runnable images. Agents do not report those.
    let holders = state
        .reports
        .iter()
        .filter(|(server, report)| **server == control.server || report.images.iter().any(|held| held == digest));
    let agent = |server| Some(proxy::agent(control, state, server).ok()?.with_timeout(prune::SWEEP_TIMEOUT));
    let telling = holders.filter_map(|(server, _)| Some((server, agent(server)?)));
    let telling = telling.map(|(server, agent)| async move {
        if let Err(error) = agent.send::<(), ()>(Method::DELETE, path, &()).await {
            tracing::warn!(%server, %error, "content not removed");
        }
    });
    join_all(telling.collect::<Vec<_>>()).await;
}
