//! Compiles a HorizontalPodAutoscaler to the autoscaling rule of its target's job.

use api::resource::Autoscaler;
use api::resource::autoscaler::{DownPace, LoadBasis};
use api::{Bytes, Cpu, Span};
use kubeobject::{Failure, Kind, quantity};
use serde_json::{Value, json};

use super::output::{Compiled, Input};
use super::read::number;
use crate::names;

/// Kubernetes' CPU target for an autoscaler without metrics, in percent.
const DEFAULT_CPU: u32 = 80;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    let kind = Kind::of(&spec["scaleTargetRef"]).filter(|kind| kind.is_scalable()).ok_or_else(|| {
        input.refuse("spec.scaleTargetRef.kind", "use Deployment, StatefulSet, ReplicaSet or ReplicationController")
    })?;
    let target = spec["scaleTargetRef"]["name"].as_str().unwrap_or_default();
    let job =
        names::job(kind, target).map_err(|error| input.refuse("spec.scaleTargetRef.name", error.message))?.into_unqualified();
    let mut rule = Autoscaler::new(number(&spec["minReplicas"]).unwrap_or(1), number(&spec["maxReplicas"]).unwrap_or(1));
    let mut basis = LoadBasis::default();
    let metrics = spec["metrics"].as_array().map(Vec::as_slice).unwrap_or_default();
    for (index, resource) in metrics.iter().map(|metric| &metric["resource"]).enumerate() {
        let amount = quantity::millis(&resource["target"]["averageValue"]);
        let percent = amount.map(|_| 100).or(number(&resource["target"]["averageUtilization"]));
        if resource["name"] == "cpu" && rule.cpu.is_none() {
            (rule.cpu, basis.cpu) = (percent, amount.map(|millis| Cpu(millis.try_into().unwrap_or(u32::MAX))));
        } else if resource["name"] == "memory" && rule.memory.is_none() {
            (rule.memory, basis.memory) = (percent, amount.map(|millis| Bytes((millis / 1000).try_into().unwrap_or(u64::MAX))));
        } else if !resource.is_null() {
            compiled
                .warnings
                .push(format!("spec.metrics[{index}]: has no effect. Only the first targets for cpu and memory apply."));
        }
    }
    rule.basis = Some(basis);
    if metrics.is_empty() {
        rule.cpu = Some(DEFAULT_CPU);
    } else if rule.targets().is_empty() {
        return Err(input.refuse("spec.metrics", "Roost scales only by the resources cpu and memory"));
    }
    if let Some(seconds) = number(&spec["behavior"]["scaleDown"]["stabilizationWindowSeconds"]) {
        rule.down_after = Span::seconds(seconds.max(1).into());
    }
    rule.down_pace = down_pace(&spec["behavior"]["scaleDown"]);
    compiled.warnings.extend(ignored_behaviour(&spec["behavior"]));
    compiled.needs.push((kind, target.to_owned()));
    compiled.resources.push((job, rule.into()));
    Ok(())
}

/// Returns a pace that removes pods no faster than the rules of `scaleDown`.
fn down_pace(rules: &Value) -> Option<DownPace> {
    let policies = rules["policies"].as_array().map(Vec::as_slice).unwrap_or_default();
    let values =
        |unit: &'static str| policies.iter().filter(move |one| one["type"] == unit).filter_map(|one| number(&one["value"]));
    let period = Span::seconds(policies.iter().filter_map(|one| one["periodSeconds"].as_u64()).max().unwrap_or(0));
    let (instances, percent) = match (rules["selectPolicy"].as_str(), values("Pods").min(), values("Percent").min()) {
        (Some("Disabled"), ..) => (0, 0),
        (_, None, None) => return None,
        (Some("Min"), Some(_), Some(_)) => (1, 0),
        (Some("Min"), instances, percent) => (instances.unwrap_or(0), percent.unwrap_or(0)),
        _ => (values("Pods").max().unwrap_or(0), values("Percent").max().unwrap_or(0)),
    };
    (percent < 100).then_some(DownPace { instances, percent, period })
}

/// Returns warnings for the parts of `behavior` that have no effect and differ from Kubernetes' defaults.
fn ignored_behaviour(behaviour: &Value) -> Vec<String> {
    let step = |unit: &str, value: u32| json!({"type": unit, "value": value, "periodSeconds": 15});
    let (mut warnings, up) = (Vec::new(), &behaviour["scaleUp"]);
    let is_usual = up["policies"].as_array().is_none_or(|given| *given == [step("Pods", 4), step("Percent", 100)]);
    if !is_usual || up["selectPolicy"].as_str().is_some_and(|policy| policy != "Max") {
        warnings.push("spec.behavior.scaleUp.policies: has no effect. Roost's own steps apply.".to_owned());
    }
    if number(&behaviour["scaleUp"]["stabilizationWindowSeconds"]) > Some(0) {
        warnings.push("spec.behavior.scaleUp.stabilizationWindowSeconds: has no effect.".to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_and_a_window_for_scaling_up_cause_warnings() {
        let rules =
            json!({"stabilizationWindowSeconds": 60, "policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}]});
        assert!(ignored_behaviour(&json!({"scaleDown": rules})).is_empty());
        assert_eq!(ignored_behaviour(&json!({"scaleUp": rules})).len(), 2);
    }

    #[test]
    fn rule_needs_its_target_and_may_exceed_the_reservation() {
        let document = json!({"spec": {
            "scaleTargetRef": {"kind": "StatefulSet", "name": "db"}, "maxReplicas": 5,
            "metrics": [{"resource": {"name": "memory", "target": {"averageUtilization": 150}}}, {"type": "External"}],
        }});
        let input = Input { kind: Kind::HorizontalPodAutoscaler, name: "rule", namespace: "default", document: &document };
        let mut compiled = Compiled::default();
        compile(&input, &mut compiled).unwrap();
        assert_eq!(compiled.needs, [(Kind::StatefulSet, "db".to_owned())]);
        assert_eq!(compiled.resources[0].0.as_str(), "db--sts");
        assert!(compiled.resources[0].1.validate().is_empty());
    }
}
