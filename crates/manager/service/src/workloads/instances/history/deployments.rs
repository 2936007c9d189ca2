//! Finds the deployments in a period. A job's spec has the exact times of its last few revisions. An earlier deployment is marked
//! at the start of the step in which its revision appeared on a server.

use super::merge::{Period, Revisions};
use api::{Timestamp, collections::Order as _, history::DeploymentMark, spec::JobSpec};
use std::{collections::BTreeMap, sync::Arc};

/// The most marks in a response. The newest are kept.
const MARKS_MAX: usize = 1_000;

/// Returns the deployments of the jobs, oldest first. Both maps have the keys of the jobs' rows.
pub fn marks(jobs: &BTreeMap<String, Arc<JobSpec>>, seen: &BTreeMap<String, Revisions>, period: Period) -> Vec<DeploymentMark> {
    let mut marks = Vec::new();
    for (key, job) in jobs {
        let mut all = from_spec(job);
        for (index, revision) in seen.get(key).map(appearances).unwrap_or_default() {
            if !all.iter().any(|(at, known)| *known == revision && *at < period.start_of(index + 1)) {
                all.push((period.start_of(index), revision));
            }
        }
        all.retain(|(at, _)| (period.start_of(0)..period.start_of(period.count)).contains(at));
        marks.extend(
            all.into_iter().map(|(at, revision)| DeploymentMark { at, label: format!("{} revision {revision}", job.name) }),
        );
    }
    marks.order_by_key(|mark| mark.at);
    marks.split_off(marks.len().saturating_sub(MARKS_MAX))
}

/// Returns when revisions began. A restored revision leaves the history, so only consecutive numbers are known to be successors.
fn from_spec(job: &JobSpec) -> Vec<(Timestamp, u32)> {
    let pairs = job.history.iter().zip(job.history.iter().skip(1));
    let earlier =
        pairs.filter(|(old, new)| old.revision.checked_add(1) == Some(new.revision)).map(|(old, new)| (old.until, new.revision));
    let first = (!job.history.is_empty()).then_some((job.created, 1));
    first.into_iter().chain(earlier).chain([(job.revised(), job.revision)]).collect()
}

/// Returns each revision that did not run in the previous measured step, with the index of its step.
fn appearances(seen: &Revisions) -> Vec<(u64, u32)> {
    // The oldest revision of the first step may have been deployed before the period.
    let mut before = seen.values().flatten().take(1).copied().collect();
    let mut all = Vec::new();
    for (index, revisions) in seen {
        all.extend(revisions.difference(&before).map(|revision| (*index, *revision)));
        before = revisions.clone();
    }
    all
}
