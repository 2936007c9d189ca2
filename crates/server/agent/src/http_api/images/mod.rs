//! The API handlers that import, pull, push, export and remove this server's images.

pub mod blobs;
pub mod build;
pub mod commit;
pub mod worker_blobs;

use super::{ApiQuery, AppState, Caller, file_copy};
use crate::{engine::context::AgentContext, http_api::stream_limits::StreamKind};
use axum::{
    body::Body,
    extract::{Path, State},
    response::Response,
};
use base::supervise::{Scope, block_on};
use driver::{
    DriverError, Images,
    build::IsCancelled,
    image::{Progress, PrunedContent},
};
use model::{
    error::{Error, Reason, Result},
    image::{HistoryEntry, ImageProgress, ImageRecord, LocalImage, normalise, updates::TagCheck},
    primitives::quantity::Timestamp,
    view::{ArchiveFormat, BootstrapRequest, LoginRequest, PullRequest, PushRequest},
};
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, OwnedSemaphorePermit, RwLock, Semaphore, mpsc};
use wire::server::{self, ApiError, Json, ndjson, ndjson_results, receiver_stream};

/// The maximum number of queued progress lines. Further status lines are dropped, but the final result never is.
const PROGRESS_QUEUE_LEN: usize = 64;
/// How long a request waits for a permit before the client is notified that it is queued.
const WAIT_NOTICE_DELAY: Duration = Duration::from_millis(300);
/// How long the removal of one image waits until no image transfer is in progress. The timeout is short because a user is
/// waiting. The next prune removes whatever is left.
const DELETE_LOCK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a prune waits for a moment with no image transfer in progress. It is shorter than the manager's timeout for the
/// request.
const PRUNE_LOCK_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a removal retries the lock on the content store.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The query that names the image in an uploaded archive.
#[derive(Deserialize)]
pub struct ImportQuery {
    name: String,
    /// Whether the archive must contain all its blobs, because stored ones may belong to another project.
    #[serde(default)]
    complete: bool,
}

/// Handles `POST /v1/images:import?name=`: imports an image from an archive.
pub async fn import(State(ctx): AppState, ApiQuery(asked): ApiQuery<ImportQuery>, body: Body) -> Result<Response, ApiError> {
    let name = normalise(&asked.name)?;
    let mut archive = file_copy::body_reader(&ctx.scope, body);
    create_image(ctx, name, move |images, progress| match asked.complete {
        true => images.import_complete(&mut archive, &asked.name, progress),
        false => images.import(&mut archive, &asked.name, progress),
    })
}

/// Handles `POST /v1/images:load?name=`: loads every image in an archive. An unnamed image gets `name`.
pub async fn load(State(ctx): AppState, ApiQuery(asked): ApiQuery<ImportQuery>, body: Body) -> Result<Response, ApiError> {
    let mut archive = file_copy::body_reader(&ctx.scope, body);
    let own = Arc::clone(&ctx);
    stream_task(&ctx, move |progress| {
        let loaded = match asked.complete {
            true => own.drivers.images.load_complete(&mut archive, &asked.name, progress),
            false => own.drivers.images.load(&mut archive, &asked.name, progress),
        };
        let loaded = loaded.map_err(|error| Error::failed(error.message))?;
        let named = loaded.into_iter().flat_map(|one| one.names.into_iter().map(move |name| (name, one.image.clone())));
        Ok(ImageProgress::Loaded { images: named.map(|(name, image)| register_image(&own, name, image)).collect() })
    })
}

/// Converts the failure of a request to a registry, and keeps its reason and its part.
fn registry_error(error: DriverError) -> Error {
    Error { reason: error.reason, part: error.part, ..Error::failed(error.message) }
}

/// Handles `POST /v1/images:pull`: pulls an image from a registry.
pub async fn pull(State(ctx): AppState, server::Body(asked): server::Body<PullRequest>) -> Result<Response, ApiError> {
    let name = normalise(&asked.image)?;
    let own = Arc::clone(&ctx);
    stream_task(&ctx, move |progress| {
        let image = own.drivers.images.pull(&asked, progress).map_err(|error| match error.retryable {
            true => Error::failed(error.message).with_reason(Reason::Temporary),
            false => registry_error(error),
        })?;
        Ok(ImageProgress::Done { image: Box::new(register_image(&own, name, image)) })
    })
}

/// Handles `POST /v1/images:tags`: lists a repository's tags.
pub async fn tags(State(ctx): AppState, server::Body(asked): server::Body<PullRequest>) -> Result<Json<Vec<String>>, ApiError> {
    let content = Arc::clone(&ctx.drivers.content);
    let tags = Scope::blocking(move || content.tags(&asked)).await.map_err(Error::failed)?;
    tags.map(Json).map_err(|error| ApiError(registry_error(error)))
}

/// Handles `POST /v1/images:check`: returns a tag's digest in the registry if it differs from the known one.
pub async fn check(State(ctx): AppState, server::Body(asked): server::Body<TagCheck>) -> Result<Json<Option<String>>, ApiError> {
    let content = Arc::clone(&ctx.drivers.content);
    let digest = Scope::blocking(move || content.changed(&asked.pull, &asked.known)).await.map_err(Error::failed)?;
    digest.map(Json).map_err(|error| ApiError(registry_error(error)))
}

/// Handles `POST /v1/images:bootstrap`: creates an image of a Linux distribution.
pub async fn bootstrap(State(ctx): AppState, server::Body(asked): server::Body<BootstrapRequest>) -> Result<Response, ApiError> {
    let name = asked.name.clone().unwrap_or_else(|| format!("{}/{}", asked.distribution, asked.release));
    let name = normalise(&name)?;
    create_image(ctx, name, move |images, progress| images.bootstrap(&asked, progress))
}

/// Handles `POST /v1/images:push`: pushes an image, identified by its digest, to a registry.
pub async fn push(State(ctx): AppState, server::Body(asked): server::Body<PushRequest>) -> Result<Response, ApiError> {
    let content = Arc::clone(&ctx.drivers.content);
    let pushed = move |progress: Progress<'_>| {
        let digest = content.push(&asked, progress).map_err(registry_error)?;
        Ok(ImageProgress::Pushed { digest })
    };
    stream_task(&ctx, pushed)
}

/// Handles `POST /v1/images:login`: verifies registry credentials from the server that pulls the images.
pub async fn login(State(ctx): AppState, server::Body(asked): server::Body<LoginRequest>) -> Result<Json<()>, ApiError> {
    let content = Arc::clone(&ctx.drivers.content);
    let told = Scope::blocking(move || content.login(&asked)).await.map_err(Error::failed)?;
    told.map(Json).map_err(|error| ApiError(registry_error(error)))
}

/// Handles `POST /v1/images/{digest}/fetch`: fetches a redundant copy of an image from a server that has it.
pub async fn fetch(State(ctx): AppState, Path(digest): Path<String>) -> Result<Response, ApiError> {
    let assignment = ctx.lock().assignment.clone();
    let assignment = assignment.ok_or_else(|| Error::conflict("this server has not received the list of other servers yet"))?;
    let source = ctx.copies.source((ctx.sources)(&assignment));
    // A pod that needs the image waits for this copy, which then must not yield.
    let (is_spare, in_background) = (require_unused(&ctx, &digest).is_ok(), ctx.drivers.in_background);
    let fetched = image_task(&ctx, digest.clone(), move |images, progress| {
        let mut copied = Err(DriverError::retryable("the copy did not start"));
        let mut copy = || copied = images.ensure(&digest, &source, progress);
        if is_spare {
            in_background(&mut copy)
        } else {
            copy()
        }
        copied
    });
    // Background copies have their own semaphore, so that they never use a permit that a user's request needs.
    stream_cancellable_task(&ctx, &ctx.copy_tasks, |progress, _| fetched(progress))
}

/// The query that sets the name and archive format of an exported image.
#[derive(Deserialize)]
pub struct ExportQuery {
    name: String,
    #[serde(default)]
    format: ArchiveFormat,
}

/// Handles `GET /v1/images/{digest}/export?name=&format=`: returns an image as an archive.
pub async fn export(
    State(ctx): AppState,
    Path(digest): Path<String>,
    Caller(caller): Caller,
    ApiQuery(asked): ApiQuery<ExportQuery>,
) -> Result<Response, ApiError> {
    let turn = ctx.stream_limits.acquire(StreamKind::Archives, &caller).await?;
    let content = Arc::clone(&ctx.drivers.content);
    if content.size(&digest).is_none() {
        return Err(ApiError(Error::not_found(format!("{digest} is not in the image store of server {}", ctx.server))));
    }
    Ok(file_copy::archive_response(&ctx.scope, move |to| {
        let _turn = turn;
        content.export(&digest, &asked.name, asked.format, to).map_err(std::io::Error::other)
    }))
}

/// Handles `GET /v1/images/{digest}/history`.
pub async fn history(State(ctx): AppState, Path(digest): Path<String>) -> Result<Json<Vec<HistoryEntry>>, ApiError> {
    let content = Arc::clone(&ctx.drivers.content);
    let told = Scope::blocking(move || content.history(&digest)).await.map_err(Error::failed)?;
    Ok(Json(told.map_err(|error| Error::failed(error.message))?))
}

/// Runs `make` on a blocking thread and streams its progress. The last line is the new image's record or the error.
pub fn create_image<F>(ctx: Arc<AgentContext>, name: String, make: F) -> Result<Response, ApiError>
where
    F: FnOnce(&dyn Images, Progress<'_>) -> driver::Result<LocalImage> + Send + 'static,
{
    stream_task(&ctx, image_task(&ctx, name, make))
}

fn image_task<F>(
    ctx: &Arc<AgentContext>,
    name: String,
    make: F,
) -> impl FnOnce(Progress<'_>) -> Result<ImageProgress> + Send + use<F>
where
    F: FnOnce(&dyn Images, Progress<'_>) -> driver::Result<LocalImage> + Send + 'static,
{
    let ctx = Arc::clone(ctx);
    move |progress| {
        let image = make(ctx.drivers.images.as_ref(), progress);
        let image = image.map_err(|error| Error { reason: error.reason, ..Error::failed(error.message) })?;
        Ok(ImageProgress::Done { image: Box::new(register_image(&ctx, name, image)) })
    }
}

/// Runs an image task on a blocking thread and streams its progress. The last line is the task's result.
fn stream_task<F>(ctx: &Arc<AgentContext>, work: F) -> Result<Response, ApiError>
where
    F: FnOnce(Progress<'_>) -> Result<ImageProgress> + Send + 'static,
{
    stream_cancellable_task(ctx, &ctx.image_tasks, |progress, _| work(progress))
}

/// Runs an image task once `permits` has a free permit, and streams its progress. The client is notified if it has to wait, and
/// the task can check whether the client has disconnected.
///
/// Build steps and their output are never dropped, so a slow client slows the task down.
pub fn stream_cancellable_task<F>(ctx: &Arc<AgentContext>, permits: &Arc<Semaphore>, work: F) -> Result<Response, ApiError>
where
    F: FnOnce(Progress<'_>, IsCancelled<'_>) -> Result<ImageProgress> + Send + 'static,
{
    Ok(ndjson(receiver_stream(start_task(ctx, permits, work))))
}

/// The query that names the operation that a task belongs to.
#[derive(Deserialize)]
pub struct TaskQuery {
    operation: Option<String>,
}

/// Like [`stream_cancellable_task`], but the task of an operation outlasts its connection, and is started only once.
fn stream_resumable_task<F>(
    ctx: &Arc<AgentContext>,
    permits: &Arc<Semaphore>,
    query: TaskQuery,
    work: F,
) -> Result<Response, ApiError>
where
    F: FnOnce(Progress<'_>, IsCancelled<'_>) -> Result<ImageProgress> + Send + 'static,
{
    let Some(id) = query.operation else { return stream_cancellable_task(ctx, permits, work) };
    ctx.resumable_tasks.start(&ctx.scope, &id, || start_task(ctx, permits, work));
    attach(ctx, &id)
}

fn attach(ctx: &AgentContext, id: &str) -> Result<Response, ApiError> {
    let missing = || Error::not_found(format!("server {} has no task of operation {id}", ctx.server));
    Ok(ndjson(receiver_stream(ctx.resumable_tasks.attach(id).ok_or_else(missing)?)))
}

/// Handles `GET /v1/images:task?operation=`: streams the further progress and the result of a task.
pub async fn attach_task(State(ctx): AppState, ApiQuery(query): ApiQuery<TaskQuery>) -> Result<Response, ApiError> {
    attach(&ctx, &query.operation.unwrap_or_default())
}

/// Handles `DELETE /v1/images:task?operation=`: cancels a task, if it exists.
pub async fn cancel_task(State(ctx): AppState, ApiQuery(query): ApiQuery<TaskQuery>) -> Json<()> {
    ctx.resumable_tasks.cancel(&query.operation.unwrap_or_default());
    Json(())
}

fn start_task<F>(ctx: &AgentContext, permits: &Arc<Semaphore>, work: F) -> mpsc::Receiver<ImageProgress>
where
    F: FnOnce(Progress<'_>, IsCancelled<'_>) -> Result<ImageProgress> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(PROGRESS_QUEUE_LEN);
    let (places, content) = (Arc::clone(permits), Arc::clone(&ctx.content));
    ctx.scope.job(async move {
        let (last, listener) = (sender.clone(), sender.clone());
        let Some(turn) = acquire_permit(places, content, &sender).await else { return };
        let runtime = tokio::runtime::Handle::current();
        let progress = move |line: ImageProgress| {
            let _ = match line {
                ImageProgress::Step { .. } | ImageProgress::Output { .. } => block_on(&runtime, sender.send(line)).is_ok(),
                line => sender.try_send(line).is_ok(),
            };
        };
        let gone = move || listener.is_closed();
        let done = Scope::blocking(move || with_permit(turn, || work(&progress, &gone))).await;
        let line = done.unwrap_or_else(|crashed| Err(Error::failed(crashed)));
        let _ = last.send(line.unwrap_or_else(|error| ImageProgress::Failed { error })).await;
    });
    receiver
}

/// A permit for an image task, with a read lock that prevents the removal of content.
type TaskPermit = (OwnedSemaphorePermit, OwnedRwLockReadGuard<()>);

/// Waits for a permit, first come, first served. Returns `None` if the client disconnects meanwhile.
async fn acquire_permit(
    permits: Arc<Semaphore>,
    content: Arc<RwLock<()>>,
    client: &mpsc::Sender<ImageProgress>,
) -> Option<TaskPermit> {
    let free = async {
        let place = permits.acquire_owned().await.ok()?;
        Some((place, content.read_owned().await))
    };
    tokio::pin!(free);
    tokio::select! {
        biased;
        turn = &mut free => return turn,
        () = tokio::time::sleep(WAIT_NOTICE_DELAY) => {}
    }
    let message = "waiting for other work on images of this server".to_owned();
    let _ = client.try_send(ImageProgress::Waiting { message });
    tokio::select! {
        turn = &mut free => turn,
        () = client.closed() => None,
    }
}

fn with_permit<T>(_turn: TaskPermit, work: impl FnOnce() -> T) -> T {
    work()
}

/// Registers an image that is now on this server: adds it to the agent's report and wakes the pods that wait for it. Returns the
/// image's metadata.
pub fn register_image(ctx: &Arc<AgentContext>, name: String, image: LocalImage) -> ImageRecord {
    let record = ImageRecord {
        name,
        digest: image.digest.clone(),
        size: image.size,
        config: image.config.clone(),
        created: Timestamp(base::env::now_millis()),
        index: image.index.clone(),
        unusable: None,
        pulled: None,
        shared: false,
        trusted: false,
    };
    ctx.lock().images.insert(image.digest.clone(), Arc::new(image));
    ctx.dirty.wake();
    ctx.wake_all_workers();
    record
}

/// Handles `DELETE /v1/images/{digest}`. It fails while an instance on this server needs the image.
pub async fn delete(State(ctx): AppState, Path(digest): Path<String>) -> Result<Json<()>, ApiError> {
    let alone = lock_content(&ctx, DELETE_LOCK_TIMEOUT).await?;
    require_unused(&ctx, &digest)?;
    let drivers = ctx.drivers.clone();
    let gone = digest.clone();
    let kept = Scope::blocking(move || {
        let here = drivers.images.list()?.into_iter().map(|image| image.digest);
        Ok::<_, driver::DriverError>(here.chain(drivers.content.held_digests()).filter(|kept| *kept != gone).collect::<Vec<_>>())
    });
    let kept = kept.await.map_err(Error::failed)?.map_err(|error| Error::failed(error.message))?;
    let swept = unlist_images(&ctx, kept, alone).await?;
    let freed = delete_files(move || swept.discard()).await?;
    tracing::info!(digest, freed, "image removed");
    Ok(Json(()))
}

/// Handles `POST /v1/images:prune`: removes all images except those in the request and those that local instances need. The
/// response headers are sent once the images have left the store's listing. The body, one line with the number of bytes freed,
/// follows when their files are deleted.
pub async fn prune(State(ctx): AppState, server::Body(mut keep): server::Body<Vec<String>>) -> Result<Response, ApiError> {
    let alone = lock_content(&ctx, PRUNE_LOCK_TIMEOUT).await?;
    if let Some(assignment) = ctx.lock().assignment.as_ref() {
        keep.extend(assignment.templates.values().flat_map(|template| crate::pod::run_spec::digests(template)));
    }
    let swept = unlist_images(&ctx, keep, alone).await?;
    let builder = Arc::clone(&ctx.drivers.builder);
    let (sender, receiver) = mpsc::channel(1);
    ctx.scope.job(async move {
        let freed = delete_files(move || Ok(swept.discard()? + builder.prune()?)).await;
        let _ = sender.send(freed).await;
    });
    Ok(ndjson_results(receiver_stream(receiver)))
}

async fn delete_files(work: impl FnOnce() -> driver::Result<u64> + Send + 'static) -> Result<u64> {
    Scope::blocking(work).await.map_err(Error::failed)?.map_err(|error| Error::failed(error.message))
}

/// Takes the exclusive lock that removing image content requires, and cancels background image copies to get it. It polls the
/// lock instead of joining its queue, so that new image tasks do not wait behind the removal.
async fn lock_content(ctx: &AgentContext, timeout: Duration) -> Result<OwnedRwLockWriteGuard<()>> {
    let gap = async {
        loop {
            if let Ok(alone) = Arc::clone(&ctx.content).try_write_owned() {
                return alone;
            }
            ctx.copies.cancel_all();
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    };
    let busy = |_| Error::conflict("images are being transferred to this server: try again when that has finished");
    tokio::time::timeout(timeout, gap).await.map_err(busy)
}

/// Removes all images except `kept` from the store's listing, then releases the lock. The caller deletes their files through the
/// returned value.
async fn unlist_images(ctx: &Arc<AgentContext>, kept: Vec<String>, lock: OwnedRwLockWriteGuard<()>) -> Result<PrunedContent> {
    let shared = Arc::clone(ctx);
    let swept = Scope::blocking(move || {
        let _alone = lock;
        let swept = shared.drivers.images.prune(&kept)?;
        let left = shared.drivers.images.list()?;
        shared.lock().images.retain(|digest, _| left.iter().any(|image| image.digest == *digest));
        Ok::<_, driver::DriverError>(swept)
    });
    let swept = swept.await.map_err(Error::failed)?.map_err(|error| Error::failed(error.message))?;
    ctx.dirty.wake();
    Ok(swept)
}

fn require_unused(ctx: &AgentContext, digest: &str) -> Result<()> {
    let state = ctx.lock();
    let Some(assignment) = state.assignment.as_ref() else { return Ok(()) };
    let needs = |template: &model::spec::PodTemplate| template.images().any(|used| used.digest.as_deref() == Some(digest));
    let user =
        assignment.pods.values().find(|pod| assignment.templates.get(&pod.template).is_some_and(|template| needs(template)));
    user.map_or(Ok(()), |pod| Err(Error::conflict(format!("{digest} is needed by {} on this server", pod.display))))
}
