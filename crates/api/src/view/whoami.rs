//! The response to `GET /v1/whoami`.

use super::Token;
use crate::{Name, cluster::access::Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The caller's identity, and the cluster that it is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Whoami {
    /// The cluster's name.
    pub cluster: Name,
    /// The caller's role.
    pub role: Role,
    /// The caller's token, without its secret. Root on a server has none.
    pub token: Option<Token>,
    /// The certificate of the cluster's authority, PEM.
    pub authority: String,
}
