//! The operation that restores an object from a backup.
//!
//! A new manager continues a restore from the same restore point. A restore that fails or is cancelled deletes nothing: what it
//! has already put in place stays there, and its error says so.

use super::{
    Restore, Scope,
    install::{Installer, restore_records},
};
use crate::storage::backups::{
    BackupContext, Backups, Completion, instance,
    lineage::SETTLED_FIELD,
    session::Session,
    work::{Phase, Restored, Turn, Work},
};
use api::{
    ClusterState, Error, Result,
    cluster::server::Liveness,
    operation::{OperationKind, OperationResult},
};
use base::sync::IgnorePoison as _;
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{collections::BTreeMap, sync::Mutex};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Waits until no other operation uses the repository.
    Queue,
    /// Restores the images that the cluster no longer has.
    Images,
    /// Fetches and verifies the data on each target server.
    Download,
    /// Writes the configs, secrets, volumes or files.
    Install,
    /// Creates the container, job or database.
    Create,
    /// Removes the scratch directories, and records the outcome in the backup's status.
    Finish,
}

/// What a restore holds in memory from one step to the next.
struct Held {
    turn: Turn,
    /// The sessions whose scratch directories have the fetched data, in the order of the deliveries.
    sessions: Vec<Session>,
}

/// The procedure of a restore.
pub struct RestoreRun {
    backups: Backups,
    /// By operation id. A step takes its entry out while it runs, so a step that fails or is dropped releases everything.
    held: Mutex<BTreeMap<String, Held>>,
}

impl RestoreRun {
    pub fn new(backups: &Backups) -> Self {
        Self { backups: backups.clone(), held: Mutex::default() }
    }

    pub fn steps(restore: &Restore) -> Vec<Step> {
        let own: &[Step] = match &restore.scope {
            Scope::Workload(workload) if workload.template().is_some() => {
                &[Step::Images, Step::Download, Step::Install, Step::Create]
            }
            Scope::Workload(_) if restore.instance.is_some() => &[Step::Download, Step::Install, Step::Create],
            Scope::Workload(_) => &[Step::Download, Step::Install],
            Scope::Record(_) | Scope::Files(_) => &[Step::Install],
        };
        [&[Step::Queue], own, &[Step::Finish]].concat()
    }

    fn take_held(&self, ctx: &Context<Work>) -> Option<Held> {
        self.held.lock().ignore_poison().remove(ctx.id())
    }

    async fn finish(&self, ctx: &Context<Work>, restore: &Restore) -> Result<()> {
        for session in self.take_held(ctx).map(|held| held.sessions).unwrap_or_default() {
            session.close().await;
        }
        if restore.settles {
            ctx.update(|work| work.restored.is_settled = true).await?;
        }
        let completion = restore.completion(ctx.data()?.restored);
        self.backups.record_outcome(ctx, Phase::Restore, Ok(completion)).await
    }
}

impl Procedure for RestoreRun {
    const KIND: OperationKind = OperationKind::Restore;
    type Step = Step;
    type Data = Work;

    async fn run(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        let restore = plan_of(ctx)?;
        if step == Step::Finish {
            return self.finish(ctx, &restore).await;
        }
        let (held, job) = (self.take_held(ctx), self.backups.backup_of(ctx)?);
        let Held { turn, mut sessions } = match held {
            Some(held) => held,
            None => Held { turn: job.take_turn(Phase::Restore).await?, sessions: Vec::new() },
        };
        if ctx.is_resumed() {
            // The manager's own agent may have restarted with it.
            instance::wait_for_state(job.cluster(), |state| restore.has_live_servers(state)).await;
        }
        job.within(&turn, Box::pin(restore.run_step(step, &job, ctx, &mut sessions))).await?;
        self.held.lock().ignore_poison().insert(ctx.id().to_owned(), Held { turn, sessions });
        Ok(())
    }

    async fn undo(&self, step: Step, ctx: &Context<Work>) -> Result<()> {
        drop(self.take_held(ctx));
        if step != Step::Queue {
            let left = plan_of(ctx)?.left_in_place(step, &ctx.data()?.restored);
            return left.map_or(Ok(()), |left| Err(Error::failed(left)));
        }
        let error = match ctx.error().cloned() {
            Some(error) if !ctx.is_cancelled() => error,
            error => Error { details: error.map(|error| error.details).unwrap_or_default(), ..Phase::Restore.cancelled() },
        };
        self.backups.record_outcome(ctx, Phase::Restore, Err(error)).await
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Finish
    }

    fn result(work: &Work) -> OperationResult {
        let mut result = work.result();
        if work.restored.is_settled
            && let Some(Value::Object(outcome)) = result.value.as_mut().and_then(|outcomes| outcomes.get_mut(0))
        {
            outcome.insert(SETTLED_FIELD.to_owned(), Value::Bool(true));
        }
        result
    }
}

fn plan_of(ctx: &Context<Work>) -> Result<Restore> {
    ctx.secret()?.ok_or_else(|| Error::failed("the operation lacks the plan of its restore"))
}

impl Restore {
    async fn run_step(&self, step: Step, job: &BackupContext, ctx: &Context<Work>, sessions: &mut Vec<Session>) -> Result<()> {
        let done = ctx.data()?.restored;
        match &self.scope {
            Scope::Workload(workload) => {
                let installer = Installer { job, ctx, point: &self.point, at: self.at, rest: workload.remaining(&done) };
                match step {
                    Step::Images => installer.restore_images().await,
                    Step::Download => installer.download(sessions).await,
                    Step::Install => installer.install(sessions).await,
                    Step::Create => match &self.instance {
                        Some(instance) => instance.create(job, ctx).await,
                        None => installer.create(sessions).await,
                    },
                    Step::Queue | Step::Finish => Ok(()),
                }
            }
            Scope::Record(record) if step == Step::Install => restore_records(job, ctx, std::slice::from_ref(&**record)).await,
            Scope::Files(files) if step == Step::Install && !done.is_complete => {
                let Completion { warnings, .. } = files.run(job, ctx.is_resumed()).await?;
                ctx.update(|work| (work.restored.is_complete, work.restored.warnings) = (true, warnings.clone())).await
            }
            Scope::Record(_) | Scope::Files(_) => Ok(()),
        }
    }

    fn has_live_servers(&self, state: &ClusterState) -> bool {
        let is_alive = |server| state.liveness(server) == Liveness::Alive;
        match &self.scope {
            Scope::Workload(workload) => workload.deliveries.iter().all(|delivery| is_alive(&delivery.server)),
            Scope::Files(files) => is_alive(files.server()),
            Scope::Record(_) => true,
        }
    }

    fn completion(&self, done: Restored) -> Completion {
        let remarks = match &self.scope {
            Scope::Workload(workload) => match &workload.job {
                Some(job) => format!("; it is scaled to {}", job.spec.count),
                None if workload.container.is_some() => "; it is stopped".to_owned(),
                None => String::new(),
            },
            Scope::Record(_) if done.records.is_empty() => "; it had that value already".to_owned(),
            Scope::Record(_) | Scope::Files(_) => String::new(),
        };
        Completion {
            summary: format!("restored {}{remarks}", self.summary()),
            warnings: [self.warnings.clone(), done.warnings].concat(),
        }
    }

    /// Describes what a step of a restore that has stopped leaves in the cluster.
    fn left_in_place(&self, step: Step, done: &Restored) -> Option<String> {
        match (step, &self.scope) {
            (Step::Install, Scope::Files(files)) => done.is_complete.then(|| format!("{} is restored", files.summary())),
            (Step::Install, _) => {
                let all = done.records.iter().cloned().chain(done.installed.iter().map(ToString::to_string));
                let unsure = done.installing.iter().map(|volume| format!("{volume} may have been overwritten"));
                let lines: Vec<_> = all.map(|object| format!("{object} is restored")).chain(unsure).collect();
                (!lines.is_empty()).then(|| lines.join(", "))
            }
            (Step::Create, Scope::Workload(workload)) => done.created.map(|_| match done.is_complete {
                true => format!("{} is restored", workload.target),
                false => format!("{} lacks its saved files, so restore it again with --replace", workload.target),
            }),
            _ => None,
        }
    }
}
