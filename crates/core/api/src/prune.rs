//! Pruning: the removal of stopped containers, unused volumes and unused images by one operation.

use crate::{
    Error, Name,
    operation::OperationResult,
    view::{ChangeSummary, Pruned},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the route that starts a prune.
pub const PATH: &str = "/v1/prune";

/// A request to remove unused objects. It must name at least one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PruneRequest {
    /// Removes the stopped containers that belong to no job, stack, app or backup, with their files.
    #[serde(default)]
    pub containers: bool,
    /// Keeps system containers, and the containers whose own files include anonymous volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_container_volumes: bool,
    /// Deletes the volumes that nothing mounts, owns or retains when the prune starts, with their data and snapshots.
    #[serde(default)]
    pub volumes: bool,
    /// What to remove of the images. Default: nothing.
    #[serde(default)]
    pub images: Option<ImagePrune>,
    /// The labels that a container or volume must all have, each as `key` or `key=value`. They do not apply to images.
    #[serde(default)]
    pub labels: Vec<String>,
    /// Confirms the loss of data. Without it, a prune that would remove a container or a volume is rejected.
    #[serde(default)]
    pub force: bool,
}

/// What a prune removes of the images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImagePrune {
    /// The content that no name refers to, and that no container or job uses.
    Unnamed,
    /// Also the named images that no container or job uses.
    All,
}

/// The response to a prune request. No operation is started if nothing has to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PruneResponse {
    /// The summary and the operation's id.
    #[serde(flatten)]
    pub change: ChangeSummary,
    /// In a dry run, the report that the operation would have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<PruneReport>,
}

/// What a prune has done. It is the `value` of the operation's result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PruneReport {
    /// The outcome for each selected container.
    #[serde(default)]
    pub containers: Vec<PrunedObject>,
    /// The outcome for each selected volume.
    #[serde(default)]
    pub volumes: Vec<PrunedObject>,
    /// The totals for images.
    #[serde(default)]
    pub images: Pruned,
}

impl PruneReport {
    /// Reads the report from the result of a prune operation.
    pub fn of_result(result: OperationResult) -> Result<Self, Error> {
        crate::json::from_value(result.value.unwrap_or_default())
            .map_err(|error| Error::failed(format!("the result of the prune is not understood: {error}")))
    }
}

/// The outcome of removing one container or volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrunedObject {
    /// The object's name.
    pub name: String,
    /// The server that has or had its data, if any.
    #[serde(default)]
    pub server: Option<Name>,
    /// One line for the removal, followed by warnings. It is empty if the object was not removed.
    #[serde(default)]
    pub summary: Vec<String>,
    /// Why the object was not removed. The prune continues with the other objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Error>,
}
