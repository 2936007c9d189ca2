//! The request that removes services of a Compose project, and what the manager makes of it.

use super::plan::StackPlan;
use crate::{Name, Span, object::ObjectRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to remove services of a Compose project, and its stack once that has no others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackDownRequest {
    /// The name of the Compose project. The volumes that hold its relative directories start with it, and are never deleted.
    pub compose_project: String,
    /// The services to remove. Default: those that `files` enables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// What the project's files declare. Default: the request is about all services and volumes of the stack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<ComposeFiles>,
    /// The volumes that are marked as external, and are therefore never deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub external_volumes: Vec<String>,
    /// Also deletes the volumes that only the removed services use, and the managed databases once no service is left.
    #[serde(default)]
    pub remove_volumes: bool,
    /// Also removes the services that `files` lacks, whose volumes stay, and the containers of runs. A request that names services
    /// removes only the runs that have ended.
    #[serde(default)]
    pub remove_orphans: bool,
    /// The time between the stop signal and the kill, up to a day. Default: each template's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Span>,
}

/// What the files of a Compose project declare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ComposeFiles {
    /// The services that the active profiles enable, by name.
    pub enabled: BTreeMap<String, ComposeService>,
    /// The names of the other services.
    pub disabled: Vec<String>,
    /// The objects other than jobs that the files translate to.
    pub objects: Vec<ObjectRef>,
    /// The volumes that hold relative directories. Default: all whose names have that form.
    pub directories: Option<Vec<String>>,
}

/// One service in the files of a Compose project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ComposeService {
    /// The job that runs the service, or would run it. The job's anonymous volumes belong to the service.
    pub job: Option<String>,
    /// The other volumes that the service mounts.
    pub volumes: Vec<String>,
}

/// The response to a request that removes services, or to its dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackDownPlan {
    /// Whether the stack exists. A project without a stack can still have volumes.
    pub exists: bool,
    /// Whether the stack itself is deleted.
    pub deletes_stack: bool,
    /// What happens to the objects of the stack. It is absent if the request selects none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<StackPlan>,
    /// The jobs that are stopped with the requested grace period. A dry run lists none.
    pub stopped: Vec<Name>,
    /// The containers of runs that are removed.
    pub runs: Vec<Name>,
    /// The volumes to delete that are not objects of the stack. Only a dry run lists the anonymous volumes that go together with
    /// their jobs and runs. The operation's result lists the volumes that it has deleted as `deleted_volumes`.
    pub volumes: Vec<String>,
    /// One line for each service that stays although the request names none, and one for the containers of runs that stay.
    pub kept_services: Vec<String>,
    /// One line for each volume that stays because something else uses it.
    pub kept_volumes: Vec<String>,
    /// The id of the operation that carries the request out. It is absent for a dry run, and if nothing is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}
