//! Tests the wait that commands use before they report success.

use crate::{
    manager::{Manager, parse},
    on_own_runtime,
};
use admit::Actor;
use serde_json::json;
use std::time::Duration;

#[test]
fn a_change_counts_as_applied_only_after_a_late_planner_has_processed_it() {
    on_own_runtime(async {
        let services = Manager::start(200).await.services;
        // After such a stall, the planner waits for a second before its next pass.
        tokio::time::advance(Duration::from_secs(4)).await;
        services.jobs.scale(&Actor::ROOT, &parse(json!("small")), &parse(json!({"count": 1, "relative": true}))).await.unwrap();
        assert_eq!(services.agents.wait_until_applied().await, []);
        let running: usize = services.cluster.state().reports.values().map(|report| report.instances.len()).sum();
        assert_eq!(running, 201);
        services.scope.stop();
    });
}
