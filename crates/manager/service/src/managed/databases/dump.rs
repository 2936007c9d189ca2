//! The operation that streams a dump of one database to a client.
//!
//! *Invariant:* the client's stream ends without an error only after the operation has succeeded. A dump changes nothing in the
//! instance, and its process ends with its connection, so a failed one leaves nothing behind.

use super::{BUFFER_BYTES, Databases, choose_database, db_ref};
use admit::Actor;
use api::{
    Error, Name, Result,
    operation::{OperationKind, OperationProgress, OperationResult},
};
use bytes::Bytes;
use futures_util::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};
use tokio::io;
use tokio_util::io::{InspectWriter, ReaderStream};

/// A dump that is being made.
pub struct Dump {
    /// The id of the operation.
    pub operation: String,
    /// The dump. The last item is the operation's error if it fails.
    pub content: BoxStream<'static, Result<Bytes>>,
}

/// The only step of a dump.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Stream,
}

/// The stored data of a dump.
#[derive(Serialize, Deserialize)]
pub struct Data {
    instance: Name,
    database: String,
    /// The key of the pipe to the client.
    download: String,
    /// The size of the dump, once it is complete.
    size: Option<api::Bytes>,
}

impl Databases {
    /// Starts a dump of one database of an instance, or of its only one. Returns once the dump has its first bytes, so that an
    /// instance that cannot be dumped is reported as an error here.
    pub async fn dump(&self, actor: &Actor, instance: &Name, database: Option<&str>) -> Result<Dump> {
        let (reader, writer) = io::duplex(BUFFER_BYTES);
        let offer = self.downloads.offer(writer);
        let started = self.cluster.transact_with(actor, false, |txn| {
            let database = choose_database(&txn.state(), instance, database)?;
            let description = format!("dump {database} of {instance}");
            let data = Data { instance: instance.clone(), database, download: offer.key.clone(), size: None };
            let start = Start { target: db_ref(instance), description, steps: vec![Step::Stream], data, secret: None };
            operation::start::<Dumping>(txn, start)
        });
        let (operation, _) = started.await?;
        let (operations, id) = (self.operations.clone(), operation.clone());
        let failure = stream::once(async move { operations.outcome(&id).await.err().map(Err) }).filter_map(std::future::ready);
        let mut content = ReaderStream::with_capacity(reader, BUFFER_BYTES).map_err(unreadable).chain(failure).boxed();
        let Some(first) = content.next().await.transpose()? else {
            return Ok(Dump { operation, content: stream::empty().boxed() });
        };
        Ok(Dump { operation, content: stream::iter([Ok(first)]).chain(content).boxed() })
    }
}

fn unreadable(error: io::Error) -> Error {
    Error::failed(format!("cannot read the dump: {error}"))
}

/// The procedure of [`OperationKind::DbDump`].
pub struct Dumping(pub Databases);

impl Procedure for Dumping {
    const KIND: OperationKind = OperationKind::DbDump;
    type Step = Step;
    type Data = Data;

    async fn run(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        let Data { instance, database, download, .. } = ctx.data()?;
        let Some(client) = self.0.downloads.take(&download) else {
            let cause = if ctx.is_resumed() { "the manager restarted" } else { "the client disconnected" };
            return Err(Error::failed(format!("the backup of {database} is incomplete: {cause}")).hint("repeat the command"));
        };
        let (message, mut size) = (format!("reading {database} of {instance}"), 0);
        let counting = InspectWriter::new(client, |written: &[u8]| {
            size += written.len() as u64;
            ctx.progress(OperationProgress {
                message: message.clone(),
                done: Some(api::Bytes(size)),
                total: None,
                blocked: false,
            });
        });
        let stream = self.0.open_script(&instance, &["dump", &database]).await?;
        let ended = wire::framing::exec::run(stream, io::empty(), counting).await?;
        ended.success_or(Error::failed(format!("the backup of {database} failed")))?;
        ctx.update(|data| data.size = Some(api::Bytes(size))).await
    }

    /// Closes the pipe of a dump that was cancelled before it started, so that its client gets the error.
    async fn undo(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        drop(self.0.downloads.take(&ctx.data()?.download));
        ctx.update(|data| data.size = None).await
    }

    fn result(data: &Data) -> OperationResult {
        let summary = data.size.iter().map(|size| format!("dumped {size} of {} of {}", data.database, data.instance));
        OperationResult { summary: summary.collect(), ..OperationResult::default() }
    }
}
