//! Verbs a server can do, as small traits; a fake for each that can be told to fail; one suite for each.
//!
//! Traits here have two implementations or more, or the agent could not be tested without them. Their methods block:
//! containers, links and layers are made by system calls, and the agent runs each on a thread of a bounded pool. Each
//! `ensure` may be called any number of times: it makes true what is not.
//!
//! *Invariant:* knows nothing of stores, sockets or plans.

pub mod build;
pub mod conformance;
pub mod content;
pub mod counters;
pub mod fake;
pub mod image;
pub mod network;
pub mod runtime;
pub mod shared_storage;
pub mod volume;

pub use build::{BuildNetworkDriver, Builder, Layers};
pub use content::{Content, Registries, Uploads};
pub use image::{Archives, Commit, Images};
pub use network::{LinkKeys, Network, Ports, Reach};
pub use runtime::Runtime;

/// An error of a driver: a sentence, and whether trying again may help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DriverError {
    /// One sentence in lower case, causes included.
    pub message: String,
    /// The same call may work later without anything else being changed.
    pub retryable: bool,
    /// What a shell would say of a program that could not be started: 127, it is not there; 126, it cannot be executed.
    pub exit_code: Option<i32>,
}

impl DriverError {
    /// Trying again may help.
    pub fn retryable(message: impl Into<String>) -> Self {
        Self { message: message.into(), retryable: true, exit_code: None }
    }
    /// Trying again will not help.
    pub fn fatal(message: impl Into<String>) -> Self {
        Self { message: message.into(), retryable: false, exit_code: None }
    }
}

/// Shorthand.
pub type Result<T, E = DriverError> = std::result::Result<T, E>;
