//! The scrape targets that Prometheus discovers: the manager and every agent, all behind the manager's address.

use super::Metrics;
use api::{Name, Result, path};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

/// A target in the format of the HTTP service discovery of Prometheus.
#[derive(Serialize, JsonSchema)]
pub struct TargetGroup {
    /// The address that the client used to reach the manager.
    targets: Vec<String>,
    /// The path to scrape, and labels for all its series.
    labels: BTreeMap<String, String>,
}

/// Returns a path below the one that Prometheus scrapes.
pub fn scrape_path(rest: &str) -> String {
    format!("{}/{rest}", path::SCRAPE)
}

impl Metrics {
    /// Lists the scrape targets. A lost server stays a target, so that its `up` metric is 0 instead of absent. `asked` is the
    /// address that Prometheus used, which works for it even through a forwarded port.
    pub fn targets(&self, asked: Option<&str>) -> Result<Vec<TargetGroup>> {
        let advertised = || self.servers.advertised_address().map(|own| own.to_string());
        let address = asked.map_or_else(advertised, |asked| Ok(asked.to_owned()))?;
        let state = self.cluster.state();
        let cluster = state.cluster.as_ref().map_or("", |cluster| cluster.name.as_str());
        let group = |component: &str, instance: &Name, rest: &str| {
            let labels = [
                ("__metrics_path__", &*scrape_path(rest)),
                ("cluster", cluster),
                ("component", component),
                ("instance", instance.as_str()),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
            TargetGroup { targets: vec![address.clone()], labels: labels.into() }
        };
        let agents = state.servers.keys().map(|name| group("agent", name, &format!("servers/{name}")));
        // The label must not follow the leader, because every takeover would start new series and reset their alerts.
        let manager = state.managers().into_iter().next().map_or(self.cluster.server(), |server| &server.name);
        Ok([group("manager", manager, "cluster")].into_iter().chain(agents).collect())
    }
}
