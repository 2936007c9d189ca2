//! The pods of deleted workloads. Their templates are no longer stored, so each is made from the last object that it had.

use api::plan::Wanted;
use api::{ClusterState, InstanceId, Name, Span, Timestamp};
use serde_json::Value;

use crate::document::{set, text, time};

/// The instance of a pod that can no longer be derived, but has not stopped yet.
pub struct Terminating {
    job: Name,
    id: InstanceId,
}

impl Terminating {
    /// Marks a pod that has left the list as terminating. Returns `None` if its instance is gone or had not started.
    pub fn begin(state: &ClusterState, pod: &mut Value, now: Timestamp) -> Option<Self> {
        let container = pod.pointer("/status/containerStatuses/0/containerID")?;
        let id: InstanceId = text(container).strip_prefix("roost://")?.split_once('-')?.0.parse().ok()?;
        let server: Name = text(&pod["spec"]["nodeName"]).parse().ok()?;
        let job = state.index().get(&server, id)?.workload.job()?.clone();
        let own = Some(Self { job, id }).filter(|own| own.continues(state))?;
        if pod["metadata"]["deletionTimestamp"].is_null() {
            let grace = pod["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or_default();
            set(pod, &["metadata", "deletionTimestamp"], time(now.after(Span(grace.saturating_mul(1000)))));
            set(pod, &["metadata", "deletionGracePeriodSeconds"], grace);
        }
        let conditions = pod.pointer_mut("/status/conditions").and_then(Value::as_array_mut).into_iter().flatten();
        conditions.filter(|one| one["type"] == "Ready").for_each(|ready| set(ready, &["status"], "False"));
        Some(own)
    }

    /// Whether the instance is still stopping.
    pub fn continues(&self, state: &ClusterState) -> bool {
        let placement = state.job_plans.get(&self.job).and_then(|plan| plan.placements.iter().find(|one| one.id == self.id));
        let job = state.jobs.get(&self.job);
        placement.is_some_and(|one| one.wanted != Wanted::Run || job.is_none_or(|job| !one.belongs_to(job.created)))
    }
}
