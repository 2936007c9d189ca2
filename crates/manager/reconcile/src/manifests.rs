//! Runs the background tasks of Kubernetes manifests, and repeats them with back-off for as long as they are due.

use api::{Timestamp, collections::Order as _};
use base::{
    backoff::Backoff,
    env,
    reconcile::{self, Outcome},
    supervise::Scope,
    sync::IgnorePoison as _,
};
use cluster::{Cluster, clock};
use service::kubernetes::manifests::{Agenda, Collector, Manifests, Task};
use std::{
    collections::BTreeMap,
    future::ready,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;

/// The longest time between two passes. A change in the cluster triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The first and the longest delay before a pull is repeated. The longest is that of Kubernetes.
const PULL_RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));
/// The first and the longest delay before another task is repeated.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));
/// The most pulls at a time, and the most other tasks. They are counted apart, so that slow registries delay nothing else.
const RUNNING_MAX: usize = 8;

struct Attempts {
    backoff: Backoff,
    /// When the task may run again, or `None` while it runs.
    next: Option<Instant>,
}

#[derive(Clone)]
struct Reconciler {
    scope: Scope,
    cluster: Cluster,
    manifests: Manifests,
    attempts: Arc<Mutex<BTreeMap<Task, Attempts>>>,
}

pub fn start(scope: &Scope, cluster: &Cluster, manifests: &Manifests) {
    let own =
        Reconciler { scope: scope.clone(), cluster: cluster.clone(), manifests: manifests.clone(), attempts: Arc::default() };
    scope.component("collector", collect(cluster.clone(), manifests.clone()));
    scope.component("manifests", async move {
        // Which volumes exist is known from the servers' reports.
        own.cluster.wait_for_reports().await;
        let mut agenda = Agenda::default();
        reconcile::run(own.cluster.changed(), PERIOD, || ready(own.pass(&mut agenda, clock::now()))).await
    });
}

/// Runs the garbage collector until shutdown.
async fn collect(cluster: Cluster, manifests: Manifests) -> Result<(), String> {
    cluster.wait_for_reports().await;
    let collector = tokio::sync::Mutex::new(Collector::default());
    let pass = || async {
        let mut collector = collector.lock().await;
        match manifests.collect(&mut collector).await {
            Ok(true) => Outcome::RequeueAfter(Duration::ZERO),
            Ok(false) => {
                collector.next_pass().map_or(Outcome::Done, |at| Outcome::RequeueAfter(at.since(clock::now()).duration()))
            }
            Err(error) => {
                tracing::info!(%error, "cannot finish the deletion of a definition or a namespace yet");
                Outcome::Failed
            }
        }
    };
    reconcile::run(cluster.changed(), PERIOD, pass).await
}

const fn is_pull(task: &Task) -> bool {
    matches!(task, Task::Pull(..))
}

impl Reconciler {
    fn pass(&self, agenda: &mut Agenda, time: Timestamp) -> Outcome {
        let ((due, expiry), now) = (agenda.due(&self.cluster.state(), time), env::timer());
        let mut all = self.attempts.lock().ignore_poison();
        all.retain(|task, attempts| attempts.next.is_none() || due.contains(task));
        for task in due {
            let (first, longest) = if is_pull(&task) { PULL_RETRY } else { RETRY };
            all.entry(task).or_insert_with(|| Attempts { backoff: Backoff::new(first, longest), next: Some(now) });
        }
        for pulls in [false, true] {
            let mut group: Vec<_> = all.iter_mut().filter(|(task, _)| is_pull(task) == pulls).collect();
            // The running tasks come first, and then those that have been due for the longest time.
            group.order_by_key(|(_, attempts)| attempts.next);
            for (task, attempts) in group.into_iter().take(RUNNING_MAX) {
                if attempts.next.take_if(|next| *next <= now).is_some() {
                    self.scope.job(self.clone().run(task.clone()));
                }
            }
        }
        let retries = all.values().filter_map(|attempts| attempts.next).filter(|next| *next > now).map(|next| next - now);
        retries.chain(expiry.map(|at| at.since(time).duration())).min().map_or(Outcome::Done, Outcome::RequeueAfter)
    }

    async fn run(self, task: Task) {
        if let Err(error) = self.manifests.run(&task).await {
            tracing::info!(?task, %error, "a task of a manifest has failed");
        }
        if let Some(attempts) = self.attempts.lock().ignore_poison().get_mut(&task) {
            attempts.next = Some(env::timer() + attempts.backoff.next_delay());
        }
        self.cluster.changed().wake();
    }
}
