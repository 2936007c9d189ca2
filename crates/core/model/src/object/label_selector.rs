//! Label selectors as they are stored in specs.

use crate::reader::content;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Requirements that labels must all meet. An empty list matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct LabelSelector(pub Vec<LabelRequirement>);

/// A requirement on one label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct LabelRequirement {
    /// The label's key.
    #[serde(serialize_with = "content::user_text")]
    pub key: String,
    /// How the label is compared. Default: `in`.
    #[serde(default)]
    pub operator: LabelOperator,
    /// The values that the label is compared with.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::user_text")]
    pub values: Vec<String>,
}

/// A comparison of a label.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LabelOperator {
    /// The label has one of the values.
    #[default]
    In,
    /// The label is absent, or has none of the values.
    NotIn,
    /// The label is present.
    Exists,
    /// The label is absent.
    Absent,
    /// The label is an integer above the value.
    Above,
    /// The label is an integer below the value.
    Below,
}

impl LabelSelector {
    /// Returns the selector that requires each of these labels.
    pub fn of_labels(labels: impl IntoIterator<Item = (String, String)>) -> Self {
        let required =
            labels.into_iter().map(|(key, value)| LabelRequirement { key, operator: LabelOperator::In, values: vec![value] });
        Self(required.collect())
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|requirement| requirement.accepts(labels.get(&requirement.key).map(String::as_str)))
    }
}

impl LabelRequirement {
    /// Whether this value of the label, or its absence, meets the requirement.
    pub fn accepts(&self, value: Option<&str>) -> bool {
        let is_listed = || self.values.iter().any(|listed| Some(listed.as_str()) == value);
        let order = || Some(value?.parse::<i64>().ok()?.cmp(&self.values.first()?.parse().ok()?));
        match self.operator {
            LabelOperator::In => is_listed(),
            LabelOperator::NotIn => !is_listed(),
            LabelOperator::Exists => value.is_some(),
            LabelOperator::Absent => value.is_none(),
            LabelOperator::Above => order().is_some_and(std::cmp::Ordering::is_gt),
            LabelOperator::Below => order().is_some_and(std::cmp::Ordering::is_lt),
        }
    }
}
