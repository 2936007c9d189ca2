//! Runs the planner: passes the cluster state to [`plan::planner::propose`], and commits the new plans.

use admit::Actor;
use api::object::ObjectRef;
use base::{reconcile::Outcome, supervise::Scope};
use cluster::{CachedState, Cluster, clock, pacing};
use service::metrics::Meters;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The longest time between two passes.
const PERIOD: Duration = Duration::from_secs(2);

pub fn start(scope: &Scope, cluster: &Cluster, meters: &Arc<Meters>) {
    let planner = Planner { cluster: cluster.clone(), meters: Arc::clone(meters), planned_sequence: AtomicU64::new(u64::MAX) };
    scope.component("planner", async move { base::reconcile::run(planner.cluster.changed(), PERIOD, || planner.pass()).await });
}

struct Planner {
    cluster: Cluster,
    meters: Arc<Meters>,
    /// The cache's sequence number, without the changes of manifests, at the last run that needed no follow-up.
    planned_sequence: AtomicU64,
}

impl Planner {
    /// Runs the planner, unless the cached state is unchanged since the last complete run.
    async fn pass(&self) -> Outcome {
        let cached = self.cluster.cached();
        let sequence = cached.sequence - cached.manifest_changes;
        if self.planned_sequence.load(Ordering::Relaxed) == sequence {
            return Outcome::Done;
        }
        let outcome = self.replan(&cached).await;
        if outcome == Outcome::Done {
            self.planned_sequence.store(sequence, Ordering::Relaxed);
        }
        outcome
    }

    async fn replan(&self, cached: &CachedState) -> Outcome {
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
