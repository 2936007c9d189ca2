//! Compiles a HorizontalPodAutoscaler to the autoscaling rule of its target's job.

use api::resource::Autoscaler;
use api::resource::autoscaler::LoadBasis;
use api::{Bytes, Cpu, Span};
use kubeobject::{Failure, Kind, quantity};
use serde_json::Value;

use super::output::{Compiled, Input};
use crate::names;

/// Kubernetes' CPU target for an autoscaler without metrics, in percent.
const DEFAULT_CPU: u32 = 80;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    let kind = Kind::of(&spec["scaleTargetRef"]).filter(|kind| kind.is_scalable()).ok_or_else(|| {
        input.refuse("spec.scaleTargetRef.kind", "use Deployment, StatefulSet, ReplicaSet or ReplicationController")
    })?;
    let target = spec["scaleTargetRef"]["name"].as_str().unwrap_or_default();
    let job = names::job(kind, target).map_err(|error| input.refuse("spec.scaleTargetRef.name", error.message))?;
    let mut rule = Autoscaler::new(number(&spec["minReplicas"]).unwrap_or(1), number(&spec["maxReplicas"]).unwrap_or(1));
    let mut basis = LoadBasis::default();
    let metrics = spec["metrics"].as_array().map(Vec::as_slice).unwrap_or_default();
    for resource in metrics.iter().map(|metric| &metric["resource"]) {
        let amount = quantity::millis(&resource["target"]["averageValue"]);
        let percent = amount.map(|_| 100).or(number(&resource["target"]["averageUtilization"]));
        if resource["name"] == "cpu" {
            (rule.cpu, basis.cpu) = (percent, amount.map(|millis| Cpu(millis.try_into().unwrap_or(u32::MAX))));
        } else if resource["name"] == "memory" {
            (rule.memory, basis.memory) = (percent, amount.map(|millis| Bytes((millis / 1000).try_into().unwrap_or(u64::MAX))));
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
    compiled.needs.push((kind, target.to_owned()));
    compiled.resources.push((job, rule.into()));
    Ok(())
}

fn number(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_needs_its_target_and_may_exceed_the_reservation() {
        let document = serde_json::json!({"spec": {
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
