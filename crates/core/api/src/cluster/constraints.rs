//! Checks a job's constraints on servers, for the planner and for the translation of Compose files.

use crate::{Name, object::LabelSelector, spec::PlacementRules};
use std::collections::BTreeMap;

/// Whether a job's list of servers, its required labels and its selectors all allow a server. `matches` tests one selector, because
/// selectors also see the implicit labels, which `labels` need not have.
pub fn allows_server(
    rules: &PlacementRules,
    server: &Name,
    labels: &BTreeMap<String, String>,
    matches: impl Fn(&LabelSelector) -> bool,
) -> bool {
    (rules.servers.is_empty() || rules.servers.contains(server))
        && rules.require.iter().all(|(key, value)| labels.get(key) == Some(value))
        && (rules.selectors.is_empty() || rules.selectors.iter().any(matches))
}
