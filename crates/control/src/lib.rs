//! The manager: it assembles the cluster handle, the service layer and the reconcilers, and serves the HTTP API and the registry.
//!
//! *Invariant:* this crate holds no rules. Its handlers decode a request, call the service layer and encode the result.

#[cfg(test)]
mod format_compat_tests;
mod http;
mod metered_store;

pub use cluster::{bootstrap, recover};
pub use service::fleets::provider;

use base::supervise::Scope;
use cluster::Cluster;
use service::{Assembly, Services, metrics::Meters};
use std::{net::SocketAddr, path::PathBuf, sync::Arc};
use store::Store;
use wire::{
    encryption::Keys,
    identity::{Authority, Identity},
};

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
    /// Creates and deletes the machines of fleets.
    pub providers: Arc<dyn provider::Providers>,
}

/// An error that ends the control plane.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The store could not be opened.
    #[error(transparent)]
    Open(#[from] cluster::OpenError),
    /// The service layer or the API server could not be started.
    #[error("the control plane cannot serve")]
    Serve(#[from] api::Error),
}

/// Runs the control plane until the scope ends.
pub async fn run(options: Options, store: Arc<dyn Store>, scope: Scope) -> Result<(), ControlError> {
    let Options { server, identity, authority, listen, socket, secrets, events, store_file, providers } = options;
    let meters = Arc::new(Meters::new(store_file));
    let store = metered_store::instrument(store, &meters);
    let cluster = Cluster::open(cluster::Config { server, keys: secrets, events }, store, &scope).await?;
    scope.component("event log", Arc::clone(cluster.events()).run_writer());
    let (listener, heartbeats) = (wire::server::bind(listen).await?, wire::heartbeat::Listener::bind(listen).await?);
    let certificate = http::certificate(&cluster, &authority, identity.clone())?;
    let (authority, port) = (Arc::new(authority), listen.port());
    let services = Services::new(Assembly { cluster, identity, authority, port, meters, providers, scope: scope.clone() });
    services.start().await?;
    services.monitor().start(heartbeats);
    reconcile::start(&services);
    http::registry::serve(&services.registry(), &scope, certificate.clone()).await;
    http::serve(&http::ApiState::new(&services), listener, certificate, socket);
    scope.stopping().await;
    Ok(())
}
