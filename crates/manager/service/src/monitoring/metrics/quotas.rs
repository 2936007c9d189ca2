//! The metrics of each project's usage and quota.

use api::{Bytes, ClusterState, Cpu, project::ProjectId};
use wire::metrics::Page;

pub(super) fn write_metrics(page: &mut Page, state: &ClusterState) {
    let (count, cores, bytes) = (|number: u64| number as f64, |cpu: Cpu| f64::from(cpu.0) / 1e3, |size: Bytes| size.0 as f64);
    let others = state.projects.all().map(|project| project.id).filter(|id| !id.is_default());
    for id in others.chain([ProjectId::DEFAULT]) {
        let (usage, quota) = (plan::quota::usage(state, id), plan::quota::of(state, id));
        let rows = [
            ("instances", count(usage.instances), quota.instances.map(count)),
            ("cpu", cores(usage.cpu), quota.cpu.map(cores)),
            ("memory", bytes(usage.memory), quota.memory.map(bytes)),
            ("storage", bytes(usage.storage), quota.storage.map(bytes)),
            ("ports", count(usage.ports), quota.ports.map(count)),
        ];
        for (name, used, limit) in rows {
            // The prefix decides which callers get the series, and becomes the label `project`.
            let mut own = page.with_labels(&[("name", &(id.prefix() + name))]);
            own.gauge("roost_project_usage", "What counts against the project's quota", used);
            if let Some(limit) = limit {
                own.gauge("roost_project_quota", "The project's quota", limit);
            }
        }
    }
}
