//! The response to `GET /v1/whoami`.

use super::Token;
use crate::{Name, cluster::access::Role, user::ProjectRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The caller's identity, and the cluster that it is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Whoami {
    /// The cluster's name.
    pub cluster: Name,
    /// The caller's role.
    pub role: Role,
    /// The user for whom the caller acts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The caller's role in each project, by the project's name. It includes the roles of the user's groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub projects: BTreeMap<String, ProjectRole>,
    /// The project of the caller's requests that select none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The caller's token, without its secret. Root on a server has none.
    pub token: Option<Token>,
    /// The certificate of the cluster's authority, PEM.
    pub authority: String,
}
