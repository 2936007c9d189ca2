//! Metrics of shares and pools.

use api::{ClusterState, volume::shared_health::StorageState};
use wire::metrics::Page;

pub fn write_metrics(page: &mut Page, cluster: &ClusterState) {
    for (record, source) in plan::storage::shared::sources(cluster) {
        let Some(health) = plan::storage::shared::health(cluster, record) else { continue };
        let (name, driver) = (("name", record.name.as_str()), ("driver", source.driver().as_str()));
        for state in StorageState::ALL {
            page.with_labels(&[name, driver, ("state", state.as_str())]).gauge(
                "roost_storage_state",
                "1 for the state of the share or pool",
                state == health.state,
            );
        }
        let (mut own, down) =
            (page.with_labels(&[name, driver]), health.parts.iter().filter(|part| part.fault.is_some()).count());
        own.gauge("roost_storage_parts_down", "Directories of the share or pool that are down", down as f64);
        own.gauge("roost_storage_heal_pending", "Files or chunks that lack a copy", health.pending as f64);
        own.gauge("roost_storage_damaged", "Files in split brain, or chunks without any copy", health.damaged as f64);
        if let Some(space) = health.space {
            own.gauge("roost_storage_size_bytes", "Size of the share or pool", space.size.0 as f64);
            own.gauge("roost_storage_used_ratio", "How full the share or pool is", f64::from(space.used_percent) / 100.0);
        }
    }
}
