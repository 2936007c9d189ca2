//! The audit log. A transaction stores a pending record in its own commit, and other records wait in a queue. One writer appends
//! both to the hash chains in batches. Memory holds only that queue and the heads of the chains.

mod chain;
mod read;
mod writer;

pub use chain::{Head, verify as verify_chain};
pub use read::{Reader, verify};
pub(crate) use writer::run;

use crate::{Cluster, clock};
use admit::{Actor, access::Caller};
use api::cluster::{
    audit::{AuditChain, AuditRecord, OpenRequest},
    store_key,
};
use base::{supervise::Signal, sync::IgnorePoison as _};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// The number of records that can wait for each chain.
const MAX_QUEUED: usize = 1_000;
/// How long a request waits for the writer before it proceeds anyway.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    static REQUEST: Option<Arc<OpenRequest>>;
}

/// Runs a request's handler. Its transactions are recorded even if their actor is a component, as when a server joins.
pub fn within<F: Future>(request: Arc<OpenRequest>, handler: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(Some(request), handler)
}

/// Runs a handler whose transactions are routine, such as those for an agent's report, and are not recorded.
pub fn outside<F: Future>(handler: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(None, handler)
}

/// Returns the request that this task serves.
pub fn current_request() -> Option<Arc<OpenRequest>> {
    REQUEST.try_with(Option::clone).ok().flatten()
}

/// Names the caller of the request that this task serves. Call it before any check that can refuse the request.
pub fn identify(actor: &Actor) {
    if let Some(request) = current_request() {
        let credential = if let Caller::Token(id) = &actor.caller { format!("token:{id}") } else { actor.to_string() };
        request.identified.get_or_init(|| AuditRecord {
            actor: credential,
            user: actor.user.clone(),
            ..request.received.clone()
        });
    }
}

/// Notes that the request that this task serves has been authorised. Any response before that counts as a refusal.
pub fn mark_admitted() {
    if let Some(request) = current_request() {
        let _ = request.admitted.set(());
    }
}

/// Names the project of the request that this task serves, which the request itself may have left open.
pub fn select_project(state: &api::ClusterState, actor: &Actor) {
    if let api::project::ProjectScope::One(id) = actor.scope
        && let Some(request) = current_request().filter(|request| admit::audit::is_about_project(&request.received.path))
    {
        let _ = request.project.set(state.project_in_metadata(id));
    }
}

/// Notes whether the request that this task serves is a dry run. Call it only where the flag takes effect, so that no caller can
/// make a real action look like a dry run.
pub fn mark_dry_run(is_dry_run: bool) {
    if let Some(request) = current_request().filter(|_| is_dry_run) {
        let _ = request.dry_run.set(());
    }
}

/// Returns the record of a request that ends without a commit, with the objects that it has tried to change.
pub fn final_record(request: &OpenRequest) -> AuditRecord {
    let dry_run = request.dry_run.get().is_some() && request.recorded.get().is_none();
    let record = request.uncommitted.lock().ignore_poison().take().unwrap_or_else(|| request.record());
    AuditRecord { dry_run, changes: if dry_run { record.changes } else { Vec::new() }, ..record }
}

#[derive(Clone, Default)]
struct Queue {
    records: Vec<AuditRecord>,
    /// The number of records that were left out since the last queued one.
    skipped: u64,
}

/// The part of the audit log that is in memory.
pub(crate) struct Log {
    /// A directory on the store's disk.
    directory: PathBuf,
    queues: Mutex<BTreeMap<AuditChain, Queue>>,
    /// The heads that this manager has written.
    heads: Mutex<BTreeMap<AuditChain, chain::Head>>,
    /// The source of the numbers of pending records and of flushes.
    counter: AtomicU64,
    has_work: Notify,
    is_awaited: Notify,
    /// The counter at the start of the writer's last pass, and whether that pass succeeded.
    flushed: watch::Sender<(u64, bool)>,
    appended: Signal,
}

impl Log {
    pub fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            queues: Mutex::default(),
            heads: Mutex::default(),
            counter: AtomicU64::new(0),
            has_work: Notify::new(),
            is_awaited: Notify::new(),
            flushed: watch::Sender::new((0, false)),
            appended: Signal::new(),
        }
    }

    /// Returns a key that follows those of all earlier pending records.
    pub fn pending_key(&self, epoch: u64) -> String {
        format!("{}{epoch:012}-{:012}", store_key::AUDIT_PENDING, self.counter.fetch_add(1, Ordering::SeqCst))
    }

    /// Returns the longest prefix of all pending keys so far that follow `appended`. etcd's index keeps deleted keys for minutes,
    /// and a read visits all those with its prefix.
    fn pending_prefix(&self, appended: &str, epoch: u64) -> String {
        self.pending_key(epoch).chars().zip(appended.chars()).take_while(|(new, old)| new == old).map(|(new, _)| new).collect()
    }

    pub fn wake_writer(&self) {
        self.has_work.notify_one();
    }

    /// Returns whether the queue had room.
    fn enqueue(&self, chain: AuditChain, record: &AuditRecord) -> bool {
        let mut queues = self.queues.lock().ignore_poison();
        let queue = queues.entry(chain).or_default();
        if queue.records.len() >= MAX_QUEUED {
            queue.skipped += 1;
            return false;
        }
        let skipped = std::mem::take(&mut queue.skipped);
        queue.records.push(AuditRecord { at: clock::now(), skipped: (skipped > 0).then_some(skipped), ..record.clone() });
        self.wake_writer();
        true
    }
}

/// Adds a record to the next batch.
pub fn record(cluster: &Cluster, chain: AuditChain, record: &AuditRecord) {
    if cluster.is_read_only() {
        log_unstored(record);
    } else {
        cluster.0.audit.enqueue(chain, record);
    }
}

/// Stores a record before it returns. If the store cannot take it now, it is written to the manager's log.
pub async fn record_now(cluster: &Cluster, chain: AuditChain, record: &AuditRecord) {
    if cluster.is_read_only() || !(cluster.0.audit.enqueue(chain, record) && flush(cluster).await) {
        log_unstored(record);
    }
}

/// Counts a record that is left out. The chain's next entry has the count.
pub fn skip(cluster: &Cluster, chain: AuditChain) {
    cluster.0.audit.queues.lock().ignore_poison().entry(chain).or_default().skipped += 1;
}

fn log_unstored(record: &AuditRecord) {
    let record = serde_json::to_string(&AuditRecord { at: clock::now(), ..record.clone() }).unwrap_or_default();
    tracing::warn!(%record, "an audit record is not in the store");
}

/// Waits until the writer has tried to append all earlier records, and returns whether it has succeeded.
async fn flush(cluster: &Cluster) -> bool {
    if cluster.is_read_only() {
        return false;
    }
    let log = &cluster.0.audit;
    let (number, mut flushed) = (log.counter.fetch_add(1, Ordering::SeqCst), log.flushed.subscribe());
    log.is_awaited.notify_one();
    let passed = async move { flushed.wait_for(|pass| pass.0 > number).await.is_ok_and(|pass| pass.1) };
    tokio::time::timeout(FLUSH_TIMEOUT, passed).await.unwrap_or(false)
}

async fn stored_head(cluster: &Cluster, chain: AuditChain) -> api::Result<chain::Head> {
    let stored = cluster.get(&chain::head_key(chain)).await?;
    match stored.and_then(|stored| serde_json::from_slice(&stored.value).ok()) {
        Some(head) => Ok(head),
        None => Ok(chain::Head::find(chain, &cluster.read(&chain::prefix(chain)).await?)),
    }
}

fn written_head(cluster: &Cluster, chain: AuditChain) -> Option<chain::Head> {
    cluster.0.audit.heads.lock().ignore_poison().get(&chain).cloned()
}
