//! Conversion of a HorizontalPodAutoscaler from and to `v1` and `v2beta1`.
//!
//! Annotations hold the parts of the spec that a version cannot express, so that a patch in that version keeps them. The
//! status is converted only for reading.

use serde_json::{Value, json};

use super::rename;
use crate::defaults::edit::{each, fill, is_empty, set, take};
use crate::failure::{Failure, Result};

const ANNOTATION_PREFIX: &str = "autoscaling.alpha.kubernetes.io/";
const CPU_TARGET: &str = "targetCPUUtilizationPercentage";
const SOURCES: [&str; 5] = ["resource", "containerResource", "pods", "object", "external"];
/// The amounts of a metric in rising precedence: the field in `v2`, the end of its name in `v2beta1`, and the target's type.
const AMOUNTS: [(&str, &str, &str); 3] = [
    ("value", "Value", "Value"),
    ("averageValue", "AverageValue", "AverageValue"),
    ("averageUtilization", "AverageUtilization", "Utilization"),
];

pub(super) fn upgrade(object: &mut Value, version: &str) -> Result<()> {
    restore(object, "behavior")?;
    if version == "v1" {
        restore(object, "metrics")?;
        each(object, "spec", |spec| {
            let percentage = take(spec, CPU_TARGET);
            if !percentage.is_null() {
                let mut metrics = spec["metrics"].as_array().cloned().unwrap_or_default();
                metrics.push(json!({"type": "Resource", "resource": {"name": "cpu", "targetAverageUtilization": percentage}}));
                set(spec, "metrics", metrics.into());
            }
        });
    }
    for source in SOURCES {
        each(object, &format!("spec.metrics.{source}"), |metric| nest(metric, source));
    }
    take(object, "status");
    Ok(())
}

pub(super) fn downgrade(object: &mut Value, version: &str) {
    for source in SOURCES {
        each(object, &format!("spec.metrics.{source}"), |metric| flatten(metric, source, "target"));
        each(object, &format!("status.currentMetrics.{source}"), |metric| flatten(metric, source, "current"));
    }
    annotate(object, "behavior");
    if version == "v1" {
        each(object, "spec", |spec| extract_cpu(spec, "metrics", "target"));
        annotate(object, "metrics");
        each(object, "status", |status| {
            extract_cpu(status, "currentMetrics", "current");
            take(status, "currentMetrics");
            take(status, "conditions");
        });
    }
}

/// Moves a field of the spec into its annotation.
fn annotate(object: &mut Value, field: &str) {
    if let Some(value) = object.get_mut("spec").map(|spec| take(spec, field)).filter(|value| !is_empty(value)) {
        let key = format!("{ANNOTATION_PREFIX}{field}");
        fill(object, json!({"metadata": {"annotations": {}}}));
        each(object, "metadata.annotations", |annotations| set(annotations, &key, value.to_string().into()));
    }
}

/// Moves a field from its annotation into the spec.
fn restore(object: &mut Value, field: &str) -> Result<()> {
    let key = format!("{ANNOTATION_PREFIX}{field}");
    if let Some(Value::String(text)) = object.pointer_mut("/metadata/annotations").map(|annotations| take(annotations, &key)) {
        let value: Value =
            serde_json::from_str(&text).map_err(|_| Failure::bad_request(format!("the annotation {key} must be JSON")))?;
        fill(object, json!({"spec": {field: value}}));
    }
    Ok(())
}

/// Moves the utilisation of the processor from a list of metrics into its own field.
fn extract_cpu(parent: &mut Value, list: &str, side: &str) {
    let key = format!("{side}AverageUtilization");
    let is_cpu = |metric: &Value| metric["resource"]["name"] == "cpu" && metric["resource"][&key].is_number();
    let Some(metrics) = parent.get_mut(list).and_then(Value::as_array_mut) else { return };
    if let Some(index) = metrics.iter().position(is_cpu) {
        let metric = metrics.remove(index);
        set(parent, &format!("{side}CPUUtilizationPercentage"), metric["resource"][&key].clone());
    }
}

fn amount_key(source: &str, side: &str, suffix: &str) -> String {
    if source == "object" && suffix == "AverageValue" { "averageValue".to_owned() } else { format!("{side}{suffix}") }
}

fn selector_key(source: &str) -> &'static str {
    if source == "external" { "metricSelector" } else { "selector" }
}

/// Gives a metric of the spec the form of `v2`.
fn nest(metric: &mut Value, source: &str) {
    if source == "object" {
        rename(metric, "target", "describedObject");
    }
    for (field, suffix, target_type) in AMOUNTS {
        let amount = take(metric, &amount_key(source, "target", suffix));
        if !amount.is_null() {
            fill(metric, json!({"target": {field: amount}}));
            each(metric, "target", |target| set(target, "type", target_type.into()));
        }
    }
    let (name, selector) = (take(metric, "metricName"), take(metric, selector_key(source)));
    if !name.is_null() {
        fill(metric, json!({"metric": {"name": name, "selector": selector}}));
    }
}

/// Gives a metric the form of `v2beta1`. `side` is `target` in the spec, and `current` in the status.
fn flatten(metric: &mut Value, source: &str, side: &str) {
    let (mut amounts, mut identity) = (take(metric, side), take(metric, "metric"));
    for (field, suffix, _) in AMOUNTS {
        set(metric, &amount_key(source, side, suffix), take(&mut amounts, field));
    }
    set(metric, "metricName", take(&mut identity, "name"));
    set(metric, selector_key(source), take(&mut identity, "selector"));
    rename(metric, "describedObject", "target");
}
