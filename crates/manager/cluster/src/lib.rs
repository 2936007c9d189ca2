//! The manager's handle on the cluster: the cached state, the transaction that changes it, the change feed and the event log.
//!
//! *Invariant:* only this crate holds the store of a running manager. Cluster objects are written by [`Cluster::transact`] and
//! [`Cluster::commit_plans`] alone, and every commit is guarded by the leader key.

pub mod audit;
pub mod bootstrap;
mod cache;
pub mod clock;
pub mod codec;
mod events;
pub mod feed;
mod history;
pub mod keyring;
pub mod leader;
mod migrate;
pub mod operation_record;
pub mod pacing;
mod plans;
pub mod recover;
pub mod replication;
mod reserved_names;
pub mod sample;
pub mod token_record;
mod transaction;
mod waits;

pub use cache::{CachedState, StateCache};
pub use codec::DecodeError;
pub use events::{Events, Subject};
pub use plans::PlansCommitted;
pub use store::{Entry, MAX_COMMIT_BYTES, MAX_VALUE, MAX_WRITES, MemberChange, Write};
pub use transaction::{PausedTransactions, Stored, Transaction};

use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, store_key},
    object::ObjectRef,
};
use base::supervise::{Scope, Signal};
use codec::store_error;
use feed::Feed;
use leader::Leader;
use replication::{Replication, Term, election::Elected, shared_keys};
use std::{
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};
use store::{Commit, Revision, Store, StoreError};
use tokio::sync::{Mutex, watch};
use wire::encryption::Keys;

/// What a manager needs, beside the store, to open its cluster.
#[derive(Clone)]
pub struct Config {
    /// The server that the manager runs on.
    pub server: Name,
    /// The keys that encrypt and decrypt secrets.
    pub keys: Keys,
    /// The path of the event log.
    pub events: PathBuf,
}

/// An error that keeps a manager from opening or following its store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The store failed.
    #[error("the cluster's store failed")]
    Store(#[from] StoreError),
    /// A stored value cannot be decoded.
    #[error("the cluster's store cannot be read")]
    Decode(#[from] DecodeError),
    /// The store was written by a newer version of Roost, in a format that this version cannot read.
    #[error("the cluster's store has format {0}, and this version knows up to {known}: use the version that wrote it", known = api::FORMAT_VERSION)]
    Newer(u32),
    /// The store could not be brought to this version's format.
    #[error("the cluster's store cannot be migrated")]
    Migrate(#[source] Error),
    /// The keys or the events of the previous leader could not be loaded.
    #[error("the manager cannot continue from the previous leader")]
    Takeover(#[source] Error),
}

/// The leader's handle on the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    store: Arc<dyn Store>,
    server: Name,
    keys: Keys,
    cache: StateCache,
    /// How often the whole store has been loaded into the cache.
    loads: AtomicU64,
    /// The number of commits of this process, without the heartbeats.
    commits: AtomicU64,
    events: Arc<Events>,
    audit: audit::Log,
    feed: Feed,
    queue: Mutex<transaction::Queue>,
    /// Held by the planner while it commits, and by a group of transactions from its first read to its commit. They take turns, so
    /// that neither wastes commits. Correctness rests on the guards.
    planner_gate: Arc<Mutex<()>>,
    scope: Scope,
    mode: Mode,
    /// The format of the store, which the leader may raise while it runs.
    format: watch::Sender<u32>,
    /// This leader's entry in the store's history.
    own_term: OnceLock<api::cluster::generations::Term>,
    /// The error of the commit after which this manager stopped leading.
    ended: OnceLock<StoreError>,
}

/// How a manager holds its store.
enum Mode {
    /// It is the only manager.
    Sole(Leader),
    Elected(Term),
    /// It answers from a copy, because no manager leads.
    ReadOnly(Leader),
}

impl Cluster {
    /// Becomes the leader, loads the store and migrates it to this version's format. `scope` is stopped if another manager takes
    /// over.
    pub async fn open(config: Config, store: Arc<dyn Store>, scope: &Scope) -> Result<Self, OpenError> {
        let format = migrate::stored_format(&*store).await?;
        let leader = leader::claim(&*store, &config.server).await?;
        Self::new(config, store, Mode::Sole(leader), scope).lead(format).await
    }

    /// Like [`Self::open`], for a manager that has won the election in a replicated store.
    pub async fn open_elected(config: Config, store: Arc<dyn Store>, elected: Elected, scope: &Scope) -> Result<Self, OpenError> {
        let cluster = Self::new(config, store, Mode::Elected(Term::new(elected)), scope);
        // Loading a large store takes longer than the followers wait.
        scope.job(cluster.clone().send_heartbeats());
        scope.job(cluster.clone().watch_usage());
        shared_keys::exchange(&cluster).await.map_err(OpenError::Takeover)?;
        let format = migrate::stored_format(&*cluster.0.store).await?;
        cluster.lead(format).await
    }

    /// Loads a copy of the store without becoming the leader.
    pub async fn open_read_only(config: Config, copy: Arc<dyn Store>, scope: &Scope) -> Result<Self, OpenError> {
        let format = migrate::stored_format(&*copy).await?;
        let cluster = Self::new(config, copy, Mode::ReadOnly(Leader::none()), scope);
        cluster.0.format.send_replace(format);
        cluster.load().await.map(|()| cluster)
    }

    fn new(config: Config, store: Arc<dyn Store>, mode: Mode, scope: &Scope) -> Self {
        Self(Arc::new(Shared {
            store,
            server: config.server,
            keys: config.keys,
            cache: StateCache::default(),
            loads: AtomicU64::new(0),
            commits: AtomicU64::new(0),
            events: Arc::new(Events::open(&config.events)),
            audit: audit::Log::new(config.events.parent().map(PathBuf::from).unwrap_or_default()),
            feed: Feed::default(),
            queue: Mutex::default(),
            planner_gate: Arc::default(),
            scope: scope.clone(),
            mode,
            format: watch::Sender::new(0),
            own_term: OnceLock::new(),
            ended: OnceLock::new(),
        }))
    }

    async fn load(&self) -> Result<(), OpenError> {
        cache::sync::start(self).await?;
        events::replication::restore(self).await.map_err(OpenError::Takeover)
    }

    async fn lead(self, format: u32) -> Result<Self, OpenError> {
        self.load().await?;
        self.begin_term();
        migrate::run(&self, format).await.map_err(OpenError::Migrate)?;
        let presumed = plan::presumed_ready(&self.state(), |server| self.was_silent(server));
        self.cache().update(|cached| cached.state.presumed_ready = presumed);
        events::replication::start(&self, &self.0.scope);
        self.0.scope.component("audit log", audit::run(self.clone()));
        Ok(self)
    }

    /// Returns the current cluster state, which later changes do not affect.
    pub fn state(&self) -> ClusterState {
        self.cached().state
    }

    /// Returns the current cluster state with the records that only the manager needs.
    pub fn cached(&self) -> CachedState {
        self.0.cache.current()
    }

    /// Returns a receiver that is notified whenever the cached state changes.
    pub fn subscribe(&self) -> watch::Receiver<CachedState> {
        self.0.cache.subscribe()
    }

    /// Returns the cache, to update soft state.
    pub fn cache(&self) -> &StateCache {
        &self.0.cache
    }

    /// Returns how often the cache was loaded again, because its watch had missed changes.
    pub fn reloads(&self) -> u64 {
        self.0.loads.load(Ordering::Relaxed).saturating_sub(1)
    }

    /// Returns how many commits this process has written, without the heartbeats.
    pub fn commits(&self) -> u64 {
        self.0.commits.load(Ordering::Relaxed)
    }

    /// Returns the signal that wakes the planner and the other reconcilers. Every commit fires it.
    pub fn changed(&self) -> &Signal {
        &self.0.cache.changed
    }

    /// Returns the name of the server that this manager runs on.
    pub fn server(&self) -> &Name {
        &self.0.server
    }

    /// Returns the keys that encrypt and decrypt secrets.
    pub fn keys(&self) -> &Keys {
        &self.0.keys
    }

    pub fn leader(&self) -> &Leader {
        match &self.0.mode {
            Mode::Sole(leader) | Mode::ReadOnly(leader) => leader,
            Mode::Elected(term) => &term.elected.leader,
        }
    }

    /// Returns the replicated store that this manager leads, or `None` if it is the only manager or only reads.
    pub fn replication(&self) -> Option<&Replication> {
        self.term().map(|term| &term.elected.replication)
    }

    fn term(&self) -> Option<&Term> {
        if let Mode::Elected(term) = &self.0.mode { Some(term) } else { None }
    }

    /// Whether this manager answers from a copy of the store, and can change nothing.
    pub fn is_read_only(&self) -> bool {
        matches!(self.0.mode, Mode::ReadOnly(_))
    }

    /// Ends this manager's process, which is then started again.
    pub fn restart(&self) {
        self.0.scope.stop();
    }

    pub fn events(&self) -> &Arc<Events> {
        &self.0.events
    }

    pub fn feed(&self) -> &Feed {
        &self.0.feed
    }

    /// Records an event that belongs to no transaction, such as an observation. See also [`Transaction::event`].
    pub fn record(&self, actor: &Actor, object: ObjectRef, reason: EventReason, message: impl Into<String>) {
        let uid = object.uid.or_else(|| self.state().metadata_of(&object).map(|metadata| metadata.uid));
        self.0.events.record(actor, ObjectRef { uid, ..object }, reason, message.into());
    }

    /// Reads one entry from the store itself, for keys and bytes that the cache does not hold.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>> {
        self.0.store.get(key).await.map_err(store_error)
    }

    /// Reads the entries under a prefix from the store itself.
    pub async fn read(&self, prefix: &str) -> Result<Vec<Entry>> {
        Ok(self.0.store.read(prefix).await.map_err(store_error)?.1)
    }

    /// Commits bookkeeping that is not a cluster object and changes too often for a transaction: entries of service discovery,
    /// alerts, webhook cursors and lease renewals. It fails with a conflict unless each key in `unchanged` is still as in the state
    /// given with it.
    pub async fn write_bookkeeping(&self, writes: Vec<Write>, unchanged: Option<(&CachedState, Vec<String>)>) -> Result<()> {
        let mut keys = writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key);
        if let Some(key) = keys.find(|key| !cache::sync::is_uncached(key)) {
            return Err(Error::failed(format!("key {key} can only be written by a transaction")));
        }
        let guards = unchanged.iter().flat_map(|(cached, keys)| keys.iter().map(|key| cached.guard_unchanged(key))).collect();
        match self.commit(Commit { guards, writes }).await {
            Ok(_) => Ok(()),
            Err(error) if is_deposed(&error) => Err(deposed()),
            Err(error) => Err(store_error(error)),
        }
    }

    /// Commits under the leader's guard.
    async fn commit(&self, commit: Commit) -> Result<Revision, StoreError> {
        let revision = self.commit_to(&*self.0.store, commit).await?;
        self.0.commits.fetch_add(1, Ordering::Relaxed);
        Ok(revision)
    }

    /// Stops the manager if another one has taken over, or if the outcome is unknown. The next leader's claim then decides the
    /// outcome, because the commit's guard cannot hold after it.
    async fn commit_to(&self, store: &dyn Store, mut commit: Commit) -> Result<Revision, StoreError> {
        if let Some(error) = self.0.ended.get() {
            return Err(error.clone());
        }
        // The store reports the first guard that fails, so this one comes first.
        commit.guards.insert(0, self.leader().guard());
        store.commit(commit).await.inspect_err(|error| {
            let is_unknown =
                self.term().is_some() && matches!(error, StoreError::Unavailable(_) | StoreError::Full | StoreError::Io { .. });
            if (is_unknown || is_deposed(error)) && self.0.ended.set(error.clone()).is_ok() {
                tracing::error!(%error, "this manager no longer leads");
                self.0.scope.stop();
            }
        })
    }
}

fn is_deposed(error: &StoreError) -> bool {
    matches!(error, StoreError::Refused { key, .. } if key == store_key::LEADER)
}

fn deposed() -> Error {
    Error::unreachable("this manager is no longer the leader, and has changed nothing").hint("repeat the command")
}
