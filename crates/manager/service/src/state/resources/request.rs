//! A request to store a resource, before and after the checks that precede its transaction.

use super::ResourceId;
use crate::{
    managed::databases::Restart,
    state::records::{self, next_version, promotion::Promotion},
};
use api::{
    ClusterState, Result,
    project::ProjectId,
    resource::{Record, Spec},
    view::SummaryLine,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The query parameters for creating or updating a resource.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Putting")]
pub struct PutOptions {
    /// Write only if the stored resource has this generation; 0 means that it must not exist yet. Default: no condition.
    #[serde(default)]
    pub generation: Option<u64>,
    /// For a database: promote the replica even if it lacks transactions of the stopped primary. Those transactions are lost.
    #[serde(default)]
    pub force: bool,
    /// For a load balancer or web server: accept new backends whose job, container or service does not exist yet.
    #[serde(default)]
    pub allow_missing: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to create or update a resource.
pub struct PutRequest {
    pub id: ResourceId,
    /// The spec, as the JSON of its kind.
    pub spec: serde_json::Value,
    pub options: PutOptions,
}

/// A resource that has passed the checks that cannot run inside a transaction. Its secrets are encrypted.
pub struct Prepared {
    pub(super) id: ResourceId,
    /// The project whose sites are replaced, if the resource is a shared web server.
    pub(super) tenant: ProjectId,
    pub(super) spec: Spec,
    pub(super) options: PutOptions,
    /// The stored name of the image of Roost's own binary, if the resource runs it.
    pub(super) own_image: Option<String>,
    /// The promotion of a database's replica that was checked or forced.
    pub(super) promotion: Option<Promotion>,
    pub(super) restart: Restart,
    /// What the provider of a fleet has answered.
    pub(super) fleet: Option<crate::infrastructure::fleets::admission::Checked>,
    /// Further lines for the summary.
    pub(super) notes: Vec<SummaryLine>,
}

impl Prepared {
    pub const fn id(&self) -> &ResourceId {
        &self.id
    }

    /// Returns the next version of the resource's record, before admission.
    pub(super) fn next(&self, state: &ClusterState) -> Result<Record> {
        let before = self.id.stored(state);
        let spec = admit::sites::merged(self.tenant, self.spec.clone(), before)?;
        next_version(before, &self.id.name, records::with_digests(state, spec, before)?, self.options.generation)
    }
}
