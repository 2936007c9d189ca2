//! The `rollout` operation, which gives the verdict on a job's upgrade or rollback.
//!
//! The planner replaces the instances, and restores the previous revision if the new ones fail. The operation only observes that,
//! so it can be resumed at any point. Cancelling it rolls the job back. It fails if the job stalls, although the planner keeps
//! trying.

use super::stall::StallTimer;
use crate::state::{
    updates::{Interest, Updates},
    view,
};
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Name, Result, Timestamp,
    object::{ObjectKind, ObjectRef},
    operation::{OperationKind, OperationProgress, OperationResult},
    plan::RolloutState,
    spec::JobSpec,
    view::{JobChange, JobView, RolloutResult, UpgradeRequest},
};
use cluster::{CachedState, Cluster, Transaction, operation_record::StoredOperation};
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The shortest and the longest pause between two evaluations of a job. The pause grows with the age of the rollout, because
/// building the view of a large job uses CPU time that its starting instances need.
const PAUSE: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));
/// The longest time between two evaluations, so that the time for which a rollout was paused does not count as a stall.
const MAX_IDLE: Duration = Duration::from_secs(10);

/// The procedure of the `rollout` operation.
pub struct Rollout {
    cluster: Cluster,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Waits until the planner has replaced the instances, or has rolled them back.
    Replace,
}

#[derive(Serialize, Deserialize)]
pub struct Data {
    job: Name,
    /// The job's creation time, which tells it from a later job of the same name.
    created: Timestamp,
    revision: u32,
    /// The id of the operation that took over from this one.
    #[serde(default)]
    superseded_by: Option<String>,
    /// The job's state after a successful rollout.
    #[serde(default)]
    summary: Option<String>,
}

impl Data {
    fn spec<'a>(&self, state: &'a ClusterState) -> Option<&'a JobSpec> {
        state.jobs.get(&self.job).map(AsRef::as_ref).filter(|spec| spec.created == self.created)
    }
}

/// The way in which the wait for a job ended.
enum End {
    /// The job's newest revision has been rolled out, or cannot be.
    Verdict(Box<JobView>, Result<()>),
    /// The job has a newer revision, which the operation with this id follows.
    Superseded(String),
    Deleted,
}

impl Rollout {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone() }
    }

    /// Stages the operation for the newest revision of a job, and returns its id.
    pub fn stage(txn: &mut Transaction, spec: &JobSpec) -> Result<String> {
        let (job, revision) = (spec.name.clone(), spec.revision);
        let start = Start::<Self> {
            target: ObjectRef::new(ObjectKind::Job, &job),
            description: format!("roll out revision {revision} of job {job}"),
            steps: vec![Step::Replace],
            data: Data { job, created: spec.created, revision, superseded_by: None, summary: None },
            secret: None,
        };
        operation::start(txn, start)
    }

    /// Starts an operation for each running upgrade that has none, because an older manager began it.
    pub async fn adopt(cluster: &Cluster) -> Result<()> {
        let actor = Actor::system("rollout");
        let adopted = cluster.transact_now(&actor, false, |txn| {
            let cached = txn.cached();
            for (name, spec) in &cached.state.jobs {
                let rollout = cached.state.job_plans.get(name).and_then(|plan| plan.rollout.as_ref());
                let runs = rollout.is_some_and(|rollout| rollout.to == spec.revision && rollout.state == RolloutState::Running);
                let mut followed = operation::in_progress(&cached, Self::KIND);
                if runs && !cached.state.owners.contains_key(name) && !followed.any(|one| one.view.target.name == name.as_str()) {
                    Self::stage(txn, spec)?;
                }
            }
            Ok(())
        });
        adopted.await.map(drop)
    }

    /// Follows the job's newest revision until there is a verdict, or until this operation is no longer the one to give it.
    async fn follow(&self, ctx: &Context<Data>, data: &Data) -> End {
        let (mut updates, began) = (Updates::new(&self.cluster), base::env::timer());
        let (mut stall, interest) = (StallTimer::start(), Interest::Jobs(vec![data.job.clone()]));
        loop {
            let cached = updates.read();
            if let Some(end) = evaluate(&cached, ctx, data, &mut stall) {
                return end;
            }
            updates.pause((began.elapsed() / 32).clamp(PAUSE.0, PAUSE.1)).await;
            // The channel cannot close, because its sender lives as long as the cluster.
            let _ = tokio::time::timeout(stall.remaining().min(MAX_IDLE), updates.changed(&interest)).await;
        }
    }
}

/// Returns how the wait has ended. Shows the job's progress instead if it has not.
fn evaluate(cached: &CachedState, ctx: &Context<Data>, data: &Data, stall: &mut StallTimer) -> Option<End> {
    let Some(job) = data.spec(&cached.state).and_then(|spec| view::brief_job(&cached.state, &spec.name)) else {
        return Some(End::Deleted);
    };
    if job.spec.revision != data.revision
        && let Some(successor) = successor(cached, ctx.id())
    {
        return Some(End::Superseded(successor));
    }
    let Some(verdict) = job.outcome(JobChange::Revision).or_else(|| stall.check(&job).map(Err)) else {
        ctx.progress(OperationProgress::message(job.progress().1));
        return None;
    };
    Some(End::Verdict(Box::new(job), verdict))
}

/// Returns the id of the newest rollout of the same job, unless that is the operation `id` itself.
fn successor(cached: &CachedState, id: &str) -> Option<String> {
    let own = &cached.operations.get(id)?.view;
    let all = cached.operations.values().filter(|other| other.view.kind == own.kind && other.view.target == own.target);
    let newest = all.max_by_key(|operation| revision_of(operation))?;
    Some(newest.view.id.clone()).filter(|newest| newest != id)
}

/// Returns the revision of a rollout. An operation that has ended has only its result.
fn revision_of(operation: &StoredOperation) -> Option<u32> {
    match &operation.view.result {
        Some(result) => RolloutResult::deserialize(result.value.as_ref()?).ok().map(|result| result.revision),
        None => operation::data_of::<Rollout>(operation).ok().map(|data| data.revision),
    }
}

/// Returns the revision that the planner restores if the upgrade to the job's newest revision fails.
fn previous_revision(state: &ClusterState, spec: &JobSpec) -> u32 {
    match state.job_plans.get(&spec.name).and_then(|plan| plan.rollout.as_ref()) {
        Some(rollout) if rollout.to != spec.revision && rollout.state == RolloutState::Done => rollout.to,
        Some(rollout) => rollout.from,
        None => 1,
    }
}

fn describe(job: &JobView) -> String {
    let (name, revision) = (&job.spec.name, job.active_revision());
    match (job.spec.is_idle(), job.spec.is_task()) {
        (true, _) => {
            format!("job {name} has revision {revision}, and is {}", if job.spec.stopped { "stopped" } else { "scheduled" })
        }
        (false, true) => format!("task {name} has completed revision {revision}"),
        (false, false) => format!("job {name} runs revision {revision}, {}/{} healthy", job.running, job.spec.count),
    }
}

impl Procedure for Rollout {
    const KIND: OperationKind = OperationKind::Rollout;
    type Step = Step;
    type Data = Data;

    async fn run(&self, Step::Replace: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        match self.follow(ctx, &data).await {
            End::Verdict(job, verdict) => {
                verdict?;
                ctx.update(|data| data.summary = Some(describe(&job))).await
            }
            End::Superseded(id) => {
                ctx.update(|data| data.superseded_by = Some(id.clone())).await?;
                let error =
                    Error::conflict(format!("revision {} of job {} was superseded by a newer one", data.revision, data.job));
                Err(error.hint(format!("see: roost operation wait {id}")))
            }
            End::Deleted => Err(Error::conflict(format!("job {} was deleted meanwhile", data.job))),
        }
    }

    /// After a cancellation, waits until the previous revision runs again. After a failure, that is left to the planner.
    async fn undo(&self, Step::Replace: Step, ctx: &Context<Data>) -> Result<()> {
        if !ctx.is_cancelled() {
            return Ok(());
        }
        let End::Verdict(job, verdict) = self.follow(ctx, &ctx.data()?).await else { return Ok(()) };
        match verdict {
            Ok(()) if job.spec.stopped => Ok(()),
            Err(error) if error.kind != Kind::RolledBack => Err(error),
            _ => {
                let details = vec![format!("rolled back: {}", describe(&job))];
                ctx.amend_error(|error| (error.kind, error.details) = (Kind::RolledBack, details.clone())).await
            }
        }
    }

    /// Stages the rollback as the job's next revision, unless the job is gone, has a newer revision or is already going back. A
    /// task is stopped instead, because a rollback would run its previous revision again.
    fn on_cancel(txn: &mut Transaction, Step::Replace: Step, data: &Data) -> Result<()> {
        let state = txn.state();
        let Some(spec) = data.spec(&state).filter(|spec| spec.revision == data.revision) else { return Ok(()) };
        if plan::effective_revision(spec, state.job_plans.get(&spec.name).map(AsRef::as_ref)) != spec.revision {
            return Ok(());
        }
        if spec.schedule.is_none() && spec.task.is_some() {
            return txn.put(&JobSpec { stopped: true, ..spec.clone() });
        }
        let request = UpgradeRequest { rollback: Some(previous_revision(&state, spec)), ..UpgradeRequest::default() };
        let fresh = admit::job::upgrade(&state, spec, &request, txn.now())?;
        txn.actor().may_control(&fresh.template)?;
        txn.put(&fresh)
    }

    fn result(data: &Data) -> OperationResult {
        let value = RolloutResult { revision: data.revision, superseded_by: data.superseded_by.clone() };
        OperationResult {
            summary: data.summary.iter().cloned().collect(),
            warnings: Vec::new(),
            value: api::json::to_value(value).ok(),
        }
    }
}
