//! Placement rules that select servers and other instances by their labels. They apply when an instance is placed.
//!
//! A *domain* is the set of servers that have the same value of a topology label.

use super::is_default;
use crate::object::LabelSelector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A preference for some servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServerPreference {
    /// Selects servers by their labels.
    pub selector: LabelSelector,
    /// The weight, from 1 to 100. The server with the highest sum of weights is chosen.
    pub weight: u32,
}

/// A rule that places an instance in a domain with other instances, or apart from them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InstanceAffinity {
    /// Selects instances of the project's jobs by the labels of their templates.
    pub selector: LabelSelector,
    /// The server label whose values are the domains, such as `zone`, or `kubernetes.io/hostname` for single servers.
    pub topology: String,
    /// Avoids the domains that have a selected instance, instead of seeking them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apart: bool,
    /// Makes the rule a preference with this weight, from 1 to 100, for each selected instance. Default: the rule is required.
    #[serde(default, skip_serializing_if = "is_default")]
    pub weight: Option<u32>,
}

/// A rule that spreads instances evenly over domains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopologySpread {
    /// Selects instances of the project's jobs by the labels of their templates.
    pub selector: LabelSelector,
    /// The server label whose values are the domains, such as `zone`, or `kubernetes.io/hostname` for single servers.
    pub topology: String,
    /// How many more instances a domain may have than the emptiest. Default: no limit, and emptier domains are preferred.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_skew: Option<u32>,
}
