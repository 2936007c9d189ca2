//! Runs, and the other changes that the manager makes to jobs by itself.
//!
//! A scheduled run is created in the same commit that advances its job's timetable. A manager that takes over therefore sees
//! either both or neither, and never starts a run twice.

use super::{Jobs, find, wall_time};
use admit::{Actor, job::RunTimes};
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    spec::JobSpec,
    view::{JobCreated, RunRequest, RunView},
};
use cluster::Transaction;
use plan::workload::{agenda::Agenda, runs, timetable};

impl Jobs {
    /// Creates a run of a job, and returns the run's name.
    pub async fn start_run(&self, actor: &Actor, name: &Name, request: &RunRequest) -> Result<JobCreated> {
        // The locations of the job's volumes come from the servers' reports.
        self.cluster.wait_for_reports().await;
        let created = self.cluster.transact_with(actor, request.dry_run, |txn| {
            let state = txn.state();
            let run = admit::job::run(&state, find(&state, name)?, request, RunTimes { wall: wall_time(), now: txn.now() })?;
            txn.actor().may_control(&run.template)?;
            txn.note(format!("run job {name} as {}", run.name));
            txn.require_placement(&run.name);
            stage_run(txn, name, &run)?;
            Ok(run.name)
        });
        created.await.map(|(name, changed)| JobCreated { name, changed })
    }

    /// Lists a job's runs, oldest first.
    pub fn runs(&self, name: &Name) -> Result<Vec<RunView>> {
        let state = self.cluster.state();
        Ok(runs::list(&state, find(&state, name)?))
    }

    /// Starts the scheduled runs that are due, deletes old runs, and restores the settings of jobs that were rolled back. Returns
    /// the time until the next scheduled run. A job that fails does not keep the others from being looked after.
    pub async fn maintain(&self, actor: &Actor, agenda: &mut Agenda) -> Result<Option<Span>> {
        let (state, now) = (self.cluster.state(), wall_time());
        let mut outcome = Ok(());
        for name in agenda.due(&state, now) {
            outcome = outcome.and(self.cluster.transact(actor, false, |txn| stage_upkeep(txn, &name)).await.map(drop));
        }
        let next = agenda.next_time(&self.cluster.state());
        outcome.map(|()| next.map(|next| next.since(wall_time())))
    }
}

fn stage_upkeep(txn: &mut Transaction, name: &Name) -> Result<()> {
    let state = txn.state();
    let Some(job) = state.jobs.get(name) else { return Ok(()) };
    if let Some(restored) = plan::with_restored_settings(&state, job) {
        return txn.put(&restored);
    }
    let own = runs::of_job(&state, name);
    runs::expired(&state, &own).into_iter().try_for_each(|run| txn.remove(run))?;
    let active = runs::active_scheduled(&state, &own);
    let Some(mut decision) = timetable::decide(job, active.len(), wall_time()) else { return Ok(()) };
    if decision.replaces {
        active.into_iter().try_for_each(|run| txn.put(&JobSpec { stopped: true, ..run.clone() }))?;
    }
    for at in std::mem::take(&mut decision.start) {
        match scheduled_run(&txn.state(), job, at, txn.now()) {
            Ok(run) => stage_run(txn, name, &run)?,
            Err(Error { message, .. }) => decision.skip(at, &message),
        }
    }
    for skipped in &decision.skipped {
        txn.event(job_ref(name), EventReason::RunSkipped, format!("the run of {} is skipped: {}", skipped.at, skipped.reason));
    }
    txn.put(&JobSpec { timetable: Some(decision.timetable), ..JobSpec::clone(job) })
}

/// Builds the run for a scheduled time. It gets no trial placement, and waits if it fits nowhere.
fn scheduled_run(state: &ClusterState, job: &JobSpec, at: Timestamp, now: Timestamp) -> Result<JobSpec> {
    let run = runs::build(state, job, runs::Trigger::Schedule(at), now)?;
    admit::container::check_name_available(state, &run.name)?;
    admit::references::check(state, &run.template)?;
    plan::quota::check_job(state, &run)?;
    Ok(run)
}

fn stage_run(txn: &mut Transaction, job: &Name, run: &JobSpec) -> Result<()> {
    txn.put(run)?;
    txn.event(job_ref(job), EventReason::RunStarted, format!("run {} started", run.name));
    txn.set_owner(&job_ref(&run.name), &job_ref(job))
}

fn job_ref(name: &Name) -> ObjectRef {
    ObjectRef::new(ObjectKind::Job, name)
}
