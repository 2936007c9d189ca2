//! The slots (replica numbers) that a job should have instances for.

use crate::{
    resource::network,
    schedule::{labels, platform::requirements},
};
use api::{
    ClusterState,
    cluster::server::{Liveness, ServerSpec},
    image::Platform,
    plan::Wanted,
    spec::{JobSpec, TaintEffect},
};
use std::collections::BTreeSet;

/// The slots that a job wants.
#[derive(Clone, Debug)]
pub(crate) enum Slots {
    /// The slots from 1 to this count.
    UpTo(u32),
    /// The numbers of the servers that a global job runs on. A slot stays with its server, so a server that joins or leaves
    /// affects no other instance.
    Servers(BTreeSet<u32>),
}

impl Slots {
    pub fn of(state: &ClusterState, spec: &JobSpec) -> Self {
        match (spec.is_idle(), spec.placement.global) {
            (true, _) => Self::UpTo(0),
            (false, false) => Self::UpTo(spec.count),
            (false, true) => Self::Servers(eligible_servers(state, spec)),
        }
    }

    pub fn contains(&self, slot: u32) -> bool {
        match self {
            Self::UpTo(count) => (1..=*count).contains(&slot),
            Self::Servers(numbers) => numbers.contains(&slot),
        }
    }

    pub fn count(&self) -> u32 {
        match self {
            Self::UpTo(count) => *count,
            Self::Servers(numbers) => u32::try_from(numbers.len()).unwrap_or(u32::MAX),
        }
    }

    /// Returns the highest slot, or 0 if there is none.
    pub fn highest(&self) -> u32 {
        match self {
            Self::UpTo(count) => *count,
            Self::Servers(numbers) => numbers.last().copied().unwrap_or(0),
        }
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        (1..=self.highest()).filter(|slot| self.contains(*slot))
    }
}

/// Returns the numbers of the servers that a global job runs on: those that its rules allow, unless they are lost or draining.
pub fn eligible_servers(state: &ClusterState, spec: &JobSpec) -> BTreeSet<u32> {
    let (rules, platforms) = (&spec.placement, requirements(state, &spec.template));
    let is_eligible = |server: &ServerSpec| {
        let platform = Platform::from_server(&server.facts);
        let has_network = |name| network::by_name(state, name).is_some_and(|network| network.is_on(&server.name));
        let is_there = || {
            let mut placements = state.job_plans.get(&spec.name).into_iter().flat_map(|plan| &plan.placements);
            placements.any(|one| one.server == server.name && one.revision == spec.revision && one.wanted == Wanted::Run)
        };
        let is_tolerated = match rules.worst_taint(&server.taints).map(|taint| taint.effect) {
            None | Some(TaintEffect::PreferNoSchedule) => true,
            Some(TaintEffect::NoSchedule) => is_there(),
            Some(TaintEffect::NoExecute) => false,
        };
        !server.draining
            && is_tolerated
            && state.liveness(&server.name) != Liveness::Lost
            && labels::is_allowed(rules, server)
            && platforms.iter().all(|needed| needed.is_met_by(platform.as_ref()))
            && spec.template.attachments.iter().all(|attachment| has_network(&attachment.network))
    };
    state.servers.values().filter(|server| is_eligible(server)).map(|server| u32::from(server.number)).collect()
}
