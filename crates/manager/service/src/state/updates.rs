//! Follows the cluster state for a watcher. It skips changes that cannot affect the watcher, and limits its share of the CPU.

use api::{
    ClusterState, Name, Timestamp,
    object::{ObjectKind, ObjectRef},
    plan::Owner,
    primitives::diff::changed_keys,
    problem::ProblemCode,
};
use cluster::{CachedState, Cluster};
use plan::{Changes, diagnosis};
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

/// A watcher pauses this many times as long as it has worked, up to [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 4;
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The resolution of timers. A shorter pause is skipped.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// How often views are built again while an instance recovers, which ends with time alone.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// The views that a watcher builds.
#[derive(Clone, Debug)]
pub enum Interest {
    Everything,
    /// The views of all containers and instances.
    Instances,
    AllJobs,
    Jobs(Vec<Name>),
}

impl Interest {
    /// Whether the views may show an instance that is recovering from a failure.
    fn has_recovering(&self, state: &ClusterState, at: Timestamp) -> bool {
        let in_job = |name: &Name| {
            let mut recovers = false;
            if let Some(spec) = state.jobs.get(name) {
                diagnosis::of_job_sampling(state, spec, at, &mut |_, found, _| recovers |= found.is_recovering);
            }
            recovers
        };
        match self {
            Self::Jobs(names) => names.iter().any(in_job),
            _ => {
                state.jobs.keys().any(in_job)
                    || state.containers.values().any(|spec| diagnosis::of_container(state, spec, at).is_recovering)
            }
        }
    }

    /// Whether the views may differ between two states.
    fn is_affected(&self, old: &ClusterState, new: &ClusterState) -> bool {
        let changes = || Changes::between(old, new);
        match self {
            Self::Everything => true,
            _ if old.cluster != new.cluster || !old.records.is_same(&new.records) => true,
            _ if have_faults_changed(old, new) => true,
            Self::Instances => !old.metadata.ptr_eq(&new.metadata) || !changes().workloads.is_empty(),
            Self::AllJobs => old.jobs.len() != new.jobs.len() || affects_jobs(old, new, &changes(), new.jobs.keys()),
            Self::Jobs(names) => affects_jobs(old, new, &changes(), names.iter()),
        }
    }
}

/// Whether the faults that [`diagnosis::listed`] reads may differ between two states.
fn have_faults_changed(old: &ClusterState, new: &ClusterState) -> bool {
    let unwritable = |state: &ClusterState, server: &Name| -> Vec<Option<ObjectRef>> {
        let all = state.reports.get(server).into_iter().flat_map(|report| &report.coded_problems);
        let failed = all.filter(|one| matches!(one.code, ProblemCode::DiskFailing | ProblemCode::VolumeUnwritable));
        failed.map(|one| one.object.clone()).collect()
    };
    old.site_faults != new.site_faults
        || old.unwritable_databases != new.unwritable_databases
        || changed_keys(&old.reports, &new.reports).any(|server| unwritable(old, server) != unwritable(new, server))
}

fn affects_jobs<'a>(
    old: &ClusterState,
    new: &ClusterState,
    changes: &Changes,
    mut names: impl Iterator<Item = &'a Name>,
) -> bool {
    names.any(|name| {
        // The view of a waiting job depends on other workloads and on fleets, and that of a global job on all servers.
        let waits = new.job_plans.get(name).is_some_and(|plan| plan.hold.is_some() || !plan.waiting.is_empty());
        let is_global = new.jobs.get(name).is_some_and(|spec| spec.placement.global);
        let metadata = |state: &ClusterState| state.metadata_of(&ObjectRef::new(ObjectKind::Job, name));
        waits
            || is_global
            || changes.affects(Owner::Job(name))
            || !old.metadata.ptr_eq(&new.metadata) && metadata(old) != metadata(new)
    })
}

/// A watcher's subscription. The watcher calls [`Self::read`], [`Self::pause`] and [`Self::changed`] in turn.
pub struct Updates {
    receiver: watch::Receiver<CachedState>,
    /// A state whose views equal those of the one that was last read.
    seen: ClusterState,
    read_at: Instant,
    /// The cluster's time at the last read.
    read_time: Timestamp,
}

impl Updates {
    pub fn new(cluster: &Cluster) -> Self {
        Self {
            receiver: cluster.subscribe(),
            seen: cluster.state(),
            read_at: base::env::timer(),
            read_time: cluster::clock::now(),
        }
    }

    /// Returns the current state.
    pub fn read(&mut self) -> CachedState {
        let cached = self.receiver.borrow_and_update().clone();
        (self.seen, self.read_at) = (cached.state.clone(), base::env::timer());
        self.read_time = cluster::clock::now();
        cached
    }

    /// Sleeps in proportion to the time since [`Self::read`], and for at least `shortest`.
    pub async fn pause(&self, shortest: Duration) {
        let pause = (self.read_at.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE).max(shortest);
        if pause >= MIN_PAUSE {
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits for a change that may affect these views. Returns `None` if the cluster has been closed.
    pub async fn changed(&mut self, interest: &Interest) -> Option<()> {
        match tokio::time::timeout(RECOVERY_INTERVAL, self.state_changed(interest)).await {
            Ok(changed) => changed,
            Err(_) if interest.has_recovering(&self.seen, self.read_time) => Some(()),
            Err(_) => self.state_changed(interest).await,
        }
    }

    async fn state_changed(&mut self, interest: &Interest) -> Option<()> {
        loop {
            self.receiver.changed().await.ok()?;
            let state = self.receiver.borrow_and_update().state.clone();
            if interest.is_affected(&self.seen, &state) {
                return Some(());
            }
            self.seen = state;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{InstanceId, cluster::server::Liveness};
    use std::sync::Arc;

    #[tokio::test]
    async fn only_related_changes_affect_a_watcher() {
        let mut old = cluster::sample::cluster().await.state();
        Arc::make_mut(old.job_plans.get_mut("web").unwrap()).waiting.clear();
        let affected = |edit: &dyn Fn(&mut ClusterState)| {
            let mut new = old.clone();
            edit(&mut new);
            [Interest::Jobs(vec!["web".parse().unwrap()]), Interest::AllJobs, Interest::Instances]
                .map(|one| one.is_affected(&old, &new))
        };
        let end = |state: &mut ClusterState, id| {
            Arc::make_mut(state.reports.get_mut("s1").unwrap()).instances.remove(&InstanceId(id));
        };
        assert_eq!(affected(&|state| state.images.clear()), [false; 3]);
        assert_eq!(affected(&|state| end(state, 0xad)), [false, false, true]);
        assert_eq!(affected(&|state| drop(state.metadata.remove("container/c1"))), [false, false, true]);
        assert_eq!(affected(&|state| end(state, 0xab)), [true; 3]);
        assert_eq!(affected(&|state| state.jobs.clear()), [true; 3]);
        assert_eq!(affected(&|state| drop(state.unwritable_databases.insert("db".parse().unwrap()))), [true; 3]);
        assert_eq!(affected(&|state| drop(state.metadata.remove("job/web"))), [true; 3]);
        assert_eq!(affected(&|state| *state.liveness.get_mut("s1").unwrap() = Liveness::Lost), [true; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_is_proportional_to_the_work_within_its_limits() {
        let mut updates = Updates::new(&cluster::sample::cluster().await);
        for (work, pause) in [(0, 50), (100, 400), (60_000, 5000)] {
            updates.read();
            tokio::time::advance(Duration::from_millis(work)).await;
            let began = base::env::timer();
            updates.pause(Duration::from_millis(50)).await;
            assert_eq!(began.elapsed().as_millis(), pause);
        }
    }
}
