//! The agent: makes one server what the control plane says it is, and says what it is.
//!
//! `inner` is what all parts share: one state first of all. `ledger` keeps the last assignment on disk; `steps` decides the next step of
//! each pod, purely, and its `worker` takes it; `engine` starts all who make the state true; `session` speaks with the manager; `serve`
//! answers people's commands on instances.
//!
//! *Invariant:* a pod that runs is never restarted because the agent, the manager or the network between them was away.
//! The agent imports drivers as traits only, and nothing of the control plane.

mod backup;
mod disk;
mod engine;
mod files;
mod health;
mod http_api;
mod images;
mod logs;
mod manager;
mod network;
mod pod;
mod resource_usage;
#[cfg(test)]
mod testing;
mod volumes;

pub use disk::release_reserve_if_full;
pub use engine::runtime_events::{ChangedReceiver, change_channel};
pub use files::archive::worker as cp_worker;
pub use files::projected_writer::mount_projected_tmpfs;
pub use manager::certificate_renewal::OnRenewed;
pub use network::address_change::{OnManagerMoved, is_local_address};

use api::{assignment::Assignment, cluster::server::ServerFacts, primitives::name::Name};
use base::supervise::Scope;
use driver::{Builder, Content, Images, LinkKeys, Network, Ports, Reach, Runtime, runtime::Inspect};
use engine::{Engine, context::EngineConfig};
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::watch;
use wire::{client::Client, identity::Identity};

/// How an agent is to run.
#[derive(Clone)]
pub struct Options {
    /// Its own server.
    pub server: Name,
    /// The control plane.
    pub manager: SocketAddr,
    /// The address that was chosen for the server. None: it is none of its own, since a router stands before it, and never changes.
    pub address: Option<IpAddr>,
    /// Called when the manager has moved.
    pub follow: OnManagerMoved,
    /// The server's certificate and key.
    pub identity: Identity,
    /// Called when there is another certificate.
    pub renewed: OnRenewed,
    /// Holds ledger and volumes.
    pub state_dir: PathBuf,
    /// Made at the start if it is not there; sockets are in it.
    pub run_dir: PathBuf,
    /// Its own API; other servers' agents are expected at the same port.
    pub listen: SocketAddr,
    /// Pods handled at once.
    pub parallel: usize,
    /// What the server has.
    pub facts: ServerFacts,
    /// On a server that is no manager: root's socket there, a tunnel to the manager.
    pub tunnel_socket: Option<PathBuf>,
    /// Where endpoints on this server reach the manager. None: there are none.
    pub discovery_socket: Option<PathBuf>,
    /// When the manager says that this server is no member of the cluster: stop and remove everything, and forget.
    pub forget_on_refusal: bool,
}

/// Everything an agent acts with.
#[derive(Clone)]
pub struct Drivers {
    /// By `info().kind`.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// Shares and pools. None: this agent takes no part in them.
    pub shared: Option<Arc<dyn driver::shared_storage::SharedStorage>>,
    /// Eyes on pods, shared by the runtimes.
    pub inspect: Arc<dyn Inspect>,
    /// The kernel's network.
    pub network: Arc<dyn Network>,
    /// The same, to find out whether packets arrive.
    pub reach: Arc<dyn Reach>,
    /// The server's WireGuard keys.
    pub keys: Arc<dyn LinkKeys>,
    /// The server's own ports.
    pub ports: Arc<dyn Ports>,
    /// The content store.
    pub images: Arc<dyn Images>,
    /// The same, as registries see it.
    pub content: Arc<dyn Content>,
    /// Storage drivers.
    pub volumes: Vec<Arc<dyn driver::volume::Volumes>>,
    /// Makes new images.
    pub builder: Arc<dyn Builder>,
    /// Given the assignment whose names are to be answered for, at the start and when they or the subnet change.
    pub names: Arc<dyn Fn(&Assignment) + Send + Sync>,
}

/// Why an agent could not run.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// It could not begin.
    #[error("agent: {0}")]
    Start(#[from] engine::StartError),
    /// It could not speak or listen.
    #[error("agent: {0}")]
    Wire(#[from] api::Error),
    /// A directory could not be made.
    #[error("agent: directory {path}: {source}")]
    Directory {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
}

/// Runs until the scope ends. Pods go on without it.
pub async fn run(options: Options, drivers: Drivers, changed: ChangedReceiver, scope: Scope) -> Result<(), AgentError> {
    let run_dir = options.run_dir.clone();
    std::fs::create_dir_all(&run_dir).map_err(|source| AgentError::Directory { path: run_dir, source })?;
    let projected_dir = options.run_dir.join(files::projected_writer::PROJECTED_DIR);
    let listener = wire::server::bind(options.listen).await?;
    let setup = EngineConfig {
        server: options.server.clone(),
        state_dir: options.state_dir.clone(),
        projected_dir,
        parallel: options.parallel,
        drivers,
        sources: images::peer_blobs::sources(&options, tokio::runtime::Handle::current()),
        scope: scope.clone(),
    };
    let engine = Engine::start(setup, changed).await?;
    let manager = Arc::new(network::address_change::ManagerLocation::new(options.manager, Arc::clone(&options.follow)));
    let router = http_api::router(&engine).layer(axum::Extension(Arc::clone(&manager)));
    let router = router.layer(axum::Extension(http_api::metrics::Expiry(options.identity.expires()?)));
    let grantors = volumes::leases::LeaseClient {
        manager: Client::tls(options.manager, &options.identity)?,
        identity: options.identity.clone(),
    };
    scope.component("leases", grantors.clone().run(Arc::clone(&engine.0)));
    let router = router.layer(axum::Extension(grantors));
    let serve = wire::server::serve_tls_on(router, listener, options.identity.clone(), scope.clone());
    scope.component("agent's API", async move { serve.await.map_err(|error| error.message) });
    start_tunnel(&options, &scope);
    let contact = start_outage_components(&options, &engine, &scope);
    if let Some(path) = options.discovery_socket.clone() {
        let client = Client::tls(options.manager, &options.identity)?;
        scope.component("endpoints' socket", manager::discovery_proxy::serve(client, path, scope.clone()));
    }
    scope.component("certificate", manager::certificate_renewal::run(options.clone()));
    let callback =
        manager::callback::Callback { api: (std::net::Ipv4Addr::LOCALHOST, options.listen.port()).into(), scope: scope.clone() };
    let session = manager::session::Session { options, engine, manager, contact, callback };
    scope.component("session", session.run());
    scope.stopping().await;
    Ok(())
}

/// Starts what works without a manager: the checks of backends, and the socket for commands on this server's containers.
fn start_outage_components(options: &Options, engine: &Engine, scope: &Scope) -> Arc<manager::outage::Contact> {
    let contact = Arc::new(manager::outage::Contact::new());
    scope.component("outage", manager::outage::run(Arc::clone(&engine.0), Arc::clone(&contact), options.identity.clone()));
    let router = http_api::local_socket::router(engine, Arc::clone(&contact), options.manager);
    let (path, own) = (options.run_dir.join(wire::client::outage::SOCKET), scope.clone());
    scope.component(
        "local socket",
        async move { wire::server::serve_unix(router, &path, own).await.map_err(|error| error.message) },
    );
    contact
}

fn start_tunnel(options: &Options, scope: &Scope) {
    let Some(path) = options.tunnel_socket.clone() else { return };
    let (manager, identity, own) = (options.manager, options.identity.clone(), scope.clone());
    scope.component("root's socket", async move {
        let (_keep, manager) = watch::channel(manager);
        wire::server::tunnel(&path, manager, identity, own).await.map_err(|error| error.message)
    });
}
