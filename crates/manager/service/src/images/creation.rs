//! The procedure that builds, commits, clones and snapshots share: an agent creates an image, and the manager stores it.
//!
//! The agent keeps its task under the operation's id, so a new leader attaches to that task instead of repeating it.

use super::{Images, Progress, ProgressLines, no_progress};
use crate::infrastructure::agents::with_server_name;
use admit::Actor;
use api::{
    Error, Name, Result,
    image::{ImageProgress, ImageRecord, build::BuildRequest},
    object::ObjectRef,
    operation::{OperationKind, OperationResult},
    path,
};
use base::sync::IgnorePoison as _;
use cluster::Transaction;
use operation::{Context, Operations, Procedure, Start};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};
use tokio::{io::AsyncRead, sync::mpsc};
use wire::client::Lines;

/// How long an undo waits for an agent to cancel its task. An agent that is not reached ends the task by itself later.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// An operation that has started, with its progress.
pub struct Started {
    pub operation: String,
    pub lines: ProgressLines,
}

/// A build's request, which may contain secrets, and its context.
pub(crate) type Upload = (BuildRequest, Box<dyn AsyncRead + Send + Unpin>);

/// The connection of the client that started an operation. A new leader has none.
pub(crate) struct Client {
    pub progress: Progress,
    pub upload: Mutex<Option<Upload>>,
    /// The image or the complete error. The operation shows neither, because they can contain variables and output.
    outcome: Mutex<Option<Result<ImageRecord>>>,
}

/// The clients of this manager, by [`Data::client`].
pub(super) type Clients = Mutex<BTreeMap<String, Weak<Client>>>;

/// The stored input of one kind of operation, and what is particular to that kind.
pub(crate) trait Work: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    const KIND: OperationKind;
    const IS_CANCELLABLE: bool = true;
    type Service: AsRef<Images> + Send + Sync;

    /// Returns the operation's target and description.
    fn describe(&self) -> (ObjectRef, String);

    /// Returns the server that creates the image.
    fn server(&self) -> &Name;

    /// Runs in the transaction that has staged the operation `id`.
    fn admit(&self, _txn: &mut Transaction, _id: &str) -> Result<()> {
        Ok(())
    }

    /// Has the agent create the image, and returns it with its name. It may run again after an interruption.
    fn create(&self, service: &Self::Service, task: &Task<'_, Self>) -> impl Future<Output = Result<ImageRecord>> + Send;

    fn stage(&self, txn: &mut Transaction, image: &ImageRecord) -> Result<()> {
        super::stage_image(txn, image)
    }

    /// Waits until what was stored has taken effect.
    fn wait(&self, images: &Images, image: &ImageRecord) -> impl Future<Output = ()> + Send {
        images.wait_for_second_copies(std::slice::from_ref(image))
    }

    /// Removes what [`Self::create`] has left besides the image's content, which the next prune removes.
    fn undo(&self, _service: &Self::Service) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Data<W> {
    pub work: W,
    /// A random key. The client is registered before the operation has an id.
    client: String,
    /// The image, once it has been stored.
    stored: Option<ImageRecord>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    Create,
}

/// One attempt at an operation.
pub(crate) struct Task<'a, W> {
    pub ctx: &'a Context<Data<W>>,
    pub client: Option<Arc<Client>>,
}

impl<W> Task<'_, W> {
    pub fn progress(&self) -> Progress {
        self.client.as_ref().map_or_else(no_progress, |client| client.progress.clone())
    }
}

/// The procedure for one kind of [`Work`].
pub(crate) struct Creation<W: Work>(pub W::Service);

impl<W: Work> Creation<W> {
    async fn create_and_store(&self, data: &Data<W>, task: &Task<'_, W>) -> Result<ImageRecord> {
        if let Some(image) = &data.stored {
            return Ok(image.clone());
        }
        let _blocker = self.0.as_ref().block_pruning().await;
        let image = Box::pin(data.work.create(&self.0, task)).await?;
        let stored = task.ctx.transact(|txn, data| data.work.stage(txn, data.stored.insert(image.clone())));
        stored.await?;
        Ok(image)
    }
}

impl<W: Work> Procedure for Creation<W> {
    const KIND: OperationKind = W::KIND;
    type Step = Step;
    type Data = Data<W>;

    async fn run(&self, _: Step, ctx: &Context<Data<W>>) -> Result<()> {
        let (data, images) = (ctx.data()?, self.0.as_ref());
        let client = images.clients.lock().ignore_poison().get(&data.client).and_then(Weak::upgrade);
        let task = Task { ctx, client };
        let outcome = self.create_and_store(&data, &task).await;
        if let Some(client) = &task.client {
            *client.outcome.lock().ignore_poison() = Some(outcome.clone());
        }
        let image = outcome.map_err(|error| Error { details: Vec::new(), ..error })?;
        data.work.wait(images, &image).await;
        Ok(())
    }

    async fn undo(&self, _: Step, ctx: &Context<Data<W>>) -> Result<()> {
        let (work, images) = (ctx.data()?.work, self.0.as_ref());
        if let Ok(agent) = images.agents.of(&images.cluster.state(), work.server()) {
            let _ = agent.with_timeout(CANCEL_TIMEOUT).delete::<(), ()>(&task_path(ctx.id()), &()).await;
        }
        work.undo(&self.0).await
    }

    fn on_cancel(_: &mut Transaction, _: Step, data: &Data<W>) -> Result<()> {
        let is_open = W::IS_CANCELLABLE && data.stored.is_none();
        is_open.then_some(()).ok_or_else(|| Error::conflict(format!("it is too late to cancel this {}", W::KIND)))
    }

    fn result(data: &Data<W>) -> OperationResult {
        let Some(ImageRecord { name, digest, .. }) = &data.stored else { return OperationResult::default() };
        let value = Some(serde_json::json!({"image": api::project::local_name(name), "digest": digest}));
        OperationResult { summary: vec![data.work.describe().1], warnings: Vec::new(), value }
    }
}

/// Returns the path of an operation's task in an agent's API.
pub(super) fn task_path(operation: &str) -> String {
    format!("{}:task?operation={operation}", path::IMAGES)
}

/// Forwards an agent's progress, and returns the image that it has created.
pub(super) async fn forward(lines: Lines<ImageProgress>, server: &Name, progress: &Progress) -> Result<ImageRecord> {
    forward_and_record(lines, server, progress, &|_| ()).await
}

/// Like [`forward`], and also passes each line to `record`.
pub(super) async fn forward_and_record(
    mut lines: Lines<ImageProgress>,
    server: &Name,
    progress: &Progress,
    record: &(dyn Fn(&ImageProgress) + Sync),
) -> Result<ImageRecord> {
    while let Some(line) = lines.next().await {
        let line = line.map_err(|error| with_server_name(server, error))?;
        record(&line);
        match line {
            ImageProgress::Done { image } => return Ok(*image),
            ImageProgress::Failed { error } => return Err(error),
            line @ (ImageProgress::Step { .. } | ImageProgress::Output { .. }) => drop(progress.send(line).await),
            // A slow client misses some progress lines, but never the final result.
            line => drop(progress.try_send(line)),
        }
    }
    Err(Error::unreachable(format!("server {server} went away before the image was complete")))
}

impl Images {
    /// Starts the operation for `work`.
    pub(crate) async fn start_creation<W: Work>(&self, actor: &Actor, work: W, upload: Option<Upload>) -> Result<Started> {
        let ((progress, lines), key) = (mpsc::channel(super::PROGRESS_BUFFER), hex::encode(base::env::random_bytes::<8>()));
        let client = Arc::new(Client { progress, upload: Mutex::new(upload), outcome: Mutex::default() });
        {
            let mut all = self.clients.lock().ignore_poison();
            all.retain(|_, client| client.strong_count() > 0);
            all.insert(key.clone(), Arc::downgrade(&client));
        }
        let started = self.cluster.transact_with(actor, false, |txn| {
            let ((target, description), steps) = (work.describe(), vec![Step::Create]);
            let data = Data { work: work.clone(), client: key.clone(), stored: None };
            let id = operation::start(txn, Start::<Creation<W>> { target, description, steps, data, secret: None })?;
            work.admit(txn, &id).map(|()| id)
        });
        let operation = started.await?.0;
        self.scope.job(send_last_line(Operations::new(&self.cluster), operation.clone(), client));
        Ok(Started { operation, lines })
    }
}

async fn send_last_line(operations: Operations, id: String, client: Arc<Client>) {
    let ended = operations.outcome(&id).await;
    let outcome = client.outcome.lock().ignore_poison().take();
    let last = match (ended, outcome) {
        (_, Some(Ok(image))) => ImageProgress::Done { image: Box::new(image) },
        // The operation's details say what could not be undone.
        (Err(stored), Some(Err(error))) => ImageProgress::Failed { error: stored.details.into_iter().fold(error, Error::detail) },
        (Err(error), None) => ImageProgress::Failed { error },
        (Ok(_), _) => return,
    };
    let _ = client.progress.send(last).await;
}
