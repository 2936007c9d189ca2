//! Reads the values of a valid document. An absent value reads as empty.

use std::collections::BTreeMap;

use api::object::{LabelOperator, LabelRequirement, LabelSelector};
use api::{Span, collections::CollectMap as _};
use serde_json::Value;

pub(crate) fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map(Vec::as_slice).unwrap_or_default().iter()
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a text unless it is empty.
pub(crate) fn given(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

pub(crate) fn texts(value: &Value) -> Vec<String> {
    items(value).map(|item| text(item).to_owned()).collect()
}

pub(crate) fn text_map(value: &Value) -> BTreeMap<String, String> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), text(value).to_owned())).collect_map()
}

pub(crate) fn flag(value: &Value) -> bool {
    value.as_bool().unwrap_or_default()
}

pub(crate) fn number(value: &Value) -> Option<u32> {
    value.as_u64().map(|number| u32::try_from(number).unwrap_or(u32::MAX))
}

pub(crate) fn port(value: &Value) -> Option<u16> {
    u16::try_from(value.as_u64()?).ok().filter(|port| *port > 0)
}

pub(crate) fn seconds(value: &Value) -> Option<Span> {
    number(value).map(|seconds| Span::seconds(seconds.into()))
}

/// Returns a quantity in thousandths. The upper bound keeps the sums over a cluster from overflowing.
pub(crate) fn millis(value: &Value) -> Option<u64> {
    u64::try_from(kubeobject::quantity::millis(value)?.clamp(0, 1 << 56)).ok()
}

/// Resolves a path against the root directory.
pub(crate) fn absolute(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}

/// Converts `matchLabels` and `matchExpressions`. An absent selector gives one that matches everything.
pub fn selector(value: &Value) -> LabelSelector {
    let mut selector = LabelSelector::of_labels(text_map(&value["matchLabels"]));
    selector.0.extend(items(&value["matchExpressions"]).map(requirement));
    selector
}

pub(crate) fn requirement(expression: &Value) -> LabelRequirement {
    let operator = match text(&expression["operator"]) {
        "NotIn" => LabelOperator::NotIn,
        "Exists" => LabelOperator::Exists,
        "DoesNotExist" => LabelOperator::Absent,
        "Gt" => LabelOperator::Above,
        "Lt" => LabelOperator::Below,
        _ => LabelOperator::In,
    };
    LabelRequirement { key: text(&expression["key"]).to_owned(), operator, values: texts(&expression["values"]) }
}
