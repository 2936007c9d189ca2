//! What all parts of the agent share: one state, hands and eyes, bounds on work, and signals of changes. Every part works on this; none of
//! them is known here.
//!
//! *Invariant:* one worker per pod at a time; the lock on the state is never held across a driver's call.

use crate::{
    Drivers,
    engine::{ledger::Ledger, state::State},
    http_api::stream_limits::StreamLimits,
    images::background_copies::ImageCopies,
    logs,
    pod::{Pod, steps::Step},
    resource_usage::samples::Samples,
};
use api::{
    assignment::Assignment,
    primitives::name::{InstanceId, Name},
    spec::ContainerKind,
};
use base::{
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use driver::{image::BlobSource, runtime::Runtime};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{RwLock, Semaphore};
use wire::encryption::Keys;

/// Images fetched at once.
const MAX_PULLS: usize = 4;
/// Pods being stopped at once: each may wait for its whole grace period on a thread.
const MAX_STOPS: usize = 64;
/// Checks tried at once.
const MAX_PROBES: usize = 64;
/// Commands brought into containers at once: each is some milliseconds of a thread and of a processor.
const MAX_EXEC_STARTS: usize = 8;
/// Imports, pulls and bootstraps at once.
pub const MAX_IMAGE_TASKS: usize = 4;
/// Copies of images at once: a manager asks for one at a time.
const MAX_COPY_TASKS: usize = 1;

/// Lines of output that are kept of what failed.
const LAST_LINES: usize = 10;

/// Where missing content comes from, given the latest assignment.
pub type BlobSourceFactory = Arc<dyn Fn(&Assignment) -> Arc<dyn BlobSource> + Send + Sync>;

/// What an engine is made of.
pub struct EngineConfig {
    /// Its own server.
    pub server: Name,
    /// Where the ledger and volumes are.
    pub state_dir: PathBuf,
    /// Where the files are that containers are given.
    pub projected_dir: PathBuf,
    /// Pods handled at once.
    pub parallel: usize,
    /// Hands and eyes.
    pub drivers: Drivers,
    /// Where missing images come from.
    pub sources: BlobSourceFactory,
    /// Tasks live in it.
    pub scope: Scope,
}

/// What all parts of the agent share.
pub struct AgentContext {
    /// Its own server.
    pub server: Name,
    /// Below it are named volumes.
    pub volumes: PathBuf,
    /// Below it are the files that containers are given.
    pub projected_dir: PathBuf,
    /// Its disk is reported.
    pub state_dir: PathBuf,
    /// Hands and eyes.
    pub drivers: Drivers,
    /// Runtimes that work here, by what they run.
    pub runtimes: Vec<(ContainerKind, Arc<dyn Runtime>)>,
    /// On disk.
    pub ledger: Ledger,
    /// Tasks live in it.
    pub scope: Scope,
    /// Where missing images come from.
    pub sources: BlobSourceFactory,
    /// The report may have changed.
    pub dirty: Signal,
    /// The dataplane may have to change.
    pub network: Signal,
    /// Shares or pools have changed.
    pub shared: Signal,
    /// Volumes may have to change.
    pub storage: Signal,
    /// Bounds work on pods.
    pub pod_work: Semaphore,
    /// Bounds fetching.
    pub pulls: Semaphore,
    /// Bounds stopping.
    pub stops: Semaphore,
    /// Bounds checks.
    pub probes: Semaphore,
    /// Bounds how many commands begin at once.
    pub exec_starts: Semaphore,
    /// Bounds streams of people.
    pub stream_limits: StreamLimits,
    /// Bounds image work that people ask for.
    pub image_tasks: Arc<Semaphore>,
    /// Bounds copies that come for safety.
    pub copy_tasks: Arc<Semaphore>,
    /// Held for reading while content comes, for writing while it goes.
    pub content: Arc<RwLock<()>>,
    /// Copies that come for safety only.
    pub copies: ImageCopies,
    /// Begins to look after a pod that nobody looks after: of whoever does that, nothing is known here.
    spawn_worker: fn(Arc<Self>, InstanceId),
    /// What secrets are opened with.
    pub secrets: Keys,
    samples: Mutex<Samples>,
    state: Mutex<State>,
}

impl AgentContext {
    /// Knows nothing yet. `secrets` are opened with these keys; `look_after` begins to look after a pod.
    pub fn new(setup: EngineConfig, ledger: Ledger, secrets: Keys, spawn_worker: fn(Arc<Self>, InstanceId)) -> Self {
        let runtimes = setup.drivers.runtimes.iter().map(|runtime| (runtime.info(), runtime));
        let usable = runtimes.filter(|(info, _)| info.unavailable.is_none());
        Self {
            server: setup.server,
            volumes: setup.state_dir.join(driver::volume::VOLUMES_DIR),
            projected_dir: setup.projected_dir,
            state_dir: setup.state_dir,
            runtimes: usable.map(|(info, runtime)| (info.kind, Arc::clone(runtime))).collect(),
            drivers: setup.drivers,
            ledger,
            scope: setup.scope,
            sources: setup.sources,
            dirty: Signal::new(),
            network: Signal::new(),
            shared: Signal::new(),
            storage: Signal::new(),
            pod_work: Semaphore::new(setup.parallel.max(1)),
            pulls: Semaphore::new(MAX_PULLS),
            stops: Semaphore::new(MAX_STOPS),
            probes: Semaphore::new(MAX_PROBES),
            exec_starts: Semaphore::new(MAX_EXEC_STARTS),
            stream_limits: StreamLimits::default(),
            image_tasks: Arc::new(Semaphore::new(MAX_IMAGE_TASKS)),
            copy_tasks: Arc::new(Semaphore::new(MAX_COPY_TASKS)),
            content: Arc::default(),
            copies: ImageCopies::default(),
            spawn_worker,
            secrets,
            samples: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// The state. Held for moments only.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// What instances used lately. Held for moments only.
    pub fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().ignore_poison()
    }

    /// Whether this server has the instance, or is told of it within so long.
    pub async fn wait_for_instance(&self, id: InstanceId, timeout: Duration) -> bool {
        self.wait_until(timeout, |state| state.pods.contains_key(&id)).await
    }

    /// Whether the server with this key belongs to the cluster, or is said to within so long.
    pub async fn wait_for_member(&self, fingerprint: &str, timeout: Duration) -> bool {
        self.wait_until(timeout, |state| {
            state.assignment.as_ref().is_none_or(|assignment| assignment.network.mesh.admits(fingerprint))
        })
        .await
    }

    async fn wait_until(&self, timeout: Duration, condition: impl Fn(&State) -> bool) -> bool {
        let mut changes = self.dirty.listen();
        let satisfied = async {
            while !condition(&self.lock()) {
                if changes.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(timeout, satisfied).await.unwrap_or(false)
    }

    /// The runtime for containers of this kind.
    pub fn runtime(&self, kind: ContainerKind) -> Option<Arc<dyn Runtime>> {
        self.runtimes.iter().find(|(own, _)| *own == kind).map(|(_, runtime)| Arc::clone(runtime))
    }

    /// The runtime that has this pod, if the pod is here.
    pub fn runtime_of(&self, id: InstanceId) -> Option<Arc<dyn Runtime>> {
        let kind = self.lock().pods.get(&id).filter(|pod| pod.status.is_some()).map(|pod| pod.record.kind);
        kind.and_then(|kind| self.runtime(kind))
    }

    /// Says, or no longer says, that something outside any pod is wrong.
    pub fn set_problem(&self, key: &'static str, what: Option<String>) {
        let mut state = self.lock();
        let before = match what {
            Some(what) => state.problems.insert(key, what.clone()).filter(|old| *old == what),
            None => state.problems.remove(key).is_none().then(String::new),
        };
        drop(state);
        if before.is_none() {
            self.dirty.wake();
        }
    }

    /// The last lines of a container's output.
    pub fn last_lines(&self, id: InstanceId, container: &Name) -> Vec<String> {
        let directory = self.drivers.inspect.log_directory(id);
        logs::tail(&directory, container, LAST_LINES).into_iter().map(|line| line.message).collect()
    }

    /// Writes down what this server lives by.
    pub async fn write_assignment(&self, assignment: &Arc<Assignment>) {
        let (ledger, written) = (self.ledger.clone(), Arc::clone(assignment));
        let result = Scope::blocking(move || ledger.write_assignment(&written).and_then(|()| ledger.flush_keys(&written))).await;
        let failed = result.and_then(|done| done.map_err(|error| error.to_string())).err();
        self.lock().unwritten = failed.is_some();
        self.set_problem("ledger", failed);
    }

    /// Writes down what the disk did not take before.
    pub async fn retry_failed_writes(self: &Arc<Self>) {
        let owed = {
            let state = self.lock();
            state.assignment.clone().filter(|_| state.unwritten)
        };
        if let Some(assignment) = owed {
            self.write_assignment(&assignment).await;
        }
        let ids = self.lock().requeue_failed_writes();
        ids.into_iter().for_each(|id| self.wake_worker(id));
    }

    /// What failed may work now: nobody waits any longer.
    pub fn retry_now(self: &Arc<Self>) {
        self.lock().pods.values_mut().for_each(Pod::retry_now);
        self.wake_all_workers();
    }

    /// Has every pod looked at that needs it.
    pub fn wake_all_workers(self: &Arc<Self>) {
        let now = base::env::timer();
        let state = self.lock();
        let needs =
            |id: &InstanceId, pod: &Pod| pod.has_worker || !matches!(state.next_step(*id, now), Step::Idle | Step::AwaitNetwork);
        let ids: Vec<InstanceId> = state.pods.iter().filter(|(id, pod)| needs(id, pod)).map(|(id, _)| *id).collect();
        drop(state);
        for id in ids {
            self.wake_worker(id);
        }
    }

    /// Has one pod looked at: by its worker, or a new one.
    pub fn wake_worker(self: &Arc<Self>, id: InstanceId) {
        let mut state = self.lock();
        let Some(pod) = state.pods.get_mut(&id) else { return };
        if pod.has_worker {
            pod.wake.notify_one();
        } else {
            pod.has_worker = true;
            (self.spawn_worker)(Arc::clone(self), id);
        }
    }
}
