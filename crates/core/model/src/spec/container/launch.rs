//! What a container is started from and how: its image, an attached client and its restart policy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings for a container that runs in the foreground. The client attaches as soon as the program runs, and receives its output
/// from the first byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Foreground {
    /// The columns and rows of the client's terminal, if the program gets a terminal.
    #[serde(default)]
    pub size: Option<(u16, u16)>,
}

/// A reference to an image: the name that the user typed and, once the manager has accepted the spec, the digest of its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct ImageRef {
    /// The name as typed: `web`, `debian/bookworm`, `127.0.0.1:5000/nginx:1.29`.
    pub name: String,
    /// `sha256:<64 hex digits>` of the manifest. The manager always fills it in when it accepts the spec.
    #[serde(default)]
    pub digest: Option<String>,
}

/// The restart policy for a container whose program exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// The container is not restarted.
    #[default]
    No,
    /// The container is restarted after a non-zero exit, with back-off.
    OnFailure,
    /// The container is always restarted, with back-off, unless a user stopped it. A system container that was shut down from
    /// inside stays down.
    Always,
}
