//! Evaluates the alerts periodically, and hands them to the channels and webhooks.

use service::{Services, alerts::Observer};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(15);

pub fn start(all: &Services) {
    let (cluster, alerts, webhooks) = (all.cluster.clone(), all.alerts.clone(), all.webhooks.clone());
    let mut observer = Observer::new(all.backups.clone(), all.managed_services(), all.traffic.clone(), all.volumes.clone());
    let explainer = all.explainer();
    all.scope.component("alerts", async move {
        // Until the servers have reported, every site appears to be down.
        cluster.wait_for_reports().await;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let observed = observer.observe(&cluster.state()).await;
            match alerts.evaluate(observed, &explainer).await {
                Ok(all) => webhooks.publish_alerts(all),
                Err(error) => tracing::warn!(%error, "cannot evaluate the alerts"),
            }
        }
    });
}
