//! Opens and closes the identity sockets of pods.
//!
//! Containers mount a socket's directory, which is among the pod's projected files. A restarted agent binds a new socket there.
//! A `docker.sock` is mounted as a file, so the runtime keeps it open and each agent adopts it.

use axum::Router;
use base::{supervise::Scope, sync::IgnorePoison as _};
use driver::{
    DriverError,
    runtime::{Inspect, LISTENERS_DIR, MountRun, PodRun},
};
use model::{InstanceId, docker::SocketAccess, identity};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};
use tokio::sync::watch;
use wire::server::PodSocket;

/// The name of a socket's directory. No container can have this name.
const DIRECTORY: &str = "_identity";

/// The connections that one `docker.sock` may have open. A log viewer keeps one for each container.
const DOCKER_CONNECTIONS_MAX: u32 = 512;

/// Builds the routes of a pod's identity socket, or of its `docker.sock` with this access.
type Routes = Arc<dyn Fn(InstanceId, Option<SocketAccess>) -> Router + Send + Sync>;

/// Returns the mount of the socket's directory, given the directory of the pod's projected files.
pub fn mount(projected: &Path) -> MountRun {
    MountRun { subpath: None, source: projected.join(DIRECTORY), target: identity::DIRECTORY.to_owned(), read_only: true }
}

/// The open sockets of this server's pods.
pub struct IdentitySockets {
    projected_dir: PathBuf,
    scope: Scope,
    routes: watch::Sender<Option<Routes>>,
    open: Mutex<BTreeMap<InstanceId, Scope>>,
    adopted: Mutex<BTreeMap<InstanceId, StopOnDrop>>,
    inspect: Arc<dyn Inspect>,
}

/// Ends the connections of a socket when its task is cancelled.
struct StopOnDrop(Scope);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

async fn wait_for_routes(mut routes: watch::Receiver<Option<Routes>>) -> Option<Routes> {
    routes.wait_for(|set| set.is_some()).await.ok()?.clone()
}

impl IdentitySockets {
    pub fn new(projected_dir: PathBuf, inspect: Arc<dyn Inspect>, scope: Scope) -> Self {
        Self {
            projected_dir,
            scope,
            routes: watch::Sender::new(None),
            open: Mutex::default(),
            adopted: Mutex::default(),
            inspect,
        }
    }

    /// Starts to answer. Until then, clients wait.
    pub fn serve(&self, routes: impl Fn(InstanceId, Option<SocketAccess>) -> Router + Send + Sync + 'static) {
        let routes: Routes = Arc::new(routes);
        self.routes.send_replace(Some(routes));
    }

    /// Opens the socket of a pod that is about to start, if it mounts one.
    pub fn prepare(&self, run: &PodRun) -> Result<(), DriverError> {
        let directory = self.directory(run.id);
        if run.containers.iter().flat_map(|container| &container.mounts).all(|mount| mount.source != directory) {
            return Ok(());
        }
        self.listen(run.id).map_err(|error| DriverError::retryable(format!("the identity socket cannot be opened: {error}")))
    }

    /// Opens the sockets that an earlier agent gave to these pods.
    pub fn reopen(&self, pods: impl IntoIterator<Item = InstanceId>) {
        for id in pods {
            self.adopt(id);
            if self.directory(id).exists()
                && let Err(error) = self.listen(id)
            {
                tracing::warn!(%id, %error, "the identity socket cannot be opened again");
            }
        }
    }

    /// Serves the `docker.sock` of a running pod, if it has one, instead of that of its previous run.
    pub fn adopt(&self, id: InstanceId) {
        if !self.projected_dir.join(id.to_string()).join(LISTENERS_DIR).exists() {
            return;
        }
        let (connections, inspect, routes) = (Scope::new(), Arc::clone(&self.inspect), self.routes.subscribe());
        self.adopted.lock().ignore_poison().insert(id, StopOnDrop(connections.clone()));
        self.scope.job(async move {
            let _stop = StopOnDrop(connections.clone());
            let found = Scope::blocking(move || inspect.listeners(id).map_err(|error| error.message)).await.flatten();
            let found = found.inspect_err(|error| tracing::info!(%id, error, "the pod's docker.sock is not served"));
            let Some(build) = wait_for_routes(routes).await else { return };
            let served = found.unwrap_or_default().into_iter().filter_map(|listener| {
                let router = build(id, Some(super::docker::access_of(&listener)?));
                Some(PodSocket::adopt(listener, DOCKER_CONNECTIONS_MAX).ok()?.serve(router, connections.clone()))
            });
            futures_util::future::join_all(served).await;
        });
    }

    pub fn close(&self, id: InstanceId) {
        self.adopted.lock().ignore_poison().remove(&id);
        if let Some(connections) = self.open.lock().ignore_poison().remove(&id) {
            connections.stop();
        }
    }

    fn directory(&self, id: InstanceId) -> PathBuf {
        self.projected_dir.join(id.to_string()).join(DIRECTORY)
    }

    fn listen(&self, id: InstanceId) -> io::Result<()> {
        let mut open = self.open.lock().ignore_poison();
        let Entry::Vacant(entry) = open.entry(id) else { return Ok(()) };
        let socket = PodSocket::bind(&self.directory(id), identity::SOCKET_NAME)?;
        let (connections, routes) = (entry.insert(Scope::new()).clone(), self.routes.subscribe());
        self.scope.job(async move {
            let _stop = StopOnDrop(connections.clone());
            if let Some(build) = wait_for_routes(routes).await {
                socket.serve(build(id, None), connections).await.ok();
            }
        });
        Ok(())
    }
}
