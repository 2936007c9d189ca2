//! How a job follows its image's tag.

use crate::primitives::quantity::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A job is upgraded whenever the tag of its image leads to another digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Follow {
    /// How often the registry of a pulled image is asked.
    pub every: Span,
    /// The monitor time of these upgrades. Default: as for any upgrade.
    #[serde(default)]
    pub monitor: Option<Span>,
    /// Digests that earlier revisions were rolled back from, oldest first. They are not tried again.
    #[serde(default)]
    pub rejected: Vec<String>,
}

impl Follow {
    /// How often a registry is asked by default.
    pub const DEFAULT_INTERVAL: Span = Span::seconds(300);
    /// The shortest interval.
    pub const MIN_INTERVAL: Span = Span::seconds(1);
    /// Rejected digests that are remembered.
    pub const REJECTED_MAX: usize = 100;
}
