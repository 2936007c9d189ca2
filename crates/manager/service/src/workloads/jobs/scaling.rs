//! Stages the changes to a job's count that come from its autoscaling rule.

use api::{
    Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    spec::JobSpec,
};
use cluster::Transaction;
use plan::{autoscale::rule_of, storage::locality::warnings};

/// Stages a job's new count with its event, and returns the event's message. There is no trial placement: slots that do not fit
/// must wait, so that a fleet can add servers for them.
pub(crate) fn stage_count(txn: &mut Transaction, spec: &JobSpec, count: u32, reason: &str) -> Result<String> {
    let message = match (spec.count, count) {
        (_, 0) => format!("put to sleep: {reason}"),
        (before, _) => format!("scaled from {before} to {count}: {reason}"),
    };
    txn.put(&JobSpec { count, ..spec.clone() })?;
    txn.event(ObjectRef::new(ObjectKind::Job, &spec.name), EventReason::Scaled, message.clone());
    Ok(message)
}

/// Brings a job's count within the limits of the rule that has just been staged.
pub(crate) fn stage_limits(txn: &mut Transaction, name: &Name) -> Result<()> {
    let state = txn.state();
    let Some((spec, rule)) = state.jobs.get(name).zip(rule_of(&state, name)) else { return Ok(()) };
    let count = rule.clamp(spec.count);
    if count == spec.count {
        return Ok(());
    }
    txn.note(format!("scale job {name} from {} to {count}", spec.count));
    txn.notes(warnings::scale_job(&state, &JobSpec { count, ..JobSpec::clone(spec) }, spec.count));
    stage_count(txn, spec, count, &format!("the rule allows {} to {} instances", rule.awake_min(), rule.max))?;
    if let Err(error) = admit::place(&txn.state(), name, txn.now()) {
        txn.warn(format!("{}, so they wait for room; see: roost why {name}", error.message));
    }
    Ok(())
}

/// Wakes a sleeping job whose rule is about to be deleted, because nothing would wake it afterwards.
pub(crate) fn stage_release(txn: &mut Transaction, name: &Name) -> Result<()> {
    let state = txn.state();
    let asleep = state.jobs.get(name).filter(|spec| spec.count == 0);
    let Some((spec, rule)) = asleep.zip(rule_of(&state, name)) else { return Ok(()) };
    txn.note(format!("scale job {name} from 0 to {}", rule.awake_min()));
    stage_count(txn, spec, rule.awake_min(), "its autoscaling rule was deleted").map(drop)
}

/// Wakes a sleeping job that has just got a new revision, so that the planner tries that revision as in any upgrade.
pub(crate) fn stage_trial_start(txn: &mut Transaction, spec: &JobSpec) -> Result<JobSpec> {
    let state = txn.state();
    let Some(rule) = rule_of(&state, &spec.name).filter(|_| spec.count == 0 && !spec.stopped) else { return Ok(spec.clone()) };
    stage_count(txn, spec, rule.awake_min(), "its new revision has to start once")?;
    Ok(JobSpec { count: rule.awake_min(), ..spec.clone() })
}
