//! Tests the server's disks by writing to them: that of the state directory, and those of the volumes and host directories that
//! are on another file system. A disk that hangs blocks one thread for each directory, because no test starts before the previous
//! one has returned.

use super::host_directory::History;
use crate::{
    engine::{context::AgentContext, state::State},
    overload::{evidence::Shortage, watch},
};
use base::{
    disk::{HANGS, test_write},
    env::{next_tick, timer},
    supervise::Scope,
};
use model::{
    object::{ObjectKind, ObjectRef},
    plan::Wanted,
    problem::{Problem, ProblemCode},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::MetadataExt as _,
    path::Path,
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    time::{Instant, sleep_until, timeout},
};

/// The time between two rounds of tests.
const PERIOD: Duration = Duration::from_secs(10);
/// A test that takes longer than this hangs. A disk that is merely busy can take several seconds for a flush.
const HANG_TIMEOUT: Duration = Duration::from_secs(15);
/// A test that takes longer than this is evidence that the disk is overloaded.
const SLOW_WRITE: Duration = Duration::from_secs(3);
/// The most volumes without a fault that one round tests, so that the cost does not grow with their number.
const VOLUMES_PER_ROUND: usize = 4;
/// The name of a test's file, where it needs one.
const FILE_NAME: &str = ".roost-write-test";

/// The directories that an agent tests by writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteTests {
    Off,
    /// The state directory and the volumes. This is for an agent whose pods mount nothing of the real host.
    OwnData,
    /// Also the host's directories that pods mount.
    All,
}

/// Starts the tests, which run until shutdown.
pub fn start(ctx: &Arc<AgentContext>) {
    if ctx.drivers.write_tests != WriteTests::Off {
        ctx.scope.component("disk tests", watch_state_disk(Arc::clone(ctx)));
        ctx.scope.component("volume tests", watch_volumes(Arc::clone(ctx)));
    }
}

/// Tests the disk of the state directory until shutdown.
async fn watch_state_disk(ctx: Arc<AgentContext>) -> Result<(), String> {
    loop {
        sleep_until(next_tick(PERIOD)).await;
        let (directory, began) = (ctx.state_dir.clone(), timer());
        let mut test = pin!(Scope::blocking(move || test_write(&directory, FILE_NAME)));
        let outcome = timeout(HANG_TIMEOUT, &mut test).await;
        let hangs = outcome.is_err();
        if !hangs && began.elapsed() >= SLOW_WRITE {
            watch::record_late(&ctx, Shortage::Disk);
        }
        let fault = outcome.unwrap_or_else(|_| Ok(Some(HANGS.to_owned())))?;
        let problem = fault.map(|fault| Problem::new(ProblemCode::DiskFailing).with_fact("fault", fault));
        ctx.lock().disk_hangs = hangs;
        ctx.set_problem("disk writes", problem.map(|problem| problem.with_remedy(format!("roost server drain {}", ctx.server))));
        if hangs {
            // The problem stays until a later test is in time, so that a very slow disk does not come and go.
            test.await?;
        }
    }
}

/// Whether a mount's source is a path of the host, and not the name of a volume.
fn is_path(source: &str) -> bool {
    source.starts_with('/')
}

/// The tests of one volume or host directory.
#[derive(Default)]
struct VolumeProbe {
    /// When the latest test began.
    began: Option<Instant>,
    /// The outcome of the test that has not been collected yet.
    running: Option<oneshot::Receiver<(History, Option<String>)>>,
    fault: Option<String>,
    /// Always unknown for a volume.
    history: History,
}

impl VolumeProbe {
    fn start(&mut self, ctx: &AgentContext, volume: &str) {
        let (source, history, (sender, outcome)) = (volume.to_owned(), self.history, oneshot::channel());
        let (volumes, state_dir) = (ctx.volumes.clone(), ctx.state_dir.clone());
        let test = move || {
            if is_path(&source) {
                history.test(Path::new(&source), &state_dir)
            } else {
                (history, test_write(&volumes.join(&source), FILE_NAME))
            }
        };
        (self.began, self.running) = (Some(timer()), Some(outcome));
        ctx.scope.job(async move {
            let _ = sender.send(Scope::blocking(test).await.unwrap_or((history, None)));
        });
    }

    /// Takes the outcome of the running test, or notes that it hangs.
    fn collect(&mut self, now: Instant) {
        let Some(outcome) = self.running.as_mut().map(oneshot::Receiver::try_recv) else { return };
        if outcome != Err(TryRecvError::Empty) {
            self.running = None;
            (self.history, self.fault) = outcome.unwrap_or((self.history, None));
        } else if self.began.is_some_and(|began| now >= began + HANG_TIMEOUT) {
            self.fault = Some(HANGS.to_owned());
        }
    }
}

/// Tests the volumes and host directories that are in use and not on the disk of the state directory, until shutdown.
async fn watch_volumes(ctx: Arc<AgentContext>) -> Result<(), String> {
    let mut tests: BTreeMap<String, VolumeProbe> = BTreeMap::new();
    loop {
        sleep_until(next_tick(PERIOD)).await;
        let mut names = written_volumes(&ctx.lock());
        names.retain(|name| !is_path(name) || ctx.drivers.write_tests == WriteTests::All);
        if !names.is_empty() {
            let own = Arc::clone(&ctx);
            names = Scope::blocking(move || on_other_file_systems(&own, names)).await?;
        }
        tests.values_mut().for_each(|test| test.collect(timer()));
        tests.retain(|name, test| names.contains(name) || test.running.is_some());
        for name in names {
            tests.entry(name).or_default();
        }
        publish(&ctx, &tests);
        start_due(&ctx, &mut tests);
    }
}

/// Returns the local volumes and host paths to which started pods may write. A pod that keeps crashing counts too.
fn written_volumes(state: &State) -> BTreeSet<String> {
    let started = state.pods.iter().filter(|(id, pod)| pod.status.is_some() && state.volume_block(**id, timer()).is_none());
    let desired = started.filter_map(|(id, _)| state.desired(*id)).filter(|desired| desired.pod.wanted == Wanted::Run);
    let mounts = desired.flat_map(|desired| &desired.template.containers).flat_map(|container| &container.mounts);
    let names = mounts.filter(|mount| !mount.read_only).map(|mount| mount.source.clone());
    names.filter(|name| state.volume(name).is_none_or(|volume| !volume.storage.driver.capabilities().shared)).collect()
}

fn on_other_file_systems(ctx: &AgentContext, mut volumes: BTreeSet<String>) -> BTreeSet<String> {
    // A file system that has shut down after an error refuses this call too, and so is tested.
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let own = device(&ctx.state_dir);
    // A host path is examined in its own test, because any call can hang on a network's file system.
    volumes.retain(|name| is_path(name) || device(&ctx.volumes.join(name)) != own);
    volumes
}

/// Starts a test of each volume with a fault, and of the others that have waited longest.
fn start_due(ctx: &AgentContext, tests: &mut BTreeMap<String, VolumeProbe>) {
    let mut idle: Vec<_> =
        tests.iter_mut().filter(|(_, test)| test.running.is_none() && test.history != History::Skipped).collect();
    idle.sort_by_key(|(_, test)| (test.fault.is_none(), test.began));
    let faulty = idle.iter().filter(|(_, test)| test.fault.is_some()).count();
    for (name, test) in idle.into_iter().take(faulty + VOLUMES_PER_ROUND) {
        test.start(ctx, name);
    }
}

fn publish(ctx: &AgentContext, tests: &BTreeMap<String, VolumeProbe>) {
    let known = tests.iter().filter(|(name, test)| !is_path(name) || matches!(test.history, History::Passed(_)));
    let faults = known.filter_map(|(name, test)| Some((name, test.fault.as_ref()?)));
    let problems = Vec::from_iter(faults.map(|(name, fault)| {
        // A host directory is no object, so its problem is the server's.
        let object = if is_path(name) {
            ObjectRef::new(ObjectKind::Server, &ctx.server)
        } else {
            ObjectRef::new(ObjectKind::Volume, name)
        };
        let problem = Problem::new(ProblemCode::VolumeUnwritable).with_object(object);
        problem.with_fact("volume", name).with_fact("server", &ctx.server).with_fact("fault", fault)
    }));
    let before = std::mem::replace(&mut ctx.lock().unwritable_volumes, problems.clone());
    if before != problems {
        ctx.dirty.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_volume_has_a_fault_while_its_test_hangs() {
        let (began, (sender, outcome)) = (timer(), oneshot::channel());
        let mut test = VolumeProbe { began: Some(began), running: Some(outcome), ..VolumeProbe::default() };
        test.collect(began + PERIOD);
        assert_eq!(test.fault, None);
        test.collect(began + PERIOD * 2);
        assert_eq!(test.fault.as_deref(), Some(HANGS));
        sender.send((History::Unknown, None)).unwrap();
        test.collect(began + PERIOD * 3);
        assert!(test.fault.is_none() && test.running.is_none());
    }
}
