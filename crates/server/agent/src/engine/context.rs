//! The context that all parts of the agent share: state, drivers, concurrency limits and change signals. This module does not
//! depend on the components that use it.
//!
//! *Invariant:* a pod has at most one worker at a time, and the state lock is never held across a driver call.

use crate::{
    Drivers,
    engine::{
        ledger::{Ledger, PodRecord},
        state::State,
    },
    http_api::stream_limits::StreamLimits,
    identity::{credentials::Issuer, sockets::IdentitySockets},
    images::{background_copies::ImageCopies, resumable::ResumableTasks},
    logs::{self, instance::InstanceLogs},
    pod::{Pod, steps::Step},
    resource_usage::{history::History, samples::Samples},
    trash::store::Trash,
};
use base::{
    supervise::{Scope, Signal, block_on},
    sync::IgnorePoison as _,
};
use driver::{image::BlobSource, runtime::Runtime};
use model::{
    assignment::Assignment,
    primitives::name::{InstanceId, Name},
    problem::{Problem, ProblemCode},
    spec::ContainerKind,
};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicU64},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{RwLock, RwLockReadGuard, Semaphore, watch},
};
use wire::encryption::Keys;

/// The maximum number of concurrent image fetches for pods.
const MAX_PULLS: usize = 4;
/// The maximum number of pods being stopped at once. Each may occupy a thread for its whole grace period.
const MAX_STOPS: usize = 64;
/// The maximum number of concurrent health probes.
const MAX_PROBES: usize = 64;
/// The maximum number of `exec` commands being started at once. Each start occupies a thread and a CPU for a few milliseconds.
const MAX_EXEC_STARTS: usize = 8;
/// The maximum number of concurrent image imports, pulls and bootstraps.
pub const MAX_IMAGE_TASKS: usize = 4;
/// The maximum number of concurrent builds. It only bounds their threads and networks, and is high so that a small build need not
/// wait for large ones. What they use together is limited by [`driver::build::BuildBudget`].
const MAX_BUILDS: usize = 32;
/// The maximum number of images that are copied to this server at once for redundancy. The manager requests one at a time.
const MAX_COPY_TASKS: usize = 1;

/// The number of output lines that are kept for a failed container.
const LAST_LINES: usize = 10;

/// A function that creates, from the latest assignment, the source from which missing image blobs are fetched.
pub type BlobSourceFactory = Arc<dyn Fn(&Assignment) -> Arc<dyn BlobSource> + Send + Sync>;

/// The parameters for starting an engine.
pub struct EngineConfig {
    /// The name of this server.
    pub server: Name,
    /// The directory for the volumes and for the ledger (the saved assignment and pod records).
    pub state_dir: PathBuf,
    /// The directory for containers' projected files.
    pub projected_dir: PathBuf,
    /// Limits how many pods are worked on concurrently.
    pub pod_work: Arc<Semaphore>,
    pub drivers: Drivers,
    /// Provides the source from which missing images are fetched.
    pub sources: BlobSourceFactory,
    /// The keys for decrypting secrets.
    pub secrets: Keys,
    /// The scope that supervises the engine's tasks.
    pub scope: Scope,
}

/// The state, drivers and limits that all parts of the agent share.
pub struct AgentContext {
    /// The name of this server.
    pub server: Name,
    /// The directory that contains the named volumes.
    pub volumes: PathBuf,
    /// The directory for containers' projected files.
    pub projected_dir: PathBuf,
    /// The agent's state directory. Reports give the disk usage of its file system.
    pub state_dir: PathBuf,
    pub drivers: Drivers,
    /// The runtimes that are available on this server, by container kind.
    pub runtimes: Vec<(ContainerKind, Arc<dyn Runtime>)>,
    /// The on-disk copy of the assignment and the pod records.
    pub ledger: Ledger,
    /// The scope that supervises the agent's tasks.
    pub scope: Scope,
    /// Provides the source from which missing images are fetched.
    pub sources: BlobSourceFactory,
    /// Signalled when the report may have changed.
    pub dirty: Signal,
    /// Signalled when the server's kernel network state may need to change.
    pub network: Signal,
    /// Signalled when volumes may need to change.
    pub storage: Signal,
    /// Limits how many expensive pod operations run concurrently.
    pub pod_work: Arc<Semaphore>,
    /// Limits concurrent image fetches for pods.
    pub pulls: Semaphore,
    /// Limits concurrent pod stops.
    pub stops: Semaphore,
    /// Limits concurrent health probes.
    pub probes: Semaphore,
    /// Limits how many `exec` commands are being started at once.
    pub exec_starts: Semaphore,
    /// Limits the number of open client streams.
    pub stream_limits: StreamLimits,
    /// Limits concurrent image operations requested by users.
    pub image_tasks: Arc<Semaphore>,
    /// Limits concurrent builds, which therefore delay no other image operation.
    pub build_tasks: Arc<Semaphore>,
    /// Limits how many images are copied to this server at once for redundancy.
    pub copy_tasks: Arc<Semaphore>,
    pub resumable_tasks: ResumableTasks,
    /// Locked for reading while image content is added, and for writing while it is removed.
    pub content: Arc<RwLock<()>>,
    /// The images that are currently being copied to this server for redundancy.
    pub copies: ImageCopies,
    /// Counts the instances whose logs have been retained, so that readers of that directory notice a change.
    pub log_removals: AtomicU64,
    /// Spawns the worker for a pod that has none. It is a function pointer so that this module does not depend on the worker.
    spawn_worker: fn(Arc<Self>, InstanceId),
    /// The keys for decrypting secrets.
    pub secrets: Keys,
    pub identity_sockets: IdentitySockets,
    /// The source of service account tokens. It is set just after the engine has started.
    pub issuer: watch::Sender<Option<Issuer>>,
    /// Whether a pod has had a service account. It stays set, because a stopping pod is no longer in the assignment.
    pub has_accounts: watch::Sender<bool>,
    pub history: History,
    pub trash: Arc<Trash>,
    /// Held during a scan of the volumes, so that an earlier scan never overwrites the result of a later one.
    pub volume_scan: Mutex<()>,
    samples: Mutex<Samples>,
    state: Mutex<State>,
}

impl AgentContext {
    /// Creates a context with empty state. `spawn_worker` starts a pod's worker.
    pub fn new(setup: EngineConfig, ledger: Ledger, spawn_worker: fn(Arc<Self>, InstanceId)) -> Self {
        let runtimes = setup.drivers.runtimes.iter().map(|runtime| (runtime.info(), runtime));
        let usable = runtimes.filter(|(info, _)| info.unavailable.is_none());
        Self {
            identity_sockets: IdentitySockets::new(
                setup.projected_dir.clone(),
                Arc::clone(&setup.drivers.inspect),
                setup.scope.clone(),
            ),
            issuer: watch::Sender::new(None),
            has_accounts: watch::Sender::new(false),
            history: History::new(&setup.state_dir),
            trash: Arc::new(Trash::new(&setup.state_dir, &setup.drivers.volumes)),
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
            storage: Signal::new(),
            pod_work: setup.pod_work,
            pulls: Semaphore::new(MAX_PULLS),
            stops: Semaphore::new(MAX_STOPS),
            probes: Semaphore::new(MAX_PROBES),
            exec_starts: Semaphore::new(MAX_EXEC_STARTS),
            stream_limits: StreamLimits::default(),
            image_tasks: Arc::new(Semaphore::new(MAX_IMAGE_TASKS)),
            build_tasks: Arc::new(Semaphore::new(MAX_BUILDS)),
            copy_tasks: Arc::new(Semaphore::new(MAX_COPY_TASKS)),
            resumable_tasks: ResumableTasks::default(),
            content: Arc::default(),
            copies: ImageCopies::default(),
            log_removals: AtomicU64::new(0),
            spawn_worker,
            secrets: setup.secrets,
            volume_scan: Mutex::default(),
            samples: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// Locks the agent's state. Hold the lock only briefly.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Keeps image content from being removed until the guard is dropped. It blocks, so call it within [`Scope::blocking`].
    pub fn protect_content(&self) -> RwLockReadGuard<'_, ()> {
        block_on(&Handle::current(), self.content.read())
    }

    /// Locks the instances' recent usage samples. Hold the lock only briefly.
    pub fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().ignore_poison()
    }

    /// Waits up to `timeout` for the instance to be known on this server, and returns whether it is.
    pub async fn wait_for_instance(&self, id: InstanceId, timeout: Duration) -> bool {
        self.wait_until(timeout, |state| state.pods.contains_key(&id)).await
    }

    /// Waits up to `timeout` for a condition, and returns whether it holds.
    pub async fn wait_until(&self, timeout: Duration, condition: impl Fn(&State) -> bool) -> bool {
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

    /// Returns the runtime that has this pod, or `None` if no runtime has it.
    pub fn runtime_of(&self, id: InstanceId) -> Option<Arc<dyn Runtime>> {
        let kind = self.lock().pods.get(&id).filter(|pod| pod.status.is_some()).map(|pod| pod.record.kind);
        kind.and_then(|kind| self.runtime(kind))
    }

    /// Sets or clears a server-level problem in the report. `key` identifies the subsystem.
    pub fn set_problem(&self, key: &'static str, problem: Option<Problem>) {
        let mut state = self.lock();
        let before = match problem.clone() {
            Some(problem) => state.problems.insert(key, problem),
            None => state.problems.remove(key),
        };
        drop(state);
        if before != problem {
            self.dirty.wake();
        }
    }

    /// Sets or clears a problem whose only fact is the text of an error.
    pub fn set_failure(&self, key: &'static str, code: ProblemCode, error: Option<String>) {
        self.set_problem(key, error.map(|error| Problem::new(code).with_detail(error)));
    }

    /// Returns the directory that holds the logs of removed instances.
    pub fn retained_logs_dir(&self) -> PathBuf {
        self.state_dir.join(logs::previous::PREVIOUS_LOGS_DIR)
    }

    /// Describes the logs of an instance that exists.
    pub fn instance_logs(&self, id: InstanceId, record: &PodRecord) -> InstanceLogs {
        InstanceLogs {
            id,
            name: record.display.clone(),
            run_of: record.run_of.clone(),
            main_container: record.main_container.clone(),
            directory: self.drivers.inspect.log_directory(id),
            removed: None,
        }
    }

    /// The last lines of a container's output.
    pub fn last_lines(&self, id: InstanceId, container: &Name) -> Vec<String> {
        let directory = self.drivers.inspect.log_directory(id);
        let lines: Vec<_> = logs::tail(&directory, container, LAST_LINES).into_iter().map(|line| line.message).collect();
        logs::excerpt::excerpt(&lines)
    }

    /// Stores the assignment in the ledger. A failure is reported as a problem, and the write is retried later. A disk that hangs
    /// counts as a failure, so that the server keeps following its routes and names.
    pub async fn write_assignment(&self, assignment: &Arc<Assignment>) {
        let stored = self.lock().shutdown.as_ref().map(|shutdown| Arc::new(shutdown.stored_form(assignment)));
        let (ledger, written) = (self.ledger.clone(), stored.unwrap_or_else(|| Arc::clone(assignment)));
        let write = move || ledger.write_assignment(&written).and_then(|()| ledger.flush_if_irreplaceable(&written));
        // A write that is abandoned keeps the journal locked until it ends, so it cannot overtake a later one.
        let result = tokio::select! {
            biased;
            true = self.wait_until(Duration::MAX, |state| state.disk_hangs) => Err(base::disk::HANGS.to_owned()),
            result = Scope::blocking(write) => result,
        };
        let failed = result.and_then(|done| done.map_err(|error| error.to_string())).err();
        self.lock().unwritten = failed.is_some();
        self.set_failure("ledger", ProblemCode::LedgerNotWritten, failed);
    }

    /// Retries the ledger writes that failed earlier, for example on a full disk.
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

    /// Retries the failed operations of all pods immediately, skipping their backoff.
    pub fn retry_now(self: &Arc<Self>) {
        self.lock().pods.values_mut().for_each(Pod::retry_now);
        self.wake_all_workers();
    }

    /// Wakes the worker of every pod that has something to do.
    pub fn wake_all_workers(self: &Arc<Self>) {
        self.wake_workers(|_| true);
    }

    /// Wakes the worker of each selected pod that has something to do.
    pub fn wake_workers(self: &Arc<Self>, is_selected: impl Fn(InstanceId) -> bool) {
        let now = base::env::timer();
        let state = self.lock();
        let needs =
            |id: &InstanceId, pod: &Pod| pod.has_worker || !matches!(state.next_step(*id, now), Step::Idle | Step::AwaitNetwork);
        let ids: Vec<InstanceId> =
            state.pods.unsettled().filter(|(id, pod)| is_selected(**id) && needs(id, pod)).map(|(id, _)| *id).collect();
        drop(state);
        for id in ids {
            self.wake_worker(id);
        }
    }

    /// Wakes the pod's worker, or spawns one if there is none.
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
