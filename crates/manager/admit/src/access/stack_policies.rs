//! Keeps a stack's token from escaping a policy by dropping a label, or by moving its code to a workload without that label.

use super::stack_uses::{Boundary, shown};
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    project::{ProjectId, ProjectScope},
    resource::Policy,
};
use std::collections::{BTreeMap, BTreeSet};

/// The policies that limit a workload because of its labels. Each either selects it, or excludes it from the peer at that position.
type Limits<'a> = BTreeSet<(&'a Name, Option<usize>)>;

fn limits<'a>(state: &'a ClusterState, project: ProjectId, labels: &BTreeMap<String, String>) -> Limits<'a> {
    let mut all = BTreeSet::new();
    for (name, policy) in Policy::in_scope(&state.records, ProjectScope::All) {
        let is_own = name.project() == project;
        if is_own && !policy.selector.0.is_empty() && policy.selector.matches(labels) {
            all.insert((name, None));
        }
        let peers = policy.rules().flat_map(|rule| &rule.peers).filter(|peer| is_own || peer.projects.is_some());
        for (position, peer) in peers.enumerate() {
            if peer.selector.0.iter().any(|one| one.accepts(None) && !one.accepts(labels.get(&one.key).map(String::as_str))) {
                all.insert((name, Some(position)));
            }
        }
    }
    all
}

fn workloads<'a>(stack: &'a Boundary<'_>) -> BTreeMap<&'a ObjectRef, Limits<'a>> {
    let mut all = BTreeMap::new();
    for object in &stack.members {
        let template = match object.kind {
            ObjectKind::Job => stack.state.jobs.get(object.name.as_str()).map(|job| &job.template),
            ObjectKind::Container => stack.state.containers.get(object.name.as_str()).map(|spec| &spec.template),
            _ => None,
        };
        all.extend(template.map(|pod| (object, limits(stack.state, ProjectId::of(&object.name), &pod.labels))));
    }
    all
}

/// Describes how a change would escape a policy. The policy is not named, because it may belong to another project.
pub(super) fn find_escape(old: &Boundary<'_>, new: &Boundary<'_>) -> Option<String> {
    let (before, after) = (workloads(old), workloads(new));
    for (object, own) in &after {
        let is_limited = match before.get(object) {
            Some(earlier) => earlier.is_subset(own),
            None => before.is_empty() || before.values().any(|other| other.is_subset(own)),
        };
        if !is_limited {
            return Some(format!("run {} without the labels by which a policy limits the stack", shown(object)));
        }
    }
    // Otherwise the next change could add the workload again without its labels.
    let (last, _) =
        before.iter().find(|(_, earlier)| !earlier.is_empty() && !after.values().any(|own| earlier.is_subset(own)))?;
    Some(format!("remove {}, which is the last with the labels by which a policy limits the stack", shown(last)))
}
