//! Words the events about a job's new placements.

use super::{Cause, Draft};
use crate::planner::cluster_view::ClusterView;
use api::plan::ReplacementCause;
use std::collections::BTreeMap;

/// The maximum number of instances listed in one event. The rest are only counted.
const MAX_LISTED_INSTANCES: usize = 12;

/// Returns why a new instance replaces an earlier one, or `None` for new slots and upgrades.
pub(super) fn replacement_cause(cause: &Cause) -> Option<ReplacementCause> {
    match cause {
        Cause::New | Cause::Outdated => None,
        Cause::Failed => Some(ReplacementCause::Failed),
        Cause::Lost(server) => Some(ReplacementCause::Lost(server.clone())),
        Cause::Unhealthy => Some(ReplacementCause::Unhealthy),
        Cause::Moved(server) => Some(ReplacementCause::Moved(server.clone())),
        Cause::Rebalanced(_) => Some(ReplacementCause::Rebalanced),
    }
}

/// Formats one event message per cause, such as `web/2 → s1, web/5 → s3: s2 lost`.
pub(super) fn notes(draft: &Draft<'_>, view: &ClusterView<'_>, placed: Vec<(u32, usize, Cause)>) -> Vec<String> {
    let mut causes: BTreeMap<Option<String>, Vec<String>> = BTreeMap::new();
    let mut counts: BTreeMap<Option<String>, usize> = BTreeMap::new();
    for (slot, server, cause) in placed {
        let cause = replacement_cause(&cause).map(|cause| cause.to_string());
        *counts.entry(cause.clone()).or_default() += 1;
        let named = causes.entry(cause).or_default();
        if named.len() < MAX_LISTED_INSTANCES {
            named.push(format!("{}/{slot} → {}", draft.name, view.servers[server].spec.name));
        }
    }
    let line = |(cause, named): (Option<String>, Vec<String>)| {
        let more = counts.get(&cause).map_or(0, |count| count - named.len());
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        format!("{}{more}{cause}", named.join(", "))
    };
    causes.into_iter().map(line).collect()
}
