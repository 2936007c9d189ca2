//! The agent, which makes one server match its assignment from the control plane and reports the server's actual state.
//!
//! [`engine`] holds the shared state, stores the last assignment on disk and starts the reconciliation tasks. `pod` decides each
//! pod's next step with a pure function and executes it in a per-pod worker. `manager` communicates with the manager, and
//! `http_api` serves users' commands on instances.
//!
//! *Invariant:* a running pod is never restarted because the agent, the manager or the network between them was down. The agent
//! imports drivers only as traits, and imports nothing from the control plane.

mod backup;
mod disk;
mod engine;
mod files;
mod health;
mod http_api;
mod identity;
mod images;
mod logs;
mod manager;
mod network;
mod overload;
mod pod;
mod resource_usage;
mod sections;
#[cfg(test)]
mod testing;
mod trash;
mod volumes;

pub use backup::{BackupWorker, StartBackupWorker};
pub use disk::{release_reserve_if_full, write_probes::WriteTests};
pub use engine::runtime_events::{ChangedReceiver, change_channel};
pub use files::archive::worker as cp_worker;
pub use files::projected_writer::mount_projected_tmpfs;
pub use http_api::local_socket::SHUTDOWN_PATH;
pub use manager::certificate_renewal::OnRenewed;
pub use manager::leader::OnManagerMoved;
pub use network::address_change::is_local_address;

use base::supervise::Scope;
use driver::{Builder, Content, Images, LinkKeys, Network, Ports, Reach, Runtime, runtime::Inspect};
use engine::{Engine, context::EngineConfig};
use manager::leader::{ManagerLocation, Search};
use model::{assignment::Assignment, cluster::server::ServerFacts, primitives::name::Name};
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use wire::identity::Identity;

/// Returns the server's GPUs. It is called every few seconds, and must not block for long.
pub type FindGpus = Arc<dyn Fn() -> Vec<model::primitives::gpu::Gpu> + Send + Sync>;

/// The agent's configuration.
#[derive(Clone)]
pub struct Options {
    /// The name of the server that the agent runs on.
    pub server: Name,
    /// The address of the manager that the agent tries first.
    pub manager: SocketAddr,
    /// The server's configured address, which is watched for changes. `None` if the server is behind a router, so that the
    /// address is not local and never changes.
    pub address: Option<IpAddr>,
    /// Called when the agent has found the leader at a new address on another server.
    pub follow: OnManagerMoved,
    /// The server's certificate and key at the start. A renewal does not update this field.
    pub identity: Identity,
    /// Called when the server's certificate has been renewed.
    pub renewed: OnRenewed,
    /// The directory for the volumes and for the ledger (the agent's saved assignment and pod records).
    pub state_dir: PathBuf,
    /// The directory for sockets. It is created at start-up if it does not exist.
    pub run_dir: PathBuf,
    /// The listen address of the agent's API. Agents on other servers are expected to use the same port.
    pub listen: SocketAddr,
    /// Limits how many pods are worked on concurrently. Agents that share processors can share it.
    pub pod_work: Arc<tokio::sync::Semaphore>,
    /// The server's resources and capabilities.
    pub facts: ServerFacts,
    /// Returns the server's GPUs, which may change while the agent runs. Without it, the server has none.
    pub find_gpus: Option<FindGpus>,
    /// The path of the local API socket for root, whose connections are tunnelled to the manager. Only set on servers that are
    /// not managers.
    pub tunnel_socket: Option<PathBuf>,
    /// The socket through which service discovery endpoints on this server reach the manager. `None` disables it.
    pub discovery_socket: Option<PathBuf>,
    /// Whether to stop and remove all pods and delete the saved assignment when the manager reports that this server is not a
    /// cluster member.
    pub forget_on_refusal: bool,
    /// Runs a manager and a member of the store on this server. Without it, the server cannot be promoted.
    pub member_host: Option<Arc<dyn driver::MemberHost>>,
    /// Keeps the binaries for upgrades of the cluster. Without it, they skip this server.
    pub binary_host: Option<Arc<dyn driver::BinaryHost>>,
    /// Reboots the server. Without it, a reboot round refuses this server.
    pub reboot_host: Option<Arc<dyn driver::RebootHost>>,
}

/// The drivers through which the agent acts on the server.
#[derive(Clone)]
pub struct Drivers {
    /// The container runtimes, selected by `info().kind`.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// The shared storage driver, or `None` if this agent does not take part in shares and pools.
    pub shared: Option<Arc<dyn driver::shared_storage::SharedStorage>>,
    /// Inspects running pods of all runtimes.
    pub inspect: Arc<dyn Inspect>,
    /// Configures the kernel's networking.
    pub network: Arc<dyn Network>,
    /// Tests network reachability.
    pub reach: Arc<dyn Reach>,
    /// The server's WireGuard keys.
    pub keys: Arc<dyn LinkKeys>,
    /// Reserves and lists the server's host ports.
    pub ports: Arc<dyn Ports>,
    /// The content store.
    pub images: Arc<dyn Images>,
    /// The content store's interface for registries.
    pub content: Arc<dyn Content>,
    /// The storage drivers for volumes.
    pub volumes: Vec<Arc<dyn driver::volume::Volumes>>,
    /// Builds images.
    pub builder: Arc<dyn Builder>,
    /// Starts the worker of a backup session. [`BackupWorker::spawn`] starts the real one.
    pub backup_worker: StartBackupWorker,
    /// Runs blocking work so that it yields processor and disk to workloads, and returns when it has ended.
    pub in_background: fn(&mut (dyn FnMut() + Send)),
    /// Passes the assignment to the DNS server. Called at start-up and whenever the assignment's DNS records or subnet change.
    pub names: Arc<dyn Fn(&Assignment) + Send + Sync>,
    /// The names that the DNS server needs while the name table is partial. Without a DNS server, use the default.
    pub name_demand: Arc<driver::NameDemand>,
    /// The directories that the agent tests by writing.
    pub write_tests: WriteTests,
}

/// An error that prevents the agent from running.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The engine failed to start.
    #[error("agent: {0}")]
    Start(#[from] engine::StartError),
    /// A listener or client could not be set up.
    #[error("agent: {0}")]
    Wire(#[from] model::Error),
    /// A directory could not be created.
    #[error("agent: directory {path}: {source}")]
    Directory { path: PathBuf, source: std::io::Error },
}

/// Runs the agent until the task group `scope` is stopped. Pods keep running afterwards.
pub async fn run(options: Options, drivers: Drivers, changed: ChangedReceiver, scope: Scope) -> Result<(), AgentError> {
    let run_dir = options.run_dir.clone();
    std::fs::create_dir_all(&run_dir).map_err(|source| AgentError::Directory { path: run_dir, source })?;
    let projected_dir = options.run_dir.join(files::projected_writer::PROJECTED_DIR);
    let listener = wire::server::bind(options.listen).await?;
    let manager = Arc::new(ManagerLocation::new(options.server.clone(), options.identity.clone(), options.manager)?);
    let member = http_api::member::Member::new(options.member_host.clone());
    let setup = EngineConfig {
        server: options.server.clone(),
        state_dir: options.state_dir.clone(),
        projected_dir,
        pod_work: Arc::clone(&options.pod_work),
        drivers,
        sources: images::peer_blobs::sources(&options, Arc::clone(&manager), tokio::runtime::Handle::current()),
        secrets: files::keyring::load(&options.state_dir),
        scope: scope.clone(),
    };
    let sockets = options.discovery_socket.is_some().then(|| manager::discovery_proxy::ProjectSockets::boxed(&manager));
    let reboot = options.reboot_host.clone().map(sections::reboot::Reboot::new);
    let sections =
        sections::built_in().into_iter().chain(sockets).chain(reboot.clone().map(sections::reboot::Reboot::boxed)).collect();
    let engine = Engine::start(setup, sections, changed).await?;
    if let Some(stored) = &engine.0.lock().assignment {
        manager.learn(stored);
    }
    serve_identities(&engine, Arc::clone(&manager), &scope);
    scope.component("leader search", Search::new(Arc::clone(&manager), Arc::clone(&options.follow), scope.clone()).run());
    let router = http_api::router(&engine).layer(axum::Extension(Arc::clone(&manager))).layer(axum::Extension(member));
    let renewal = manager::certificate_renewal::Renewal::new(&options, Arc::clone(&manager));
    let router = router.layer(axum::Extension(manager.identity.clone())).layer(axum::Extension(Arc::clone(&renewal)));
    let router = router.layer(axum::Extension(http_api::binaries::Binaries(options.binary_host.clone())));
    let router =
        router.layer(axum::Extension(http_api::reboot::Rebooter(options.reboot_host.clone()))).layer(axum::Extension(reboot));
    let grantors = volumes::leases::LeaseClient { manager: Arc::clone(&manager), identity: manager.identity.clone() };
    scope.component("leases", grantors.clone().run(Arc::clone(&engine.0)));
    let router = router.layer(axum::Extension(grantors));
    let serve = wire::server::serve_tls_on(router, listener, manager.identity.clone(), scope.clone());
    scope.component("agent's API", async move { serve.await.map_err(|error| error.message) });
    start_tunnel(&options, Arc::clone(&manager), &scope);
    scope.job(identity::docker::serve_root(options.run_dir.clone(), scope.clone()));
    let contact = start_outage_components(&options, &engine, Arc::clone(&manager), &scope);
    if let Some(path) = options.discovery_socket.clone() {
        scope.component("endpoints' socket", manager::discovery_proxy::serve(Arc::clone(&manager), path, scope.clone()));
    }
    scope.component("certificate", renewal.run());
    let callback =
        manager::callback::Callback { api: (std::net::Ipv4Addr::LOCALHOST, options.listen.port()).into(), scope: scope.clone() };
    let session = manager::session::Session { options, engine, manager, contact, callback };
    scope.component("session", session.run());
    scope.stopping().await;
    Ok(())
}

/// Starts to serve the identity sockets and the service accounts of pods.
fn serve_identities(engine: &Engine, manager: Arc<ManagerLocation>, scope: &Scope) {
    engine.0.identity_sockets.serve(identity::routes::for_pods(Arc::clone(&manager)));
    scope.critical_job("relay of the Kubernetes API", identity::api_relay::run(Arc::clone(&engine.0), Arc::clone(&manager)));
    let issuer = Arc::new(move || (manager.link().client, manager.identity.current().authority.clone()));
    scope.critical_job("service accounts", identity::accounts::watch_renewals(Arc::clone(&engine.0), issuer));
}

/// Starts the components that work without a manager: backend health checks, and the local socket for commands on this server's
/// containers.
fn start_outage_components(
    options: &Options,
    engine: &Engine,
    location: Arc<ManagerLocation>,
    scope: &Scope,
) -> Arc<manager::outage::Contact> {
    let contact = Arc::new(manager::outage::Contact::new());
    let watched = Arc::clone(&contact);
    engine.0.drivers.name_demand.set_outage_check(move || watched.silence() >= manager::outage::SILENCE_THRESHOLD);
    scope.component("outage", manager::outage::run(Arc::clone(&engine.0), Arc::clone(&contact), location.identity.clone()));
    let router = http_api::local_socket::router(engine, Arc::clone(&contact), location);
    let (path, own) = (options.run_dir.join(wire::client::outage::SOCKET), scope.clone());
    scope.component(
        "local socket",
        async move { wire::server::serve_unix(router, &path, own).await.map_err(|error| error.message) },
    );
    contact
}

fn start_tunnel(options: &Options, manager: Arc<ManagerLocation>, scope: &Scope) {
    let Some(path) = options.tunnel_socket.clone() else { return };
    let (identity, own) = (manager.identity.clone(), scope.clone());
    scope.component("root's socket", async move {
        wire::server::tunnel(&path, move || manager.route(), identity, own).await.map_err(|error| error.message)
    });
}
