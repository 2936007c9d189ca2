//! The operations that run a backup, prove (test) its newest restore point, and maintain its repository.
//!
//! Each step commits its outcome, so a new manager repeats only the step that was interrupted. An interrupted `save` is not
//! repeated, because it would freeze containers at an unplanned time. The scheduler starts a new run if one is due.

use super::{
    BackupContext, Backups, Completion, expire, maintenance, save, verify,
    work::{MaintenancePlan, Phase, Work},
};
use api::{
    Error, Result,
    operation::{OperationKind, OperationResult},
};
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Creates a restore point.
    Save,
    /// Restores the newest restore point into throw-away containers, and checks them.
    Prove,
    /// Removes expired restore points.
    Prune,
    /// Removes the restore points that a request has chosen, and unused data.
    Remove,
    /// Repairs the repository on request.
    Repair,
}

impl Step {
    const fn phase(self) -> Phase {
        match self {
            Self::Save => Phase::Run,
            Self::Prove => Phase::Proof,
            Self::Prune | Self::Remove => Phase::Prune,
            Self::Repair => Phase::Repair,
        }
    }
}

/// Creates a restore point, runs a proof if one is due, and removes expired restore points.
pub struct BackupRun(pub Backups);

impl BackupRun {
    pub const STEPS: [Step; 3] = [Step::Save, Step::Prove, Step::Prune];

    /// Whether a step has something to do.
    fn is_needed(&self, step: Step, ctx: &Context<Work>) -> Result<bool> {
        let Ok(job) = self.0.backup_of(ctx) else { return Ok(step == Step::Save) };
        Ok(match step {
            Step::Save | Step::Remove | Step::Repair => true,
            Step::Prove => plan::backup::is_proof_due(&job.spec, &job.status()),
            // Do not expire restore points while proofs fail, because the old points may be the only good ones.
            Step::Prune => ctx.data()?.has_written && job.status().proof.is_none_or(|proof| proof.error.is_none()),
        })
    }
}

impl Procedure for BackupRun {
    const KIND: OperationKind = OperationKind::Backup;
    type Step = Step;
    type Data = Work;

    async fn run(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        if self.is_needed(step, ctx)? {
            run_step(&self.0, step, ctx).await?;
        } else if step == Step::Prove && ctx.is_resumed() {
            // An interrupted proof has left its containers, even if the backup has since been changed or deleted.
            let name = ctx.data()?.backup;
            self.0.remove_proofs(|backup| backup == name.as_str()).await?;
        }
        // Restore points still expire after an incomplete run, or a server that stays down would make them accumulate.
        let work = ctx.data()?;
        let has_failed_proof = work.outcomes.get(&Phase::Proof).is_some_and(|proof| proof.error.is_some());
        if step != Step::Prune && work.has_written && !has_failed_proof { Ok(()) } else { work.first_failure() }
    }

    async fn undo(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        undo_step(&self.0, step, ctx, self.is_needed(step, ctx)?).await?;
        if step == Step::Save && ctx.data()?.has_written {
            return Err(Error::failed("the restore point stays in the repository"));
        }
        Ok(())
    }

    fn result(work: &Work) -> OperationResult {
        work.result()
    }
}

/// Runs a proof on request, or when one is due without a run.
pub struct Proof(pub Backups);

impl Procedure for Proof {
    const KIND: OperationKind = OperationKind::BackupProof;
    type Step = Step;
    type Data = Work;

    async fn run(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        run_step(&self.0, step, ctx).await?;
        ctx.data()?.first_failure()
    }

    async fn undo(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        undo_step(&self.0, step, ctx, true).await
    }

    fn result(work: &Work) -> OperationResult {
        work.result()
    }
}

/// Removes restore points, or repairs the repository, on request.
pub struct Maintenance(pub Backups);

impl Procedure for Maintenance {
    const KIND: OperationKind = OperationKind::BackupMaintenance;
    type Step = Step;
    type Data = Work;

    async fn run(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        run_step(&self.0, step, ctx).await?;
        ctx.data()?.first_failure()
    }

    async fn undo(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        undo_step(&self.0, step, ctx, true).await
    }

    fn result(work: &Work) -> OperationResult {
        work.result()
    }
}

/// Runs a step and records its outcome, unless it has one. A failure of the work is such an outcome, and is not returned.
async fn run_step(backups: &Backups, step: Step, ctx: &Context<Work>) -> Result<()> {
    let (work, mut has_written) = (ctx.data()?, false);
    if work.outcomes.contains_key(&step.phase()) {
        return Ok(());
    }
    if step == Step::Save && ctx.is_resumed() {
        let message = format!("backup {} was interrupted by a restart of the manager: repeat the command", work.backup);
        // The manager may have died between the last snapshot and the commit that records it.
        let unrecorded = (!work.has_written).then(|| "if it had saved a restore point, that stays in the repository".to_owned());
        return Err(Error { details: unrecorded.into_iter().collect(), ..Error::failed(message) });
    }
    let mut result = match backups.backup_of(ctx) {
        Ok(job) => in_turn(&job, step, &work.maintenance, &mut has_written).await,
        Err(error) => Err(error),
    };
    if step == Step::Prove {
        let removed = backups.remove_proofs(|backup| backup == work.backup.as_str()).await;
        result = result.and_then(|completion| removed.map(|()| completion));
    }
    if has_written {
        ctx.update(|work| work.has_written = true).await?;
    }
    backups.record_outcome(ctx, step.phase(), result).await
}

async fn in_turn(job: &BackupContext, step: Step, plan: &MaintenancePlan, has_written: &mut bool) -> Result<Completion> {
    if step == Step::Prove {
        // The copies of an interrupted proof mount a scratch directory that is gone.
        job.backups.remove_proofs(|backup| backup == job.name.as_str()).await?;
    }
    let turn = job.take_turn(step.phase()).await?;
    match step {
        Step::Save => job.within(&turn, Box::pin(save::run(job, has_written))).await,
        Step::Prove => job.within(&turn, Box::pin(verify::run(job))).await,
        Step::Prune => job.within(&turn, Box::pin(expire::run(job))).await,
        Step::Remove => job.within(&turn, Box::pin(maintenance::remove(job, plan))).await,
        Step::Repair => job.within(&turn, Box::pin(maintenance::repair(job, plan))).await,
    }
}

/// Removes what an interrupted step has left, and records its cancellation if it had something to do. The agents
/// clean up when their sessions end.
async fn undo_step(backups: &Backups, step: Step, ctx: &Context<Work>, is_needed: bool) -> Result<()> {
    if step == Step::Prove {
        let name = ctx.data()?.backup;
        backups.remove_proofs(|backup| backup == name.as_str()).await?;
    }
    if is_needed && ctx.is_cancelled() {
        backups.record_outcome(ctx, step.phase(), Err(step.phase().cancelled())).await?;
    }
    Ok(())
}
