//! Deltas of assignments. The manager streams them after one full copy, and the agent's ledger appends them to its journal.

mod network;
mod routes;

pub use crate::patch::Gap;

use super::{AssignedSection, Assignment, NameTable, NetworkAssignment, PodAssignment, ProjectedContent, Route};
use crate::{
    InstanceId, Name,
    cluster::managers::ManagerAddress,
    network::segment::Segment,
    patch::{Patchable, patch_fields, replace_whole},
    spec::PodTemplate,
    volume::{AssignedVolume, shared_storage::AssignedSource},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// One item in the stream of a server's assignments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AssignmentUpdate {
    /// A complete assignment. Every stream starts with one.
    Full(Arc<Assignment>),
    /// The changes since the stream's previous item.
    Delta(Box<AssignmentDelta>),
}

impl AssignmentUpdate {
    /// Returns the generation of the assignment that this update results in.
    pub fn generation(&self) -> u64 {
        match self {
            Self::Full(assignment) => assignment.generation,
            Self::Delta(delta) => delta.generation,
        }
    }

    /// Returns the assignment that this update results in. `last` is the result of the stream's previous item.
    pub fn resolve(self, last: Option<&Assignment>) -> Result<Arc<Assignment>, Gap> {
        match self {
            Self::Full(assignment) => Ok(assignment),
            Self::Delta(delta) => delta.apply(last.ok_or(Gap::Content)?).map(Arc::new),
        }
    }
}

/// The difference between two assignments of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignmentDelta {
    /// The generation that the delta applies to.
    pub base: u64,
    /// The generation of the result. It equals `base` if an acknowledged assignment is repeated.
    pub generation: u64,
    /// A patch for each field of the assignment that changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, serde_json::Value>>")]
    changes: Option<AssignmentPatch>,
}

impl AssignmentDelta {
    /// Computes the delta from `old` to `new`. Parts that they share in memory are not read. A caller that knows a field to be
    /// unchanged may leave it empty in both.
    pub fn between(old: &Assignment, new: &Assignment) -> Self {
        Self { base: old.generation, generation: new.generation, changes: old.patch_to(new) }
    }

    /// Whether the delta changes nothing except, possibly, the assignment's generation.
    pub const fn is_empty(&self) -> bool {
        self.changes.is_none()
    }

    /// Returns the assignment that follows `old`. The two share their unchanged pods, names, peers, routes and templates.
    pub fn apply(&self, old: &Assignment) -> Result<Assignment, Gap> {
        let mut new = old.clone();
        self.apply_in_place(&mut new).map(|()| new)
    }

    /// Applies the delta without copying the assignment, which must be discarded after an error.
    pub fn apply_in_place(&self, assignment: &mut Assignment) -> Result<(), Gap> {
        if assignment.generation != self.base {
            return Err(Gap::Generation { expected: self.base, found: assignment.generation });
        }
        assignment.generation = self.generation;
        self.changes.iter().try_for_each(|changes| assignment.apply_patch(changes))
    }
}

patch_fields!(Assignment => AssignmentPatch {
    replaced { server: Name, replaced: bool, keyring: Vec<String>, managers: Arc<Vec<ManagerAddress>> }
    patched {
        network: NetworkAssignment,
        networks: BTreeMap<Name, Segment>,
        pods: imbl::OrdMap<InstanceId, PodAssignment>,
        templates: BTreeMap<String, Arc<PodTemplate>>,
        volumes: BTreeMap<String, AssignedVolume>,
        given: BTreeMap<String, ProjectedContent>,
        shared: BTreeMap<Name, AssignedSource>,
        names: NameTable,
        routes: Vec<Route>,
        sections: BTreeMap<String, AssignedSection>,
    }
    ignored { generation }
});

replace_whole!(PodAssignment, PodTemplate, AssignedVolume, ProjectedContent, AssignedSource, AssignedSection);

#[cfg(test)]
mod tests;
