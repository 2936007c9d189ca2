//! The settings of a job that follows its image's tag.

use crate::primitives::quantity::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings for upgrading a job whenever its image's tag points to a new digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Follow {
    /// How often the registry of a pulled image is polled.
    pub every: Span,
    /// How long new instances must stay healthy during these automatic upgrades. Default: as for any upgrade.
    #[serde(default)]
    pub monitor: Option<Span>,
    /// The image digests whose upgrades were rolled back, oldest first. They are not tried again.
    #[serde(default)]
    pub rejected: Vec<String>,
}

impl Follow {
    /// The default interval for polling a registry.
    pub const DEFAULT_INTERVAL: Span = Span::seconds(300);
    /// The minimum interval for polling a registry.
    pub const MIN_INTERVAL: Span = Span::seconds(1);
    /// The maximum number of rejected digests to remember.
    pub const REJECTED_MAX: usize = 100;
}
