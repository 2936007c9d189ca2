//! Keeps the history of a workload's pod templates.

use super::stored::{ManifestId, set};
use api::{ClusterState, Timestamp, resource::manifest::ManifestRevision, spec::JobSpec};
use kubemap::names::{HASH_LABEL, template_hash};
use kubeobject::Kind;
use serde_json::{Value, json};
use std::{collections::BTreeSet, sync::Arc};

pub(super) const REVISION: &str = "deployment.kubernetes.io/revision";
const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";
/// The most earlier revisions, whatever `revisionHistoryLimit` says, because all of them are in one record.
const HISTORY_MAX: u64 = 50;

/// Returns the revisions to store with a document, and annotates a Deployment with the number of the current one.
pub(super) fn advance(state: &ClusterState, id: &ManifestId, document: &mut Value, now: Timestamp) -> Vec<ManifestRevision> {
    let Some(template) = id.kind.pod_template().and_then(|pointer| document.pointer(pointer)) else { return Vec::new() };
    let mut all = id.manifest(state).map(|before| before.revisions.clone()).unwrap_or_default();
    let (hash, number) = (template_hash(template), all.last().map_or(1, |last| last.number + 1));
    if all.last().is_none_or(|last| last.hash != hash && document["spec"]["paused"] != true) {
        let earlier = all.iter().position(|old| old.hash == hash).map(|at| all.remove(at));
        let (cause, created) = earlier.map_or((None, now), |old| (old.cause, old.created));
        let template = if id.kind == Kind::Pod { json!({"metadata": {}, "spec": template["spec"]}) } else { template.clone() };
        all.push(ManifestRevision { number, hash: hash.clone(), template: Arc::new(template), cause, created });
    }
    if let Some(last) = all.last_mut() {
        if let Some(cause) = document["metadata"]["annotations"][CHANGE_CAUSE].as_str().filter(|_| last.hash == hash) {
            last.cause = Some(cause.to_owned());
        }
        if id.kind == Kind::Deployment {
            set(document, &["metadata", "annotations", REVISION], last.number.to_string().into());
        }
    }
    let limit = document["spec"]["revisionHistoryLimit"].as_u64().unwrap_or(0).min(HISTORY_MAX) as usize;
    let recent = all.split_off(all.len().saturating_sub(limit + 1));
    let job = id.job().ok().and_then(|name| state.jobs.get(&name)).filter(|_| !all.is_empty());
    let used = job.map(|job| hashes_in_use(state, job)).unwrap_or_default();
    all.into_iter().filter(|old| used.contains(&old.hash)).chain(recent).collect()
}

/// Returns the hashes of the template in force, and of those that a job's instances and runs have.
fn hashes_in_use(state: &ClusterState, job: &JobSpec) -> BTreeSet<String> {
    let mut numbers: BTreeSet<u32> = state.placed_revisions(&job.name);
    numbers.insert(plan::effective_revision(job, state.job_plans.get(&job.name).map(AsRef::as_ref)));
    let runs = plan::workload::runs::of_job(state, &job.name).into_iter().map(|run| &run.template);
    let templates = numbers.into_iter().filter_map(|number| plan::template_of(job, number)).chain(runs);
    templates.filter_map(|template| template.labels.get(HASH_LABEL).cloned()).collect()
}
