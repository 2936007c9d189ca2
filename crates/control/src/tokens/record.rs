//! Tokens as they are stored: by their hash, so that nobody reads one out of the store.

use api::{Timestamp, cluster::access::ApiGrant, image::registry::Access};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Characters of a token's hash that people see.
const ID_LENGTH: usize = 12;

/// One that servers join with.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRecord {
    /// Until when.
    pub expires: Timestamp,
    /// How many may still join.
    pub uses_left: u32,
}

/// One of the registry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegistryToken {
    /// What it allows.
    pub access: Access,
    /// Until when.
    pub expires: Timestamp,
}

/// One of the API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BearerRecord {
    /// What it is for.
    pub grant: ApiGrant,
    /// Until when.
    pub expires: Timestamp,
    /// Its last use, roughly.
    pub last_used: Option<Timestamp>,
}

/// What is stored instead of a secret.
pub fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret.as_bytes()))
}

/// What people call a token.
pub fn id(hash: &str) -> String {
    hash.chars().take(ID_LENGTH).collect()
}
