//! Labels and annotations that users have set on single instances of a job.

use super::JobSpec;
use crate::{InstanceId, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// New values by key. A key without a value is removed.
pub type LabelChanges = BTreeMap<String, Option<String>>;

/// How the labels and annotations of an instance differ from those of its template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InstanceLabels {
    /// The instance. Without one, the changes apply to every instance.
    pub instance: Option<InstanceId>,
    /// The changed labels, which virtual services and policies select by.
    #[serde(serialize_with = "content::user_text")]
    pub labels: LabelChanges,
    /// The changed annotations, which only Kubernetes clients see.
    #[serde(serialize_with = "content::user_text")]
    pub annotations: LabelChanges,
}

impl JobSpec {
    /// Returns how an instance differs from its template.
    pub fn labels_of(&self, instance: InstanceId) -> Option<&InstanceLabels> {
        self.relabelled.iter().find(|one| one.instance.is_none_or(|own| own == instance))
    }
}
