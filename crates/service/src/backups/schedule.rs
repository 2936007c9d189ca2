//! Starts the backup operations that are due or requested, and records their outcomes.

use super::{BackupContext, Completion, expire, instance, operations::Entry, restore::Restore, save, verify};
use crate::{
    Control, clock,
    http::write::{Decision, change, wait_for_reports},
    state_cache::CachedState,
};
use api::{
    Error, Result,
    backup::{KEY_PREFIX, Outcome, Status},
    cluster::{event::ObjectKind, store_key},
    resource::Kind,
};
use base::reconcile;
use std::time::Duration;

/// The longest time between two passes of the scheduler. A change in the store triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The delay after an outcome could not be stored. The operation is still due, and would otherwise be repeated at once.
const STORE_FAILURE_DELAY: Duration = Duration::from_secs(30);

/// A backup operation.
pub enum Action {
    /// Creates a restore point, runs a proof (test restore) if one is due, and removes expired restore points.
    Run,
    Prove,
    Restore(Box<Restore>),
}

/// Starts the task that runs backup operations when they are due.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("backups", async move {
        wait_for_reports(&own).await;
        // The previous manager may have left the containers of test restores (proofs) behind.
        let _ = instance::remove_proofs(&own, |backup| own.backups.activity(backup).is_none()).await;
        reconcile::run(&own.wake_planner, PERIOD, || start_due_backups(&own)).await
    });
}

async fn start_due_backups(control: &Control) -> reconcile::Outcome {
    let (jobs, mut pause) = (BackupContext::all(control), PERIOD);
    for job in jobs.iter().filter(|job| !job.spec.paused && control.backups.activity(job.name.as_str()).is_none()) {
        let status = job.status();
        let wait = plan::backup::next_run(&job.spec, &status).since(clock::now()).duration();
        match (wait.is_zero(), plan::backup::is_proof_due(&job.spec, &status)) {
            (true, _) => drop(job.start(Action::Run)),
            (false, true) => drop(job.start(Action::Prove)),
            (false, false) => pause = pause.min(wait),
        }
    }
    let cached = control.cache.current();
    let Some(deleted) = cached.backups.keys().find(|name| jobs.iter().all(|job| job.name.as_str() != *name)) else {
        return reconcile::Outcome::RequeueAfter(pause);
    };
    let forgotten =
        change(control, false, |cached| Ok(Decision::default().delete(cached, format!("{KEY_PREFIX}{deleted}")))).await;
    forgotten.map_or(reconcile::Outcome::Failed, |_| reconcile::Outcome::RequeueAfter(Duration::ZERO))
}

impl BackupContext {
    /// Starts an operation in the background, unless the backup is busy.
    pub fn start(&self, work: Action) -> Result<()> {
        let (entry, job) = (self.control.backups.start(&self.name, &self.spec.to)?, self.clone());
        self.control.scope.critical_job("backup", async move {
            if let Err(error) = job.execute(&entry, work).await {
                job.set_activity(format!("cannot store the outcome: {error}"));
                tokio::time::sleep(STORE_FAILURE_DELAY).await;
            }
            job.control.backups.finish(&job.name);
            job.control.wake_planner.wake();
        });
        Ok(())
    }

    async fn execute(&self, entry: &Entry, work: Action) -> Result<()> {
        match work {
            Action::Run => self.run(entry).await,
            Action::Prove => self.prove(entry).await,
            Action::Restore(restore) => {
                let outcome = self.run_step(entry, "restore", Box::pin(restore.run(self))).await;
                self.update_status(|status| status.restore = Some(outcome.clone())).await
            }
        }
    }

    async fn run(&self, entry: &Entry) -> Result<()> {
        let mut has_written = false;
        let outcome = self.run_step(entry, "run", Box::pin(save::run(self, &mut has_written))).await;
        self.update_status(|status| status.run = Some(outcome.clone())).await?;
        if plan::backup::is_proof_due(&self.spec, &self.status()) {
            self.prove(entry).await?;
        }
        // Do not expire restore points while test restores (proofs) fail, because the old points may be the only good ones.
        if !has_written || self.status().proof.is_some_and(|proof| proof.error.is_some()) {
            return Ok(());
        }
        let outcome = self.run_step(entry, "prune", Box::pin(expire::run(self))).await;
        self.update_status(|status| status.expiry = Some(outcome.clone())).await
    }

    async fn prove(&self, entry: &Entry) -> Result<()> {
        let outcome = self.run_step(entry, "proof", Box::pin(verify::run(self))).await;
        instance::remove_proofs(&self.control, |backup| backup == self.name.as_str()).await?;
        self.update_status(|status| status.proof = Some(outcome.clone())).await
    }

    /// Runs one step of a backup operation while holding the repository's lock, and records an event about it. An empty summary
    /// from `work` means that there was nothing to do.
    async fn run_step(&self, entry: &Entry, what: &str, work: impl Future<Output = Result<Completion>>) -> Outcome {
        let (at, limit) = (clock::now(), self.spec.timeout);
        let limited = async {
            let _turn = entry.repository_lock.lock().await;
            self.set_activity(format!("starting the {what}"));
            let late = |_| Error::failed(format!("the {what} did not end within {limit}: raise --timeout"));
            tokio::time::timeout(limit.duration(), work).await.map_err(late)?
        };
        let result = tokio::select! {
            biased;
            () = entry.cancel.cancelled() => Err(Error::failed(format!("the {what} was cancelled"))),
            () = self.wait_until_replaced() => Err(Error::failed("the backup was deleted or changed")),
            result = limited => result,
        };
        let error = result.as_ref().err().cloned();
        let Completion { summary, warnings } = result.unwrap_or_default();
        let summary = Some(summary).filter(|summary| !summary.is_empty());
        let failure =
            error.as_ref().map(|error| [vec![format!("{what} failed: {error}")], error.details.clone()].concat().join("; "));
        // A proof (test restore) would only repeat the warnings of the backup run that it checks.
        let warned = warnings.iter().filter(|_| what != "proof").map(|warning| format!("warning: {warning}"));
        for message in failure.or(summary.clone()).into_iter().chain(warned) {
            self.control.events.record(ObjectKind::Other(Kind::Backup), self.name.as_str(), message);
        }
        Outcome { at, took: clock::now().since(at), summary, error, warnings }
    }

    async fn wait_until_replaced(&self) {
        let is_same = |cached: &CachedState| {
            Self::find(&self.control, &cached.state, &self.name).is_ok_and(|now| now.identity == self.identity)
        };
        let _ = self.control.cache.subscribe().wait_for(|cached| !is_same(cached)).await;
    }

    /// Applies `edit` to the backup's stored status.
    pub(super) async fn update_status(&self, edit: impl Fn(&mut Status)) -> Result<()> {
        let changed = change(&self.control, false, |cached| {
            let mut status = self.status_in(cached);
            edit(&mut status);
            Decision { guards: vec![self.control.leader.guard()], ..Decision::default() }.put(
                cached,
                store_key::for_name(KEY_PREFIX, &self.name),
                &status,
            )
        });
        changed.await.map(drop)
    }
}
