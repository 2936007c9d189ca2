//! Handles replacements in which the old instance must stop before the new one can start. Determines the reason, the order of
//! such replacements, and whether the old instance is drained.

use super::{Cause, Draft};
use crate::{
    network::dns_names::is_routable,
    planner::cluster_view::{ClusterView, ObservedState},
    schedule::Slot,
    workload::{template::template_of, withdrawal::has_frontend},
};
use api::{
    Name,
    plan::{Placement, Wanted},
    report::{Health, Phase},
    spec::NetworkMode,
};
use std::collections::HashMap;

/// The reason why a new instance cannot run at the same time as the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    /// Both instances would use the same volumes.
    Data,
    /// Both instances would listen on the same ports of their server.
    HostPorts,
    /// Both instances would have the same address in a network.
    Address,
    /// The job has one instance on each server.
    Global,
    /// No server has capacity for a second instance.
    Capacity,
}

impl Conflict {
    /// Determines why a slot's new instance could not be placed alongside its old one.
    pub fn for_slot(draft: &Draft<'_>, slot: &Slot) -> Self {
        match (slot.homes.is_empty(), draft.replaces_on_host_network()) {
            (false, _) if draft.spec.placement.global && draft.plan.homes.is_empty() => Self::Global,
            (false, _) if draft.spec.update.share_volumes => Self::Capacity,
            (false, _) => Self::Data,
            (true, true) => Self::HostPorts,
            (true, false) if draft.has_fixed_address() => Self::Address,
            (true, false) => Self::Capacity,
        }
    }

    /// Returns the conflict's description for event messages.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Data => "its volumes have one user at a time",
            Self::HostPorts => "it holds ports of its server",
            Self::Address => "it has a fixed address",
            Self::Global => "a server has one instance of a global job",
            Self::Capacity => "no room for a second instance",
        }
    }
}

impl Draft<'_> {
    /// Whether an upgrade or rollback is starting instances that use host networking.
    pub(super) fn replaces_on_host_network(&self) -> bool {
        self.is_upgrading() && template_of(self.spec, self.target).is_some_and(|template| template.network == NetworkMode::Host)
    }

    /// Whether the job's new instances ask for a particular address in one of their networks.
    pub(super) fn has_fixed_address(&self) -> bool {
        template_of(self.spec, self.target).is_some_and(|template| template.attachments.iter().any(|one| one.address.is_some()))
    }

    /// The servers on which a replacement would find its ports taken by another instance of the job.
    pub(super) fn servers_with_host_ports(&self, view: &ClusterView<'_>) -> Vec<usize> {
        if !self.replaces_on_host_network() {
            return Vec::new();
        }
        self.placements.iter().filter_map(|placement| view.index(&placement.server)).collect()
    }

    /// Whether an instance with data is drained before it stops. An instance that receives no requests is not. Nor is a job's
    /// only instance, unless it is behind a frontend such as a load balancer or web server. Draining it would only lengthen the
    /// outage, as for a database with pooled connections.
    pub(super) fn drains_before_stop(&self, view: &ClusterView<'_>, placement: &Placement) -> bool {
        is_routable(view, placement) && (self.wanted.count() > 1 || has_frontend(view.state, self.spec, &self.plan))
    }

    /// Whether an instance runs with failing checks and has to be drained. Its checks may have passed a moment ago, so servers may
    /// still route requests to it. An instance whose replacement waits for its data is not drained.
    pub(super) fn drains_while_failing(&self, view: &ClusterView<'_>, placement: &Placement) -> bool {
        let state = view.report(placement).map(|report| (report.phase, report.health));
        matches!(state, Some((Phase::Running, Health::Unhealthy | Health::Unready)))
            && (self.spec.update.share_volumes || !self.plan.homes.iter().any(|home| home.slot == placement.slot))
    }

    /// Whether the job is replaced one server at a time. Each batch then waits for all other replacements, even in a rollback.
    pub(super) fn replaces_per_server(&self) -> bool {
        self.spec.update.parallel.is_none() && !self.plan.homes.is_empty()
    }

    /// Makes a job with data replace its instances server by server, beginning with the server of the lowest slot. Unless the job sets
    /// its own batch size, a batch stays on one server, and waits until no other replacement is under way.
    pub(super) fn order_by_server(&mut self, view: &ClusterView<'_>) {
        let first = self.needs.iter().find(|need| need.cause == Cause::Outdated);
        if first.is_none_or(|need| self.plan.homes.is_empty() && self.homes(view, need.slot).is_empty()) {
            return;
        }
        let placements = &self.placements;
        let mut lowest_slots: HashMap<&Name, u32> = HashMap::new();
        for placement in placements {
            let lowest = lowest_slots.entry(&placement.server).or_insert(placement.slot);
            *lowest = placement.slot.min(*lowest);
        }
        // Each server is represented by the lowest slot number that it runs, which also determines the order of the servers.
        let server_of = |placement: &Placement| lowest_slots.get(&placement.server).copied();
        let servers: HashMap<u32, Option<u32>> = placements.iter().map(|one| (one.slot, server_of(one))).collect();
        let server_of_slot = |slot: u32| servers.get(&slot).copied().flatten();
        let mut outdated: Vec<_> = self.needs.extract_if(.., |need| need.cause == Cause::Outdated).collect();
        outdated.sort_by_key(|need| server_of_slot(need.slot));
        if self.replaces_per_server() {
            let next = outdated.first().and_then(|need| server_of_slot(need.slot));
            let is_starting = |one: &Placement| {
                one.revision == self.target && matches!(view.observe(one), ObservedState::Pending | ObservedState::Absent)
            };
            let mut under_way = placements.iter().filter(|one| one.wanted != Wanted::Run || is_starting(one));
            let is_busy = under_way.any(|one| self.wanted.contains(one.slot));
            outdated.retain(|need| !is_busy && server_of_slot(need.slot) == next);
        }
        self.needs.extend(outdated);
    }
}
