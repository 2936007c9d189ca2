//! Counts the pods of PodDisruptionBudgets, and decides whether a pod may be evicted.

use std::collections::BTreeMap;

use api::object::LabelSelector;
use api::spec::Portion;
use kubeobject::Kind;
use serde_json::{Value, json};

use super::pod_object;
use super::pods::{self, Pod};
use crate::compile::selector;
use crate::document::text;
use crate::snapshot::{Snapshot, Stored};

/// The numbers of a budget's pods.
struct Counts {
    expected: u32,
    healthy: u32,
    desired: u32,
}

impl Counts {
    fn of(budget: Stored<'_>, all: &[Pod<'_>]) -> Self {
        let (spec, selector) = (budget.spec(), selector_of(budget));
        let own: Vec<_> = all.iter().filter(|pod| selects(selector.as_ref(), pod)).collect();
        let mut scales = BTreeMap::new();
        for pod in &own {
            scales.entry(pod.workload.id.name()).or_insert_with(|| pod.workload.desired());
        }
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let (scale, healthy) = (count(scales.values().sum()), count(own.iter().filter(|pod| is_healthy(pod)).count()));
        let (expected, desired) = match (portion(&spec["maxUnavailable"]), portion(&spec["minAvailable"])) {
            (Some(unavailable), _) => (scale, scale.saturating_sub(unavailable.rounded_up(scale))),
            (None, Some(Portion::Count(available))) => (count(own.len()), available),
            (None, Some(available)) => (scale, available.rounded_up(scale)),
            (None, None) => (0, 0),
        };
        Self { expected, healthy, desired }
    }

    const fn allowed(&self) -> u32 {
        if self.expected == 0 { 0 } else { self.healthy.saturating_sub(self.desired) }
    }
}

fn portion(value: &Value) -> Option<Portion> {
    value.as_u64().and_then(|count| count.try_into().ok()).map(Portion::Count).or_else(|| Portion::parse(text(value)))
}

/// A budget without a selector has no pods, and one with an empty selector has all.
fn selector_of(budget: Stored<'_>) -> Option<LabelSelector> {
    budget.spec().get("selector").filter(|given| !given.is_null()).map(selector)
}

fn selects(selector: Option<&LabelSelector>, pod: &Pod<'_>) -> bool {
    selector.is_some_and(|selector| selector.matches(&pod_object::labels(pod)))
}

/// Whether a pod has been deleted or evicted, even if the planner has not stopped it yet.
fn is_leaving(pod: &Pod<'_>) -> bool {
    pod.is_stopping() || pod.workload.job.zip(pod.placement).is_some_and(|(job, one)| job.replaced.contains(&one.id))
}

fn is_healthy(pod: &Pod<'_>) -> bool {
    pod.is_ready() && !is_leaving(pod)
}

pub(super) fn status(snapshot: Snapshot<'_>, budget: Stored<'_>) -> Value {
    let counts = Counts::of(budget, &pods::all(snapshot));
    json!({
        "observedGeneration": budget.generation(), "expectedPods": counts.expected, "currentHealthy": counts.healthy,
        "desiredHealthy": counts.desired, "disruptionsAllowed": counts.allowed(),
    })
}

/// Returns why a budget does not allow the eviction of the pod with this name now. A pod that has not started, has ended or is
/// leaving can always be evicted.
pub fn eviction_obstacle(snapshot: Snapshot<'_>, name: &str) -> Option<String> {
    let all = pods::all(snapshot);
    let pod = all.iter().find(|pod| pod.name == name).filter(|pod| !is_leaving(pod) && pod_object::is_running(pod))?;
    snapshot.manifests(Kind::PodDisruptionBudget).filter(|budget| selects(selector_of(*budget).as_ref(), pod)).find_map(
        |budget| {
            let counts = Counts::of(budget, &all);
            let (Counts { healthy, desired, .. }, name) = (&counts, budget.manifest.name());
            let is_spare = budget.spec()["unhealthyPodEvictionPolicy"] == "AlwaysAllow" || *desired > 0 && healthy >= desired;
            let is_allowed = counts.allowed() > 0 || !pod.is_ready() && is_spare;
            (!is_allowed).then(|| format!("the disruption budget {name} needs {desired} healthy pods, and has {healthy}"))
        },
    )
}
