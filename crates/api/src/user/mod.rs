//! Users and their roles.

use crate::{Timestamp, project::ProjectId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A role in one project. Each role has the rights of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProjectRole {
    /// Reads lists, logs and metrics.
    Viewer,
    /// Also starts, stops, scales and enters what exists.
    Operator,
    /// Also creates, changes and deletes objects.
    Deployer,
    /// Also grants roles in the project, and lets other projects connect.
    Owner,
}

/// A role in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClusterRole {
    /// Reads the audit log and all objects, without secret values.
    Auditor,
    /// May do everything.
    Admin,
}

/// A stored holder of roles: a person, a group of the identity provider, or a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// A person's name or e-mail address, `group:NAME`, or `job:NAME` with the job's stored name.
    pub name: String,
    pub created: Timestamp,
    #[serde(default)]
    pub cluster_role: Option<ClusterRole>,
    #[serde(default)]
    pub roles: BTreeMap<ProjectId, ProjectRole>,
    /// The person's identity at the provider, once they have signed in.
    #[serde(default)]
    pub external: Option<ExternalIdentity>,
}

/// A person's identity at an OpenID provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExternalIdentity {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The provider's permanent id of the person.
    pub subject: String,
    /// The person's groups at the last sign-in, without `group:`.
    pub groups: Vec<String>,
    /// When the groups stop counting, unless the person signs in again.
    pub expires: Timestamp,
}
