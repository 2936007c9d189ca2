//! The key ring: which keys the cluster's secrets are encrypted with. The store names the keys and never holds them in plain form.

use crate::primitives::quantity::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The stored state of the key ring.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyring {
    /// Ids of the keys, oldest first. The last one encrypts. The others stay until a rotation has finished.
    pub keys: Vec<String>,
    /// When the last one was made.
    pub created: Timestamp,
    /// A rotation that has not made its key yet.
    pub requested: Option<Request>,
    /// The keys, wrapped for the recovery passphrase.
    pub recovery: Option<Recovery>,
}

impl Keyring {
    /// Whether a rotation is under way.
    pub const fn is_rotating(&self) -> bool {
        self.requested.is_some() || self.keys.len() > 1
    }
}

/// What kind of rotation was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// It waits while the manager lacks a key.
    Rotate,
    /// It gives up the keys that the manager lacks.
    Force,
}

/// Keys that are encrypted to a passphrase. All fields are hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Salt of the passphrase.
    pub salt: String,
    /// The public key that follows from the passphrase.
    pub recipient: String,
    /// The public key that was used once, for `wrapped`.
    pub sender: String,
    /// The encrypted keys.
    pub wrapped: String,
}

/// The state of the keys that secrets are encrypted with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyringView {
    /// Ids of the keys, oldest first. The last one encrypts.
    pub keys: Vec<String>,
    /// When the last one was made.
    pub created: Timestamp,
    /// A rotation is under way.
    pub rotating: bool,
    /// A recovery passphrase is set.
    pub recovery: bool,
    /// The manager lacks a key. It can neither read nor store secrets until the key is recovered.
    pub locked: bool,
    /// Stored records with encrypted values.
    pub records: usize,
    /// Those of them that a rotation has not reached yet.
    pub pending: usize,
    /// Records with a value that none of the manager's keys opens.
    pub unreadable: Vec<String>,
}

/// A recovery passphrase.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Passphrase {
    /// At least 12 characters.
    pub passphrase: String,
}
