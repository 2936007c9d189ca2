//! Metrics of fleets.

use super::Fleets;
use api::{ClusterState, resource::fleet::Phase};
use wire::metrics::Page;

impl Fleets {
    /// Adds the series of every fleet, including deleted ones that still have machines.
    pub fn write_metrics(&self, page: &mut Page, state: &ClusterState) {
        for (name, fleet) in &state.fleets {
            let label = ("name", name.as_str());
            for phase in Phase::ALL {
                let count = fleet.machines.values().filter(|machine| machine.phase == phase).count();
                let mut series = page.with_labels(&[label, ("state", phase.as_str())]);
                series.gauge("roost_fleet_servers", "Machines of the fleet by state", count as f64);
            }
            let (mut own, (waiting, is_short)) = (page.with_labels(&[label]), self.tracker.shortage(name));
            own.gauge("roost_fleet_min_servers", "The fewest servers that the fleet has", fleet.spec.min);
            own.gauge("roost_fleet_max_servers", "The most servers that the fleet may have", fleet.spec.max);
            own.gauge("roost_fleet_waiting_instances", "Instances without room, even on the servers being added", waiting);
            own.gauge("roost_fleet_limited", "1 when the fleet lacks servers and can add none", is_short);
            own.gauge("roost_fleet_failing_kinds", "Kinds of machine whose last attempt failed", fleet.failures.len() as f64);
            let is_failing = self.tracker.fleet_error(name).is_some();
            own.gauge(
                "roost_fleet_provider_failing",
                "1 when the provider cannot list machines or delete a stray one",
                is_failing,
            );
            own.gauge(
                "roost_fleet_deleting",
                "1 while a deleted fleet releases its machines",
                plan::fleets::is_deleted(state, name),
            );
        }
    }
}
