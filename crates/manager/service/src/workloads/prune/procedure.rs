//! The steps of a prune. Nothing that a step has removed can be restored, so a cancellation only stops further removals.

use super::{
    Prune,
    selection::{Candidate, Kind},
};
use crate::images::{PruneLock, stage_unused_names};
use api::{
    ClusterState, Error, Result,
    operation::{OperationKind, OperationProgress, OperationResult},
    project::ProjectScope,
    prune::{ImagePrune, PruneReport, PrunedObject},
};
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

/// The number of removals whose outcomes are stored together. Each commit rewrites the whole operation.
const BATCH_SIZE: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Containers,
    Volumes,
    Images,
}

impl Step {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Containers => "containers",
            Self::Volumes => "volumes",
            Self::Images => "images",
        }
    }

    /// Returns the kind of the selected objects that the step removes, if it has any.
    const fn kind(self) -> Option<Kind> {
        match self {
            Self::Containers => Some(Kind::Container),
            Self::Volumes => Some(Kind::Volume),
            Self::Images => None,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Data {
    /// The selected objects that have no outcome in the report yet.
    pub pending: Vec<Candidate>,
    pub images: Option<ImagePrune>,
    /// The time after which no further attempt is made to take the prune lock.
    pub transfer_timeout: Duration,
    pub report: PruneReport,
}

impl Data {
    /// Returns the steps that have something to do.
    pub fn steps(&self) -> Vec<Step> {
        let has_work = |step: &Step| step.kind().map_or(self.images.is_some(), |kind| !self.pending_of(kind).is_empty());
        [Step::Containers, Step::Volumes, Step::Images].into_iter().filter(has_work).collect()
    }

    fn pending_of(&self, kind: Kind) -> Vec<Candidate> {
        self.pending.iter().filter(|candidate| candidate.kind == kind).cloned().collect()
    }

    fn record(&mut self, outcomes: &[(&Candidate, PrunedObject)]) {
        for (candidate, outcome) in outcomes {
            self.pending.retain(|other| other != *candidate);
            candidate.kind.outcomes(&mut self.report).push(outcome.clone());
        }
    }
}

impl Procedure for Prune {
    const KIND: OperationKind = OperationKind::Prune;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        match step.kind() {
            Some(kind) => self.remove_pending(kind, ctx).await,
            None => self.remove_images(ctx).await,
        }
    }

    /// Completes the report, and fails if the step has removed anything.
    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let count = match step.kind() {
            Some(kind) => {
                let (state, pending) = (self.cluster.state(), ctx.data()?.pending_of(kind));
                let gone = pending.iter().filter(|candidate| candidate.is_present(&state) == Ok(false));
                let outcomes: Vec<_> = gone.map(|candidate| (candidate, candidate.gone())).collect();
                ctx.update(|data| data.record(&outcomes)).await?;
                kind.outcomes(&mut ctx.data()?.report).iter().filter(|outcome| outcome.error.is_none()).count()
            }
            None => ctx.data()?.report.images.names,
        };
        if count == 0 { Ok(()) } else { Err(Error::failed(format!("it has removed {count} of the {}", step.as_str()))) }
    }

    fn result(data: &Data) -> OperationResult {
        let PruneReport { containers, volumes, images } = &data.report;
        let mut result = OperationResult { value: api::json::to_value(&data.report).ok(), ..OperationResult::default() };
        for PrunedObject { name, summary, error, .. } in containers.iter().chain(volumes) {
            result.summary.extend(summary.first().cloned());
            result.warnings.extend(summary.iter().skip(1).cloned());
            result.warnings.extend(error.iter().map(|error| format!("{name} was not removed: {error}")));
        }
        result.summary.extend(data.images.map(|_| format!("{} names removed, {} freed", images.names, images.freed)));
        result
    }
}

/// Returns the content of the image names that a scope has lost.
fn removed_digests(before: &ClusterState, after: &ClusterState, scope: ProjectScope) -> BTreeSet<String> {
    let gone = scope.entries(&before.images).filter(|(name, _)| !after.images.contains_key(*name));
    gone.map(|(_, image)| image.digest.clone()).collect()
}

impl Prune {
    async fn remove_pending(&self, kind: Kind, ctx: &Context<Data>) -> Result<()> {
        // After a manager's start, a volume without a record would appear gone until its server has reported.
        self.cluster.wait_for_reports().await;
        let pending = ctx.data()?.pending_of(kind);
        for batch in pending.chunks(BATCH_SIZE) {
            let mut outcomes = Vec::new();
            for candidate in batch {
                ctx.progress(OperationProgress::message(format!("removing {}", candidate.name)));
                outcomes.push((candidate, self.remove(ctx.actor(), candidate, false).await));
            }
            ctx.update(|data| data.record(&outcomes)).await?;
        }
        Ok(())
    }

    async fn remove_images(&self, ctx: &Context<Data>) -> Result<()> {
        let lock = self.wait_for_transfers(ctx).await?;
        ctx.progress(OperationProgress::message("removing unused content"));
        let before = self.cluster.state();
        let deleted = ctx.transact(|txn, data| {
            data.report.images.names += stage_unused_names(txn, data.images == Some(ImagePrune::All))?;
            Ok(())
        });
        deleted.await?;
        // A sweep would also clear the build caches of other projects.
        if before.projects.has_others() && !ctx.actor().is_admin() {
            drop(lock);
            for digest in removed_digests(&before, &self.cluster.state(), ctx.actor().scope) {
                self.images.remove_unused_content(&digest).await;
            }
            return Ok(());
        }
        let freed = self.images.prune_content(lock).await?;
        ctx.update(|data| data.report.images.freed.0 += freed.0).await
    }

    async fn wait_for_transfers(&self, ctx: &Context<Data>) -> Result<PruneLock> {
        let (began, limit) = (base::env::timer(), ctx.data()?.transfer_timeout);
        loop {
            match self.images.lock_for_pruning().await {
                Err(_) if began.elapsed() < limit => ctx.progress(OperationProgress {
                    blocked: true,
                    ..OperationProgress::message("waiting for image transfers to finish")
                }),
                outcome => return outcome,
            }
        }
    }
}
