//! Taints, which keep the pods of Kubernetes manifests off a server, and the tolerations that exempt a job.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a taint does to the instances that do not tolerate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum TaintEffect {
    /// They use the server only if no other fits.
    PreferNoSchedule,
    /// They are not placed on the server.
    NoSchedule,
    /// They are also moved away from the server.
    NoExecute,
}

/// A mark on a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Taint {
    /// The key.
    pub key: String,
    /// The value, which may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub value: String,
    /// The effect.
    pub effect: TaintEffect,
}

/// The taints that a job's instances ignore. A field that is absent matches every taint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Toleration {
    /// The taint's key.
    pub key: Option<String>,
    /// The taint's value.
    pub value: Option<String>,
    /// The taint's effect.
    pub effect: Option<TaintEffect>,
}

impl Toleration {
    fn matches(&self, taint: &Taint) -> bool {
        self.key.as_ref().is_none_or(|key| *key == taint.key)
            && self.value.as_ref().is_none_or(|value| *value == taint.value)
            && self.effect.is_none_or(|effect| effect == taint.effect)
    }
}

impl super::PlacementRules {
    /// Returns the strongest of a server's taints that applies to the job.
    pub fn worst_taint<'t>(&self, taints: &'t [Taint]) -> Option<&'t Taint> {
        let tolerations = self.tolerations.as_ref()?;
        taints.iter().filter(|taint| !tolerations.iter().any(|one| one.matches(taint))).max_by_key(|taint| taint.effect)
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.value.is_empty() { "" } else { "=" };
        write!(f, "{}{separator}{}:{:?}", self.key, self.value, self.effect)
    }
}
