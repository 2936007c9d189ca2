//! Decides which registered addresses of a service become backends. A client can register any address, and the firewall does not
//! keep a shared web server or a kernel balancer within one project.

use crate::{network::address::instance_at, planner::cluster_view::ClusterView, workload::Workload};
use api::{
    plan::Owner,
    project::ProjectId,
    resource::{Kind, Spec},
};
use std::net::Ipv4Addr;

/// Whether an address is the project's own, or outside the cluster's networks.
pub(super) fn is_usable(view: &ClusterView<'_>, project: ProjectId, address: Ipv4Addr) -> bool {
    let state = view.state;
    if !state.projects.has_others() {
        return true;
    }
    if state.cluster.as_ref().is_some_and(|cluster| cluster.range.contains(&address)) {
        let mut jobs = project.entries(&state.jobs).filter_map(|(name, _)| Workload::find(state, Owner::Job(name)));
        return instance_at(state, view.placements(), address).is_some_and(|placed| placed.workload.name().project() == project)
            || jobs.any(|job| job.vip() == Some(address));
    }
    let mut others = state.records.of_kind(Kind::Network).filter(|record| record.name.project() != project);
    !others.any(|record| matches!(&record.spec, Spec::Network(own) if own.subnet.is_some_and(|net| net.contains(&address))))
}
