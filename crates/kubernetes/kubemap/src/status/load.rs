//! Adds the measured load to the status of HorizontalPodAutoscalers. It is not part of the cluster state.

use api::resource::autoscaler::{AutoscalerStatus, Metric, MetricLoad};
use api::{Bytes, Cpu, Name};
use kubeobject::{Kind, quantity};
use serde_json::{Value, json};

use crate::document::{entries, set, text, time, without_nulls};
use crate::names;
use crate::snapshot::Snapshot;

/// Completes a rendered autoscaler. `measure` returns the status of the rule for the job with a stored name.
pub fn with_load(snapshot: Snapshot<'_>, mut document: Value, measure: impl Fn(&Name) -> Option<AutoscalerStatus>) -> Value {
    let target = &document["spec"]["scaleTargetRef"];
    let local = Kind::of(target).and_then(|kind| names::job(kind, text(&target["name"])).ok());
    let Some(name) = local.and_then(|name| name.stored(snapshot.project).ok()) else { return document };
    let Some((job, status)) = snapshot.state.jobs.get(&name).zip(measure(&name)) else { return document };
    // Clients match these entries with those of the spec by position, so a metric without a value gets an empty one.
    let mut load = status.load;
    let metrics = entries(&document["spec"]["metrics"]).iter().map(|metric| {
        let shown = current(&metric["resource"], &load, job.template.cpu(), job.template.memory());
        // Only the first target for a resource is measured.
        load.retain(|one| metric["resource"]["name"] != one.metric.as_str());
        shown.unwrap_or_else(|| json!({"type": ""}))
    });
    let metrics: Value = metrics.collect();
    set(&mut document, &["status", "currentMetrics"], metrics);
    if let Some(at) = status.last_changed {
        set(&mut document, &["status", "lastScaleTime"], time(at));
    }
    document
}

/// Returns the status of a resource metric for pods with these requests. The load is a percentage of the target's amount, or else
/// of the request.
fn current(resource: &Value, load: &[MetricLoad], cpu: Cpu, memory: Bytes) -> Option<Value> {
    let load = load.iter().find(|load| resource["name"] == load.metric.as_str())?;
    let target = quantity::millis(&resource["target"]["averageValue"]);
    let used = |request: i128| target.unwrap_or(request).saturating_mul(i128::from(load.current)) / 100;
    let amount = match load.metric {
        Metric::Cpu => format!("{}m", used(if cpu.0 == 0 { 1_000 } else { i128::from(cpu.0) })),
        _ => format!("{}Ki", used(i128::from(memory.0) * 1_000) / 1_024_000),
    };
    let (amount, percent) = (quantity::canonical(&Value::from(amount)), target.is_none().then_some(load.current));
    let values = without_nulls(json!({"averageValue": amount, "averageUtilization": percent}));
    Some(json!({"type": "Resource", "resource": {"name": resource["name"], "current": values}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_has_the_unit_of_its_target() {
        let load = [Metric::Memory, Metric::Cpu].map(|metric| MetricLoad { metric, current: 50, target: 100 });
        let shown = |resource: Value| current(&resource, &load, Cpu(200), Bytes(0)).map(|one| one["resource"]["current"].clone());
        let cpu = shown(json!({"name": "cpu", "target": {"averageUtilization": 80}}));
        assert_eq!(cpu, Some(json!({"averageValue": "100m", "averageUtilization": 50})));
        assert_eq!(shown(json!({"name": "memory", "target": {"averageValue": "1Gi"}})), Some(json!({"averageValue": "512Mi"})));
        assert_eq!(shown(Value::Null), None);
    }
}
