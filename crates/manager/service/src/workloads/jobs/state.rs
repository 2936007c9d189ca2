//! Stops, starts and restarts jobs, and pauses and resumes their rollouts.

use super::{Jobs, Rollout, find};
use admit::Actor;
use api::{
    ClusterState, Error, InstanceId, Name, Result,
    plan::{Owner, RolloutState, Wanted},
    spec::JobSpec,
    view::ChangeSummary,
};
use cluster::Transaction;

/// A change to a job that leaves its settings as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// Removes the instances, and starts no more scheduled runs.
    Stop,
    /// Undoes a stop.
    Start,
    /// Replaces every instance, or runs a task again.
    Restart,
    /// Starts no further batch of the rollout in progress.
    Pause,
    /// Undoes a pause.
    Resume,
}

impl Jobs {
    /// Changes a job's state. The summary of a restart names the operation that gives the verdict.
    pub async fn change_state(&self, actor: &Actor, name: &Name, change: StateChange, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.transact(actor, dry_run, |txn| stage(txn, name, change)).await
    }
}

/// Stages the replacement of one instance of a job. The instance stops at once, whatever the job's limits are, and this does not
/// count as a failure. A slot that has completed does not run again. Stages nothing if the instance is stopping already.
pub fn stage_replacement(txn: &mut Transaction, name: &Name, instance: InstanceId) -> Result<()> {
    let state = txn.state();
    let (spec, placements) = (find(&state, name)?, state.placements_of(Owner::Job(name)));
    let Some(placement) = placements.iter().find(|one| one.id == instance) else {
        return Err(Error::not_found(format!("job {name} has no instance {instance}")));
    };
    if placement.wanted != Wanted::Run || spec.replaced.contains(&instance) {
        return Ok(());
    }
    let pending = placements.iter().filter(|one| one.wanted == Wanted::Run && spec.replaced.contains(&one.id));
    let replaced = pending.map(|one| one.id).chain([instance]).collect();
    txn.note(format!("replace {name}/{}", placement.slot));
    txn.put(&JobSpec { replaced, ..JobSpec::clone(spec) })
}

fn stage(txn: &mut Transaction, name: &Name, change: StateChange) -> Result<()> {
    let state = txn.state();
    let spec = find(&state, name)?.as_ref();
    if change != StateChange::Stop {
        admit::job::check_not_run(spec)?;
    }
    let (fresh, action, already) = match change {
        StateChange::Stop => (JobSpec { stopped: true, ..spec.clone() }, "stop", "stopped"),
        StateChange::Start => (JobSpec { stopped: false, ..spec.clone() }, "start", "not stopped"),
        StateChange::Restart => (admit::job::restart(&state, spec, txn.now())?, "restart", "restarted"),
        StateChange::Pause if !is_rolling_out(&state, spec) => {
            return Err(Error::conflict(format!("job {name} has no rollout in progress"))
                .hint(format!("to stop its instances or its schedule: roost job stop {name}")));
        }
        StateChange::Pause => (JobSpec { paused: true, ..spec.clone() }, "pause the rollout of", "paused"),
        StateChange::Resume => (JobSpec { paused: false, ..spec.clone() }, "resume the rollout of", "not paused"),
    };
    if fresh == *spec {
        txn.note(format!("job {name} is {already}"));
        return Ok(());
    }
    txn.note(format!("{action} job {name}"));
    // A rule may have stored a count that does not fit, and the user cannot lower it.
    if admit::job::needs_placement(spec, &fresh) && plan::autoscale::rule_of(&state, name).is_none() {
        txn.require_placement(name);
    }
    txn.put(&fresh)?;
    if change == StateChange::Restart {
        Rollout::stage(txn, &fresh)?;
    }
    Ok(())
}

/// Whether the job's instances are being replaced in batches, or are about to be.
fn is_rolling_out(state: &ClusterState, spec: &JobSpec) -> bool {
    let rollout = state.job_plans.get(&spec.name).and_then(|plan| plan.rollout.as_ref());
    let is_open =
        rollout.map_or(spec.revision != 1, |rollout| rollout.to != spec.revision || rollout.state == RolloutState::Running);
    is_open && !spec.is_task() && !spec.stopped
}
