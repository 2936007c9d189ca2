//! Users and their roles.

use crate::{Error, Result, Timestamp, project::ProjectId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The path of the list of users.
pub const PATH: &str = "/v1/users";
/// The start of the name under which a group of the identity provider holds roles.
pub const GROUP: &str = "group:";
/// The start of the name under which a job holds a role.
pub const JOB: &str = "job:";
/// The maximum length of the name of a person or a group, in bytes.
const NAME_MAX: usize = 128;

/// Whether a name is that of a person, and not of a group or a job.
pub fn is_person(name: &str) -> bool {
    !name.contains(':')
}

/// Checks the name of a person, or `group:NAME`.
pub fn check_name(name: &str) -> Result<()> {
    let is_valid = match name.strip_prefix(GROUP) {
        Some(group) => !group.is_empty() && !group.contains(char::is_control),
        None => {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "@._+-".contains(c))
        }
    };
    if is_valid && name.len() <= NAME_MAX {
        return Ok(());
    }
    Err(Error::usage(format!("{name:?} is not a user's name: use at most {NAME_MAX} lower-case letters, digits and @._+-")))
}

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

impl ProjectRole {
    /// All roles, the lowest first.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Operator, Self::Deployer, Self::Owner];

    /// Returns the name that users type.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Deployer => "deployer",
            Self::Owner => "owner",
        }
    }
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

impl ClusterRole {
    /// Returns the name that users type.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Auditor => "auditor",
            Self::Admin => "admin",
        }
    }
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

impl User {
    /// Returns a user without any role.
    pub fn new(name: &str, created: Timestamp) -> Self {
        Self { name: name.to_owned(), created, cluster_role: None, roles: BTreeMap::new(), external: None }
    }
}

/// A person, group or job, with the roles that were granted to it. An owner sees only the role in the selected project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserView {
    /// A person's name, `group:NAME` or `job:NAME`.
    pub name: String,
    /// When the user was added.
    pub created: Timestamp,
    /// The role in the whole cluster.
    pub cluster_role: Option<ClusterRole>,
    /// The role in each project, by the project's name.
    pub roles: BTreeMap<String, ProjectRole>,
    /// The person's identity at the provider, once they have signed in.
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

/// Returns a user's name without the project's prefix that the name of a job contains.
pub fn shown_name(stored: &str) -> String {
    stored.strip_prefix(JOB).map_or_else(|| stored.to_owned(), |job| format!("{JOB}{}", crate::project::local_name(job)))
}
