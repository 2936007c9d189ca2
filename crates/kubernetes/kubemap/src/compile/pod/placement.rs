//! Compiles node selectors, affinity and topology spread to placement rules.

use api::object::{LabelOperator, LabelRequirement, LabelSelector};
use api::spec::{InstanceAffinity, PlacementRules, ServerPreference, Strategy, TaintEffect, Toleration, TopologySpread};
use kubeobject::Failure;
use serde_json::Value;

use super::context::Pod;
use crate::compile::read::{given, items, number, requirement, selector, text, text_map, texts};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The label that has a server's name.
const HOSTNAME: &str = "kubernetes.io/hostname";

/// The number of alternatives in a required node affinity. Each gets a copy of the node selector.
const TERMS_MAX: usize = 64;

pub(super) fn compile(pod: &Pod<'_>) -> Result<PlacementRules, Failure> {
    let affinity = &pod.spec["affinity"];
    let mut rules = PlacementRules { strategy: Strategy::Spread, selectors: servers(pod)?, ..PlacementRules::default() };
    rules.tolerations = Some(tolerations(pod.spec));
    for one in items(&affinity["nodeAffinity"][PREFERRED]) {
        let weight = number(&one["weight"]).unwrap_or(1);
        rules.prefer.push(ServerPreference { selector: node_term(&one["preference"]), weight });
    }
    for (field, apart) in [("podAffinity", false), ("podAntiAffinity", true)] {
        for one in items(&affinity[field][REQUIRED]).chain(items(&affinity[field][PREFERRED])) {
            let term = one.get("podAffinityTerm").unwrap_or(one);
            let (topology, weight) = (text(&term["topologyKey"]).to_owned(), number(&one["weight"]));
            let has_others =
                !term["namespaceSelector"].is_null() || items(&term["namespaces"]).any(|name| name != pod.input.namespace);
            if apart && weight.is_none() && has_others {
                return Err(
                    pod.refuse("affinity.podAntiAffinity", "a required anti-affinity can name only the pod's own namespace")
                );
            }
            rules.affinity.push(InstanceAffinity { selector: pod_term(pod, term), topology, apart, weight });
        }
    }
    for one in items(&pod.spec["topologySpreadConstraints"]) {
        let max_skew = number(&one["maxSkew"]).filter(|_| one["whenUnsatisfiable"] != "ScheduleAnyway");
        let topology = text(&one["topologyKey"]).to_owned();
        rules.spread.push(TopologySpread { selector: pod_term(pod, one), topology, max_skew });
    }
    Ok(rules)
}

/// Returns the tolerations in the spec of a pod. One that names its node is not scheduled, so only `NoExecute` applies to it.
pub fn tolerations(spec: &Value) -> Vec<Toleration> {
    let one = |entry: &Value| Toleration {
        key: given(&entry["key"]),
        value: (entry["operator"] != "Exists").then(|| text(&entry["value"]).to_owned()),
        effect: api::json::from_value(entry["effect"].clone()).ok(),
    };
    let named = given(&spec["nodeName"]).map(|_| Toleration { effect: Some(TaintEffect::NoSchedule), ..Toleration::default() });
    items(&spec["tolerations"]).map(one).chain(named).collect()
}

/// Returns the selectors of which a server must match one.
fn servers(pod: &Pod<'_>) -> Result<Vec<LabelSelector>, Failure> {
    let named = given(&pod.spec["nodeName"]).map(|name| (HOSTNAME.to_owned(), name));
    let common = LabelSelector::of_labels(text_map(&pod.spec["nodeSelector"]).into_iter().chain(named));
    let terms = items(&pod.spec["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]);
    match terms.len() {
        0 if common.0.is_empty() => Ok(Vec::new()),
        0 => Ok(vec![common]),
        1..=TERMS_MAX => Ok(terms.map(|term| LabelSelector([common.0.clone(), node_term(term).0].concat())).collect()),
        _ => Err(pod.refuse("affinity.nodeAffinity", format!("a pod has at most {TERMS_MAX} nodeSelectorTerms"))),
    }
}

pub(crate) fn node_term(term: &Value) -> LabelSelector {
    let mut all = selector(term);
    // The only valid field is `metadata.name`.
    all.0.extend(items(&term["matchFields"]).map(|field| LabelRequirement { key: HOSTNAME.to_owned(), ..requirement(field) }));
    if all.0.is_empty() { nothing() } else { all }
}

fn pod_term(pod: &Pod<'_>, term: &Value) -> LabelSelector {
    let mut all = term.get("labelSelector").map_or_else(nothing, selector);
    for (field, operator) in [("matchLabelKeys", LabelOperator::In), ("mismatchLabelKeys", LabelOperator::NotIn)] {
        for key in texts(&term[field]) {
            all.0.extend(pod.labels.get(&key).map(|value| LabelRequirement { key, operator, values: vec![value.clone()] }));
        }
    }
    all
}

/// Returns a selector that no labels match.
fn nothing() -> LabelSelector {
    let both = [LabelOperator::Exists, LabelOperator::Absent];
    LabelSelector(both.map(|operator| LabelRequirement { key: HOSTNAME.to_owned(), operator, values: Vec::new() }).into())
}
