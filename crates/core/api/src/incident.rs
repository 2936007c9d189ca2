//! Incidents: what is wrong now, grouped by its cause. Unlike an alert, an incident has no delay and is not stored.

use crate::{
    Name,
    alert::Condition,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns the [`IncidentReport`].
pub const PATH: &str = "/v1/alerts/incidents";

/// The result of the leader's latest check for alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentReport {
    /// The incidents, most serious first.
    pub incidents: Vec<Incident>,
    /// The sites that pass their checks, or have answered a visitor in the last five minutes. None of them fails its checks.
    #[serde(default)]
    pub answering_sites: Vec<ObjectRef>,
}

/// One cause with all its effects in a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Incident {
    /// The effect that users feel most, followed by its cause.
    pub summary: String,
    /// The details of the cause.
    pub cause: String,
    /// The effects.
    pub consequences: Vec<String>,
    /// The command to run next.
    pub next_command: String,
    /// The name of the project.
    pub project: String,
    /// The id of that project.
    pub project_id: ProjectId,
    /// The kind of the cause. The incident's alert has the same condition and object.
    pub condition: Condition,
    /// The object that has the cause.
    pub object: ObjectRef,
    /// The other objects that have one of the effects.
    pub affected: Vec<ObjectRef>,
    /// The stacks that own any of these objects.
    pub stacks: Vec<Name>,
    /// Whether a site or a database fails its users.
    pub is_outage: bool,
    /// The job or container whose explanation completes the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<Name>,
    /// The database whose replica `next_command` promotes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<Name>,
}

impl Incident {
    /// Whether the incident says more than the diagnosis of its one object does.
    pub fn has_effects(&self) -> bool {
        self.is_outage || !self.affected.is_empty()
    }

    /// Returns the object that has the cause, and then the affected ones.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        std::iter::once(&self.object).chain(&self.affected)
    }

    /// Whether this object has the cause or one of the effects.
    pub fn includes(&self, kind: ObjectKind, name: &str) -> bool {
        self.objects().any(|object| object.kind == kind && object.name == name)
    }

    /// Whether an object of any kind or a stack with this name is involved.
    pub fn concerns(&self, name: &str) -> bool {
        self.objects().any(|object| object.name == name)
            || self.stacks.iter().chain(&self.workload).any(|one| one.as_str() == name)
    }

    /// Returns the lines that a terminal shows.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.summary.clone()];
        lines.extend((!self.cause.is_empty()).then(|| format!("  cause: {}", self.cause)));
        lines.extend(self.consequences.iter().map(|effect| format!("  effect: {effect}")));
        lines.push(format!("  next: {}", self.next_command));
        lines
    }
}
