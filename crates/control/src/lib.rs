//! The control plane: HTTP API, admission, reconcilers (one file each) and agent sessions.
//!
//! *Invariant:* this crate makes no planning decisions. It keeps a [`api::ClusterState`] in sync with the store, passes it to `plan`,
//! and commits the result in a transaction guarded by the leader key. Reports and liveness are soft state: they are lost with the
//! process, and agents send them again.

mod access;
pub mod admit;
mod agent_session;
mod agents;
mod announce_address;
mod backup;
pub mod bootstrap;
mod cache_sync;
mod clock;
mod database;
pub mod discovery;
mod events;
#[cfg(test)]
mod format_compat_tests;
mod host_ports;
mod http;
mod image_commit;
mod keyring;
mod leader;
mod liveness;
mod managed_services;
mod metrics;
mod propagation;
mod proxy;
mod reconcile;
mod resource_records;
mod state_cache;
mod store_codec;
mod sync_relay;
mod tokens;
mod view;
mod volumes;
mod webhooks;

use base::supervise::{Scope, Signal};
use std::{net::SocketAddr, path::PathBuf, sync::Arc};
use store::Store;
use tokio::sync::RwLock;
use wire::{
    encryption::Keys,
    identity::{Authority, Identity},
};

pub use backup::recover;
pub use state_cache::DecodeError;
pub use tokens::{Grant, grant};

/// The configuration of the control plane.
pub struct Options {
    /// The server that the control plane runs on.
    pub server: api::Name,
    /// The server's TLS identity, used both as the API's certificate and as the client certificate for calls to agents.
    pub identity: Identity,
    /// Signs the certificates of servers that join.
    pub authority: Authority,
    /// The listen address for mTLS requests and heartbeats.
    pub listen: SocketAddr,
    /// The path of the Unix socket for local requests from root.
    pub socket: PathBuf,
    /// The keys that encrypt and decrypt secrets.
    pub secrets: Keys,
    /// The path of the event log.
    pub events: PathBuf,
    /// The path of the store's file, whose size is exported as a metric.
    pub store_file: PathBuf,
}

/// The state shared by all parts of the control plane. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Control {
    pub store: Arc<dyn Store>,
    pub cache: Arc<state_cache::StateCache>,
    pub events: Arc<events::Events>,
    pub agents: Arc<agents::Agents>,
    pub heartbeats: Arc<liveness::Heartbeats>,
    pub token_usage: Arc<tokens::usage::TokenUsage>,
    /// Serialises changes to the cluster. Held from the validation of a change until the state cache shows the committed result.
    pub admission_lock: Arc<tokio::sync::Mutex<()>>,
    pub sent_revisions: Arc<propagation::SentRevisions>,
    pub installs: Arc<http::apps::install::Installs>,
    pub transfers: Arc<http::transfers::RunningTransfers>,
    pub volumes: Arc<volumes::VolumeTracker>,
    pub authority: Arc<Authority>,
    pub secrets: Keys,
    pub server: api::Name,
    pub leader: leader::Leader,
    pub port: u16,
    /// Wakes the planner.
    pub wake_planner: Signal,
    pub meters: Arc<metrics::Meters>,
    pub backups: Arc<backup::Operations>,
    pub webhooks: Arc<webhooks::DeliveryTracker>,
    pub discovery: discovery::Discovery,
    /// Protects new image content from pruning. Held for reading while content exists that no record refers to yet, and for
    /// writing while unreferenced content is removed.
    pub prune_lock: Arc<RwLock<()>>,
    pub scope: Scope,
}

/// An error that ends the control plane.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The store failed.
    #[error("the cluster's store failed")]
    Store(#[from] store::StoreError),
    /// A stored value cannot be decoded.
    #[error("the cluster's store cannot be read")]
    Decode(#[from] DecodeError),
    /// The store was written by a newer version of Roost, in a format that this version cannot read.
    #[error("the cluster's store has format {0}, and this version knows up to {known}: use the version that wrote it", known = api::FORMAT_VERSION)]
    Newer(u32),
    /// The API server could not be started.
    #[error("the control plane cannot serve")]
    Serve(#[source] api::Error),
}

/// Runs the control plane until the scope ends.
pub async fn run(options: Options, store: Arc<dyn Store>, scope: Scope) -> Result<(), ControlError> {
    check_store_format(&*store).await?;
    let leader = leader::claim(&*store, &options.server).await?;
    let cache = Arc::new(state_cache::StateCache::default());
    let agents = agents::Agents::new(options.identity.clone());
    let events = Arc::new(events::Events::open(&options.events));
    scope.component("event log", Arc::clone(&events).run_writer());
    let meters = Arc::new(metrics::Meters::new(options.store_file));
    let control = Control {
        store: meters.instrument(store),
        cache,
        events,
        agents: Arc::new(agents),
        heartbeats: Arc::default(),
        token_usage: Arc::default(),
        admission_lock: Arc::default(),
        sent_revisions: Arc::default(),
        installs: Arc::default(),
        transfers: Arc::default(),
        volumes: Arc::default(),
        authority: Arc::new(options.authority),
        secrets: options.secrets,
        server: options.server,
        leader,
        port: options.listen.port(),
        wake_planner: Signal::new(),
        meters,
        backups: Arc::default(),
        webhooks: Arc::default(),
        discovery: discovery::Discovery::default(),
        prune_lock: Arc::default(),
        scope: scope.clone(),
    };
    let listener = wire::server::bind(options.listen).await.map_err(ControlError::Serve)?;
    let heartbeats = wire::heartbeat::Listener::bind(options.listen).await.map_err(ControlError::Serve)?;
    cache_sync::start(&control).await?;
    keyring::ensure_initialised(&control).await.map_err(ControlError::Serve)?;
    discovery::start(&control).await?;
    liveness::start(&control, heartbeats);
    announce_address::start(&control);
    reconcile::start(&control);
    backup::schedule::start(&control);
    webhooks::start(&control);
    let certificate = http::certificate(&control, options.identity).map_err(ControlError::Serve)?;
    http::registry::serve(&control, certificate.clone()).await;
    http::serve(&control, listener, certificate, options.socket);
    control.scope.stopping().await;
    Ok(())
}

/// Rejects a store whose format is newer than this version supports, before anything is written to it.
async fn check_store_format(store: &dyn Store) -> Result<(), ControlError> {
    let Some(entry) = store.get(api::cluster::store_key::FORMAT).await? else { return Ok(()) };
    let format: u32 = state_cache::decode(api::cluster::store_key::FORMAT, &entry.value)?;
    if format > api::FORMAT_VERSION { Err(ControlError::Newer(format)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::cluster::store_key;
    use store::{Commit, Write};

    async fn store_with(key: &str, value: &'static str) -> impl Store {
        let store = store::memory::Memory::default();
        let writes = vec![Write::Put { key: key.to_owned(), value: value.as_bytes().into() }];
        store.commit(Commit { guards: Vec::new(), writes }).await.unwrap();
        store
    }

    #[tokio::test]
    async fn a_newer_or_corrupt_store_is_rejected() {
        assert!(check_store_format(&store_with("x", "1").await).await.is_ok());
        assert!(check_store_format(&store_with(store_key::FORMAT, "1").await).await.is_ok());
        let newer = check_store_format(&store_with(store_key::FORMAT, "99").await).await.unwrap_err().to_string();
        assert!(newer.starts_with("the cluster's store has format 99, and this version knows up to 1"), "{newer}");
        let server = api::Name::parse("server", "s1").unwrap();
        let damaged = store_with(store_key::LEADER, "{\"server\":").await;
        assert!(matches!(leader::claim(&damaged, &server).await, Err(ControlError::Decode(_))));
        assert!(leader::claim(&store_with("x", "1").await, &server).await.is_ok());
    }
}
