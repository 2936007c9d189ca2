//! The manager: it assembles the cluster handle, the service layer and the reconcilers, and serves the HTTP API and the registry.
//!
//! *Invariant:* this crate holds no rules. Its handlers decode a request, call the service layer and encode the result.

mod console_ports;
#[cfg(test)]
mod format_compat_tests;
mod http;
mod ipv6_port;
mod metered_store;
mod replicated;

pub use cluster::{
    bootstrap, recover,
    replication::{Replication, membership, should_embed},
};
pub use service::infrastructure::provider;

use base::supervise::Scope;
use cluster::Cluster;
use console_ports::ConsolePorts;
use service::{Assembly, Services, monitoring::metrics::Meters};
use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use store::Store;
use wire::{
    encryption::Keys,
    identity::{AuthorityKeys, ClusterAuthority, Identity, SaveAuthorities},
    server::Certificate,
};

/// How long a new manager waits for its server's agent to give up the Unix socket.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(5);

/// The configuration of the control plane.
pub struct Options {
    /// The server that the control plane runs on.
    pub server: api::Name,
    /// The server's TLS identity. The manager issues its own certificate for that name and key.
    pub identity: Identity,
    /// Signs the certificates of servers that join.
    pub authority: AuthorityKeys,
    /// Called when a rotation has changed those keys.
    pub save_authority: SaveAuthorities,
    /// The listen address for mTLS requests and heartbeats.
    pub listen: SocketAddr,
    /// The path of the Unix socket for local requests from root.
    pub socket: PathBuf,
    /// The keys that encrypt and decrypt secrets.
    pub secrets: Keys,
    /// The path of the event log. The copies of git repositories are kept beside it.
    pub events: PathBuf,
    /// The path of the store's file, whose size is exported as a metric.
    pub store_file: PathBuf,
    /// Creates and deletes the machines of fleets.
    pub providers: Arc<dyn provider::Providers>,
    /// This server's member of the store, if the store is replicated.
    pub replication: Option<Replication>,
    /// Why the store could not be moved to etcd or back before this start.
    pub conversion_error: Option<String>,
    /// Whether to serve the web console.
    pub has_console: bool,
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
    let meters = Arc::new(Meters::new(options.store_file.clone()));
    let authority = ClusterAuthority::new(&options.identity, options.authority.clone(), Arc::clone(&options.save_authority))?;
    let manager =
        Manager { authority: Arc::new(authority), store: metered_store::instrument(store, &meters), options, meters, scope };
    if let Some(replication) = manager.options.replication.clone() {
        return replicated::run(&manager, replication).await;
    }
    let cluster = Cluster::open(manager.config(), Arc::clone(&manager.store), &manager.scope).await?;
    let (remote, own) = (wire::server::bind(manager.options.listen).await?, cluster.clone());
    let certificate = manager.certificate(move || own.cached())?;
    let router = manager.lead(cluster.clone(), certificate.clone()).await?;
    let (changes, cached) = (manager.options.has_console.then(|| cluster.subscribe()), Arc::new(move || cluster.cached()));
    ipv6_port::Ipv6Port {
        api: router.clone(),
        certificate: certificate.clone(),
        cached: cached.clone(),
        changes: changes.clone(),
    }
    .serve(&manager.options, &manager.scope);
    ConsolePorts { api: router.clone(), certificate: certificate.clone(), cached, changes }
        .serve(&manager.options, &manager.scope);
    http::serve(router, http::Sockets { local: manager.bind_socket().await?, remote }, certificate, &manager.scope);
    manager.scope.stopping().await;
    Ok(())
}

/// The parts of a manager that exist whether or not it leads.
struct Manager {
    options: Options,
    authority: Arc<ClusterAuthority>,
    store: Arc<dyn Store>,
    meters: Arc<Meters>,
    scope: Scope,
}

impl Manager {
    fn config(&self) -> cluster::Config {
        let Options { server, secrets, events, .. } = &self.options;
        cluster::Config { server: server.clone(), keys: secrets.clone(), events: events.clone() }
    }

    fn certificate(&self, cached: impl Fn() -> cluster::CachedState + Send + Sync + 'static) -> api::Result<Certificate> {
        http::certificate(self.options.server.clone(), Arc::clone(&self.authority), cached)
    }

    async fn bind_socket(&self) -> api::Result<wire::server::UnixSocket> {
        wire::server::bind_unix_when_released(&self.options.socket, SOCKET_TIMEOUT).await
    }

    fn services(&self, cluster: Cluster, scope: &Scope) -> Services {
        let Options { listen, providers, events, .. } = &self.options;
        Services::new(Assembly {
            cluster,
            authority: Arc::clone(&self.authority),
            port: listen.port(),
            meters: Arc::clone(&self.meters),
            providers: Arc::clone(providers),
            repositories: events.with_file_name("git"),
            scope: scope.clone(),
        })
    }

    /// Starts everything that only the leader runs, and returns its API.
    async fn lead(&self, cluster: Cluster, certificate: Certificate) -> api::Result<axum::Router> {
        if let Some(rotation) = cluster.state().membership.rotation.clone() {
            let authority = Arc::clone(&self.authority);
            Scope::blocking(move || authority.apply(&rotation, Vec::new())).await.map_err(api::Error::failed)??;
        }
        self.scope.component("event log", Arc::clone(cluster.events()).run_writer());
        let heartbeats = wire::heartbeat::Listener::bind(self.options.listen).await?;
        let services = self.services(cluster, &self.scope);
        services.managers.set_conversion_error(self.options.conversion_error.clone());
        services.start().await?;
        services.monitor().start(heartbeats);
        reconcile::start(&services);
        http::registry::serve(&services.registry(), &services.cluster, &self.scope, certificate).await;
        Ok(http::api(&services))
    }
}
