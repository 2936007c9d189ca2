//! Runs the delivery of alerts on the simulated network without the rest of a manager, so that a test chooses the alerts.

use admit::Actor;
use api::{
    alert::Alert,
    project::ProjectId,
    resource::{Record, Spec},
};
use base::supervise::Scope;
use cluster::{Cluster, clock, keyring, sample};
use serde_json::{Value, json};
use service::monitoring::webhooks::Webhooks;
use sim::os;
use std::time::Duration;

/// The prefix of the stored names of the project `shop`.
pub const SHOP: &str = "0p3fa91c--";
const EVALUATION_SECONDS: u64 = 15;

pub struct Bed {
    pub cluster: Cluster,
    pub webhooks: Webhooks,
    pub alerts: Vec<Alert>,
    workers: Scope,
}

pub fn with_bed(test: impl AsyncFnOnce(&mut Bed) + Send) {
    let ran = os::simulate(0, async || {
        let cluster = sample::cluster().await;
        let mut bed = Bed { webhooks: Webhooks::new(&cluster), cluster, alerts: Vec::new(), workers: Scope::new() };
        bed.restart();
        let project = json!({"name": "shop", "id": ProjectId::of(SHOP), "created": 0});
        let project: api::project::Project = api::json::from_value(project).unwrap();
        bed.cluster.transact(&Actor::ROOT, false, |txn| txn.put(&project)).await.unwrap();
        test(&mut bed).await;
    });
    assert_eq!(ran.unwrap().1.failures, [""; 0]);
}

impl Bed {
    /// Replaces the workers with new ones that know only the store, as a change of leader does.
    pub fn restart(&mut self) {
        self.workers.stop();
        (self.webhooks, self.workers) = (Webhooks::new(&self.cluster), Scope::new());
        self.webhooks.start(&self.workers);
    }

    /// Creates or changes a channel, or a webhook if the spec has no type.
    pub async fn put(&self, name: &str, spec: Value) {
        let kind = if spec["type"].is_null() { "webhook" } else { "channel" };
        let spec: Spec = api::json::from_value(json!({"kind": kind, "spec": spec})).unwrap();
        assert_eq!(spec.validate(), [""; 0]);
        let (name, changed) = (api::json::from_value(json!(name)).unwrap(), clock::now());
        let before = self.cluster.state().records.get(spec.kind(), &name).cloned();
        let (generation, created) = before.map_or((1, changed), |before| (before.generation + 1, before.created));
        let spec = keyring::encrypt_secrets(&self.cluster, spec).unwrap();
        let record = Record { name, generation, created, changed, spec, image_changed: None, history: Vec::new() };
        self.cluster.transact(&Actor::system("test"), false, |txn| txn.put(&record)).await.unwrap();
    }

    /// Adds an alert about the job with this stored name.
    pub fn fire(&mut self, job: &str) -> &mut Alert {
        let alert = json!({
            "id": format!("a{}", self.alerts.len()), "condition": "crash_loop", "object": {"kind": "job", "name": job},
            "project": if job.starts_with(SHOP) { "shop" } else { "default" }, "project_id": ProjectId::of(job),
            "summary": format!("job {job} keeps crashing"), "cause": "it exits with code 1", "last_lines": ["no such table"],
            "next_command": format!("roost why {job}"), "fired": clock::now(),
        });
        self.alerts.push(api::json::from_value(alert).unwrap());
        self.alerts.last_mut().unwrap()
    }

    pub fn resolve_all(&mut self) {
        self.alerts.iter_mut().for_each(|alert| alert.resolved = alert.resolved.or(Some(clock::now())));
    }

    /// Publishes the alerts at the leader's interval for some time.
    pub async fn run(&self, seconds: u64) {
        for _ in 0..seconds / EVALUATION_SECONDS {
            self.webhooks.publish_alerts(self.alerts.clone());
            tokio::time::sleep(Duration::from_secs(EVALUATION_SECONDS)).await;
        }
    }
}
