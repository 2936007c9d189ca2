//! Follows which workloads each virtual service selects, so that a change recomputes only the services that it affects.

use super::selection::{Endpoint, candidates, endpoints_of, may_select};
use crate::planner::cluster_view::ClusterView;
use api::{
    ClusterState, Name,
    plan::{Owner, WorkloadId},
    project::ProjectScope,
    resource::{Kind, Records, Vservice},
};
use std::collections::{BTreeMap, BTreeSet};

/// The workloads that each virtual service may select.
#[derive(Clone, Default)]
pub(crate) struct Tracker {
    records: Records,
    workloads: BTreeMap<Name, BTreeSet<WorkloadId>>,
}

/// A virtual service with the endpoints that get its connections.
pub(crate) struct Resolved<'a> {
    pub spec: &'a Vservice,
    pub endpoints: Vec<Endpoint<'a>>,
}

impl Tracker {
    /// Returns the services whose spec or endpoints may differ, including deleted ones. `changed` must include every workload
    /// that has changed since the last call.
    pub fn update(&mut self, state: &ClusterState, changed: &BTreeSet<WorkloadId>) -> BTreeSet<Name> {
        let mut affected = if self.records.is_same(&state.records) { BTreeSet::new() } else { self.update_specs(state) };
        if self.workloads.is_empty() {
            return affected;
        }
        for workload in changed {
            for (name, spec) in Vservice::in_scope(&state.records, ProjectScope::One(workload.name().project())) {
                let Some(own) = self.workloads.get_mut(name) else { continue };
                let (was_selected, is_selected) = (own.remove(workload), may_select(state, spec, workload.owner()));
                own.extend(is_selected.then(|| workload.clone()));
                affected.extend((was_selected || is_selected).then(|| name.clone()));
            }
        }
        affected
    }

    fn update_specs(&mut self, state: &ClusterState) -> BTreeSet<Name> {
        let old = std::mem::replace(&mut self.records, state.records.clone());
        let names = Vservice::all(&old).chain(Vservice::all(&state.records)).map(|(name, _)| name);
        let differing: BTreeSet<Name> = names.filter(|name| find(&old, name) != find(&state.records, name)).cloned().collect();
        for name in &differing {
            self.workloads.remove(name);
            if let Some(spec) = find(&state.records, name) {
                self.workloads.insert(name.clone(), candidates(state, name.project(), spec).into_iter().map(Owner::id).collect());
            }
        }
        differing
    }

    /// Resolves a service in the state of the last update. Returns `None` if it was deleted.
    pub fn resolve<'a>(&self, view: &ClusterView<'a>, name: &Name) -> Option<Resolved<'a>> {
        let spec = find(&view.state.records, name)?;
        let all = self.workloads.get(name)?.iter().flat_map(|workload| endpoints_of(view, spec, workload.owner()));
        Some(Resolved { spec, endpoints: all.filter(|one| one.ready || spec.unready).collect() })
    }
}

fn find<'a>(records: &'a Records, name: &Name) -> Option<&'a Vservice> {
    Vservice::of(records.get(Kind::Vservice, name)?)
}
