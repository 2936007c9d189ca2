//! Reports what the rules measure and decide: for the API, for `roost why` and for Prometheus.

use super::Autoscalers;
use api::{
    ClusterState, Name, Target,
    resource::{
        Kind,
        autoscaler::{AutoscalerStatus, AutoscalerView, MetricLoad, ScalingState},
    },
    view::Explanation,
};
use cluster::clock;
use plan::autoscale::{self, Decision};
use wire::metrics::Page;

impl Autoscalers {
    /// Returns what the rule of a job has measured and decided.
    pub fn status(&self, state: &ClusterState, name: &Name) -> Option<AutoscalerStatus> {
        let (job, decision) = self.decide(state, state.jobs.get(name)?, autoscale::rule_of(state, name)?);
        let Decision { state, message, desired, load, .. } = decision;
        let trackers = self.trackers();
        let (changes, last) = trackers.get(name).map_or((0, None), |tracker| (tracker.changes, tracker.last_change.clone()));
        let (ready, (last_changed, last_change)) = (u32::try_from(job.serving.len()).unwrap_or(u32::MAX), last.unzip());
        Some(AutoscalerStatus { state, message, count: job.count, ready, desired, load, changes, last_changed, last_change })
    }

    /// Returns every rule with its status.
    pub async fn list(&self, scope: api::project::ProjectScope) -> Vec<AutoscalerView> {
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state();
        let mut views = Vec::new();
        for record in state.records.in_scope(Kind::Autoscaler, scope) {
            let status = self.status(&state, &record.name);
            views.extend(status.map(|status| AutoscalerView { rule: crate::state::resources::view(&state, record), status }));
        }
        views
    }

    /// Adds the decisions of a job's rule to the explanation of the job or of one of its slots.
    pub(crate) fn explain(&self, state: &ClusterState, target: &Target, mut explanation: Explanation) -> Explanation {
        let name = &target.name;
        let Some((rule, status)) = autoscale::rule_of(state, name).zip(self.status(state, name)) else { return explanation };
        explanation.facts.push(format!("autoscaling from {} to {} instances: {}", rule.min, rule.max, status.message));
        if let Some((at, change)) = status.last_changed.zip(status.last_change) {
            explanation.facts.push(format!("{} ago it was {change}", clock::now().since(at)));
        }
        if rule.zero_after.is_some() && status.count > 0 {
            let obstacle = plan::traffic::sleep_obstacle(state, name);
            explanation.facts.extend(obstacle.map(|obstacle| format!("it cannot sleep: {obstacle}")));
        }
        // The advice for a slot above the count is to scale the job, which its rule does not allow.
        explanation.fix.take_if(|_| target.slot.is_some_and(|slot| slot > status.count) && status.state != ScalingState::Stopped);
        match (status.state, status.desired, target.slot) {
            (ScalingState::Asleep, _, None) => explanation.answer = format!("{name} is asleep"),
            (ScalingState::AtMaximum, Some(desired), None)
                if autoscale::rule_of(state, name).is_some_and(|rule| desired > rule.max) =>
            {
                explanation.fix = Some(format!("to allow more: roost autoscale set {name} --max {desired}"));
            }
            _ => {}
        }
        explanation
    }

    /// Adds the metrics of every rule to a page.
    pub(crate) fn write_metrics(&self, page: &mut Page, state: &ClusterState) {
        for (spec, rule) in autoscale::rules(state) {
            let Some(status) = self.status(state, &spec.name) else { continue };
            let name = ("name", spec.name.as_str());
            let mut own = page.with_labels(&[name]);
            own.gauge("roost_autoscaler_min_instances", "The minimum of the job's rule", rule.min);
            own.gauge("roost_autoscaler_max_instances", "The maximum of the job's rule", rule.max);
            own.counter("roost_autoscaler_changes_total", "Changes that the rule has made to the count", status.changes);
            if let Some(desired) = status.desired {
                own.gauge(
                    "roost_autoscaler_desired_instances",
                    "Instances that the load needs, whatever the limits are",
                    desired,
                );
            }
            for MetricLoad { metric, current, target } in status.load {
                let ratio = f64::from(current) / f64::from(target);
                let mut own = page.with_labels(&[name, ("metric", metric.as_str())]);
                own.gauge("roost_autoscaler_load_ratio", "The load per instance, divided by its target", ratio);
            }
            for state in ScalingState::ALL {
                let mut own = page.with_labels(&[name, ("state", state.as_str())]);
                own.gauge("roost_autoscaler_state", "1 for the state of the rule", state == status.state);
            }
        }
    }
}
