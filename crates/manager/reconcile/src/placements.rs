//! Runs the planner: passes the cluster state to [`plan::planner::propose`], and commits the new plans.

use admit::Actor;
use api::object::ObjectRef;
use base::{env::timer, reconcile::Outcome, supervise::Scope, sync::IgnorePoison as _};
use cluster::{CachedState, Cluster, PausedTransactions, clock, pacing};
use service::monitoring::metrics::Meters;
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// The longest time between two passes.
const PERIOD: Duration = Duration::from_secs(2);
/// A longer time between two passes means that the manager was not running, or is far behind.
const STALL: Duration = Duration::from_millis(3_500);
/// How long the planner then waits for the queued reports. Without them, instances would seem to have missed their deadlines.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The number of passes in a row with an outdated plan after which transactions wait for the next pass.
const MAX_PARTIAL_PASSES: u64 = 2;

pub fn start(scope: &Scope, cluster: &Cluster, meters: &Arc<Meters>) {
    let planner = Planner {
        cluster: cluster.clone(),
        meters: Arc::clone(meters),
        planned_sequence: AtomicU64::new(u64::MAX),
        partial_passes: AtomicU64::new(0),
        idle_since: Mutex::new(timer()),
    };
    cluster.cache().set_planned(0);
    scope.component("planner", async move { base::reconcile::run(planner.cluster.changed(), PERIOD, || planner.pass()).await });
}

struct Planner {
    cluster: Cluster,
    meters: Arc<Meters>,
    /// The cache's sequence number, without the changes of manifests, at the last run that needed no follow-up.
    planned_sequence: AtomicU64,
    partial_passes: AtomicU64,
    idle_since: Mutex<Instant>,
}

impl Planner {
    async fn pass(&self) -> Outcome {
        if self.idle_since.lock().ignore_poison().elapsed() > STALL {
            tokio::time::sleep(CATCH_UP).await;
        }
        let outcome = self.plan_changes().await;
        *self.idle_since.lock().ignore_poison() = timer();
        outcome
    }

    /// Runs the planner, unless the cached state is unchanged since the last complete run.
    async fn plan_changes(&self) -> Outcome {
        let is_starved = self.partial_passes.load(Ordering::Relaxed) >= MAX_PARTIAL_PASSES;
        let paused = if is_starved { Some(self.cluster.pause_transactions().await) } else { None };
        let cached = self.cluster.cached();
        let sequence = cached.sequence - cached.manifest_changes;
        if self.planned_sequence.load(Ordering::Relaxed) == sequence {
            self.cluster.cache().set_planned(cached.state.revision);
            return Outcome::Done;
        }
        let outcome = self.replan(&cached, paused).await;
        if outcome == Outcome::Done {
            self.planned_sequence.store(sequence, Ordering::Relaxed);
        }
        outcome
    }

    async fn replan(&self, cached: &CachedState, paused: Option<PausedTransactions<'_>>) -> Outcome {
        let plan = || plan::propose_with_baseline(&cached.state, clock::now(), plan::planner::seed::tie_seed(&cached.state));
        let ((proposal, baseline), cost) = pacing::compute(&cached.state, plan);
        self.cluster.cache().set_baseline(baseline);
        self.meters.record_plan(cost.took);
        let committed = match self.cluster.commit_plans(cached, &proposal).await {
            Ok(committed) => committed,
            Err(error) => {
                tracing::error!(%error, details = ?error.details, "plan not committed");
                return Outcome::Failed;
            }
        };
        drop(paused);
        if !committed.is_partial {
            self.cluster.cache().set_planned(cached.state.revision);
        }
        let partial_passes = if committed.is_partial { self.partial_passes.load(Ordering::Relaxed) + 1 } else { 0 };
        self.partial_passes.store(partial_passes, Ordering::Relaxed);
        for note in proposal.notes.into_iter().filter(|note| committed.written.contains(&note.name)) {
            self.cluster.record(&Actor::system("planner"), ObjectRef::new(note.kind, note.name), note.reason, note.message);
        }
        cost.pause().await;
        let again = if committed.is_partial { Some(Duration::ZERO) } else { proposal.requeue_after.map(|span| span.duration()) };
        for (name, error) in &committed.failed {
            tracing::error!(name, %error, details = ?error.details, "plan not committed");
        }
        let again = again.or((!committed.failed.is_empty()).then_some(PERIOD));
        again.map_or(Outcome::Done, Outcome::RequeueAfter)
    }
}
