//! The key ring: the keys that encrypt the cluster's secrets. The store holds key ids, and never an unencrypted key.

use crate::primitives::quantity::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The stored state of the key ring.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyring {
    /// The key ids, oldest first. The last key encrypts new values. The others are kept until a rotation finishes.
    pub keys: Vec<String>,
    /// When the newest key was created.
    pub created: Timestamp,
    /// A requested rotation whose new key has not been created yet.
    pub requested: Option<Request>,
    /// The keys, wrapped for the recovery passphrase.
    pub recovery: Option<Recovery>,
}

impl Keyring {
    /// Whether a rotation is in progress.
    pub const fn is_rotating(&self) -> bool {
        self.requested.is_some() || self.keys.len() > 1
    }
}

/// The kind of key rotation that was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// A normal rotation. It waits while the manager is missing one of the existing keys.
    Rotate,
    /// A forced rotation. It gives up any existing keys that the manager is missing.
    Force,
}

/// Keys that are encrypted to a passphrase. All fields are hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Salt of the passphrase.
    pub salt: String,
    /// The public key derived from the passphrase.
    pub recipient: String,
    /// The ephemeral public key that was used to encrypt `wrapped`.
    pub sender: String,
    /// The encrypted keys.
    pub wrapped: String,
}

/// The state of the keys that secrets are encrypted with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyringView {
    /// The key ids, oldest first. The last key encrypts new values.
    pub keys: Vec<String>,
    /// When the newest key was created.
    pub created: Timestamp,
    /// Whether a rotation is in progress.
    pub rotating: bool,
    /// Whether a recovery passphrase is set.
    pub recovery: bool,
    /// Whether the manager is missing one of the listed keys. It can then neither read nor store secrets until the key is
    /// recovered.
    pub locked: bool,
    /// The number of stored objects that contain encrypted values.
    pub records: usize,
    /// The number of stored objects that the key rotation has not re-encrypted yet.
    pub pending: usize,
    /// The stored objects with a value that none of the manager's keys can decrypt.
    pub unreadable: Vec<String>,
}

/// A recovery passphrase.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Passphrase {
    /// The passphrase, at least 12 characters long.
    pub passphrase: String,
}
