//! The hooks of a container, and the scratch directories that last as long as its instance.

use crate::{
    primitives::quantity::{Bytes, Span},
    reader::content,
    spec::{HealthCheck, HttpOptions, Probe, is_default},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The actions that follow a container's start and precede its stop. A hook may run again if the agent restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ContainerHooks {
    /// Runs after each start. The container's checks wait for it. If it fails, the pod is restarted in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub post_start: Option<ContainerHook>,
    /// Runs before the stop signal, and counts against the grace period. A failure does not prevent the stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_stop: Option<ContainerHook>,
}

impl ContainerHooks {
    /// Returns the configured hooks.
    pub fn all(&self) -> impl Iterator<Item = &ContainerHook> {
        self.post_start.iter().chain(&self.pre_stop)
    }
}

/// What a hook does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerHook {
    /// Runs a command in the container, which must exit with 0.
    Command(#[serde(serialize_with = "content::sensitive")] Vec<String>),
    /// Sends an HTTP request to the instance.
    Http {
        /// Port to connect to.
        port: u16,
        /// Path, beginning with `/`.
        #[serde(serialize_with = "content::url")]
        path: String,
        /// TLS, extra headers and the expected response.
        #[serde(default, skip_serializing_if = "is_default")]
        options: Box<HttpOptions>,
    },
    /// Waits for this time.
    Sleep(Span),
}

impl ContainerHook {
    /// The time after which a command or request counts as failed, so that a hook that hangs is eventually tried again.
    pub const TIMEOUT: Span = Span::seconds(3600);

    /// Returns the check of which one attempt has the effect of this hook.
    pub fn to_check(&self) -> HealthCheck {
        let (probe, initial_delay) = match self.clone() {
            Self::Command(words) => (Probe::Command(words), Span(0)),
            Self::Http { port, path, options } => (Probe::Http { port, path, host: None, options }, Span(0)),
            Self::Sleep(time) => (Probe::Off, time),
        };
        HealthCheck { initial_delay, timeout: Self::TIMEOUT, retries: 1, ..HealthCheck::new(probe) }
    }
}

/// A directory that the containers of an instance share. It starts empty, every user can write to it, and it is kept across
/// restarts. It is removed with the instance, and is neither moved nor backed up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScratchDirectory {
    /// Keeps the files in memory. Otherwise they count against the disk limit of each container that can write to them.
    pub memory: bool,
    /// The size of a directory in memory. The default and the maximum is the sum of the containers' memory limits.
    pub size: Option<Bytes>,
}
