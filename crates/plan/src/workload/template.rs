//! Looks up the pod template of a job's revision, and computes the digest by which assignments refer to a template.

use api::{
    plan::{JobPlan, RolloutState},
    spec::{JobSpec, PodTemplate},
};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// Returns the hex-encoded SHA-256 of the template's JSON, which identifies the template by its content.
pub fn template_digest(template: &PodTemplate) -> String {
    // All map keys in a template are strings, so serialisation cannot fail. If it did, the error text would still differ from any
    // valid JSON.
    let json = serde_json::to_vec(template).unwrap_or_else(|error| error.to_string().into_bytes());
    hex::encode(Sha256::digest(&json))
}

/// Returns the revision that a job's instances should run now: the one in the spec, or the previous one if the upgrade to it
/// failed.
pub fn effective_revision(spec: &JobSpec, plan: Option<&JobPlan>) -> u32 {
    let failed = plan
        .and_then(|plan| plan.rollout.as_ref())
        .filter(|rollout| rollout.to == spec.revision)
        .filter(|rollout| matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack));
    match failed {
        // A rollback is possible only while the old template is still in the job's history.
        Some(rollout) if template_of(spec, rollout.from).is_some() => rollout.from,
        _ => spec.revision,
    }
}

/// Returns the template of one revision of a job, or `None` if that revision is no longer in the job's history.
pub fn template_of(spec: &JobSpec, revision: u32) -> Option<&Arc<PodTemplate>> {
    if revision == spec.revision {
        return Some(&spec.template);
    }
    spec.history.iter().rev().find(|past| past.revision == revision).map(|past| &past.template)
}

/// Whether the slot has run to completion with this revision.
pub(crate) fn is_completed(plan: &JobPlan, slot: u32, revision: u32) -> bool {
    plan.completed.iter().any(|done| (done.slot, done.revision) == (slot, revision))
}
