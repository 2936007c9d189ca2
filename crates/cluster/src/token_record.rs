//! The stored records of tokens. Each is keyed by the hash of its secret, so reading the store does not reveal a token.

use api::{Timestamp, cluster::access::ApiGrant, image::registry::Access};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The stored record of a token with which servers join the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRecord {
    /// When the token expires.
    pub expires: Timestamp,
    /// How many more servers may join with the token.
    pub uses_left: u32,
    /// Whether those servers become workers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
}

/// The stored record of a registry token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegistryToken {
    /// The access to the registry that the token grants.
    pub access: Access,
    /// When the token expires.
    pub expires: Timestamp,
}

/// The stored record of an API token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BearerRecord {
    /// The token's role, description, addresses and repositories.
    pub grant: ApiGrant,
    /// When the token expires.
    pub expires: Timestamp,
    /// The approximate time of the token's last use.
    pub last_used: Option<Timestamp>,
}

/// Returns the hex-encoded SHA-256 hash that is stored in place of a token's secret.
pub fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret.as_bytes()))
}

/// Returns the public id of a token, which is a prefix of its hash.
pub fn id(hash: &str) -> String {
    hash.chars().take(api::object::TOKEN_ID_LENGTH).collect()
}
