//! The answer to `GET /v1/whoami`.

use super::Token;
use crate::{Name, cluster::access::Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who the caller is, and to which cluster it speaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Whoami {
    /// The cluster's name.
    pub cluster: Name,
    /// What the caller may do.
    pub role: Role,
    /// The caller's token, without its secret. Root on a server has none.
    pub token: Option<Token>,
    /// The certificate of the cluster's authority, PEM.
    pub authority: String,
}
