//! Words the events about a job's new placements.

use super::{Cause, Draft};
use crate::planner::cluster_view::ClusterView;
use std::collections::BTreeMap;

/// The maximum number of instances listed in one event. The rest are only counted.
const MAX_LISTED_INSTANCES: usize = 12;

/// Describes why a new instance replaces an earlier one. Returns `None` for new slots and upgrades.
pub(super) fn describe_cause(cause: &Cause) -> Option<String> {
    match cause {
        Cause::New | Cause::Outdated => None,
        Cause::Failed => Some("the one before failed".to_owned()),
        Cause::Lost(server) => Some(format!("{server} lost")),
        Cause::Unhealthy => Some("the one before is unhealthy".to_owned()),
        Cause::Moved(server) => Some(format!("moved from {server}")),
        Cause::Rebalanced(_) => Some("moved by a rebalance".to_owned()),
    }
}

/// Formats one event message per cause, such as `web/2 → s1, web/5 → s3: s2 lost`.
pub(super) fn notes(draft: &Draft<'_>, view: &ClusterView<'_>, placed: Vec<(u32, usize, Cause)>) -> Vec<String> {
    let mut causes: BTreeMap<Option<String>, Vec<String>> = BTreeMap::new();
    let mut counts: BTreeMap<Option<String>, usize> = BTreeMap::new();
    for (slot, server, cause) in placed {
        let cause = describe_cause(&cause);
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
