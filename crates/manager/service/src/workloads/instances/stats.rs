//! Current and recent resource usage, fetched from the agents that run the instances.

use super::Instances;
use crate::{state::view, workloads::containers::Selection};
use api::{
    ClusterState, InstanceId, Name, Timestamp,
    cluster::server::Liveness,
    path,
    plan::{Owner, Placement, Wanted},
    report::InstanceUse,
    view::StatsView,
};
use futures_util::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};

/// How many agents are asked at once. Thousands of simultaneous TLS handshakes would time out.
const MAX_CONCURRENT_CALLS: usize = 128;
/// The most instances that a request to an agent names. For more, the agent returns all of its instances.
const MAX_NAMED: usize = 64;

/// The usage of each instance, by server.
type UsageByServer = BTreeMap<Name, BTreeMap<InstanceId, InstanceUse>>;

impl Instances {
    /// Returns the usage of the selected instances, or of the named ones among them.
    /// With `since`, the rows include the samples since that time.
    pub async fn stats(&self, selection: &Selection, names: Option<BTreeSet<&str>>, since: Option<Timestamp>) -> Vec<StatsView> {
        let state = self.cluster.state();
        // Comparing the slot first avoids formatting the name of every instance of a large job.
        let slots: BTreeSet<u32> = names.iter().flatten().filter_map(|name| name.rsplit_once('/')?.1.parse().ok()).collect();
        let asked = |(owner, placement): &(Owner<'_>, &Placement)| {
            let may_match = matches!(owner, Owner::Container(_)) || slots.contains(&placement.slot);
            names.as_ref().is_none_or(|names| may_match && names.contains(owner.instance_name(placement).as_str()))
        };
        let placements: Vec<_> = selection.placements(&state).filter(asked).collect();
        let servers = placements.iter().map(|(_, placement)| &placement.server).collect();
        let ids: Vec<_> = placements.iter().map(|(_, placement)| placement.id).collect();
        let answers = self.fetch_usage(&state, servers, since, &ids).await;
        rows(&state, &placements, answers, Timestamp(base::env::now_millis()))
    }

    /// Asks the agents about at least the instances `ids`, or about all if it is empty.
    pub(super) async fn fetch_usage(
        &self,
        state: &ClusterState,
        servers: BTreeSet<&Name>,
        since: Option<Timestamp>,
        ids: &[InstanceId],
    ) -> UsageByServer {
        let mut path = since.map_or_else(|| path::STATS.to_owned(), |since| format!("{}?since={}", path::STATS, since.0));
        if (1..=MAX_NAMED).contains(&ids.len()) {
            path.push_str(if since.is_some() { "&ids=" } else { "?ids=" });
            path.push_str(&Vec::from_iter(ids.iter().map(|id| id.0.to_string())).join(","));
        }
        let alive = servers.into_iter().filter(|name| state.liveness(name) == Liveness::Alive);
        let asked = alive.map(|server| async {
            let agent = self.agents.of(state, server).ok()?;
            Some((server.clone(), agent.get(&path).await.ok()?))
        });
        let answers = stream::iter(Vec::from_iter(asked)).buffer_unordered(MAX_CONCURRENT_CALLS);
        answers.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }
}

/// Builds one row per container or job slot (numbered replica). During an upgrade a slot has several instances with the same
/// name, and the row shows the newest that is meant to run.
fn rows(
    state: &ClusterState,
    placements: &[(Owner<'_>, &Placement)],
    mut answers: UsageByServer,
    at: Timestamp,
) -> Vec<StatsView> {
    let mut rows: BTreeMap<(Owner<'_>, u32), (bool, StatsView)> = BTreeMap::new();
    for (owner, placement) in placements {
        let Some(used) = answers.get_mut(&placement.server).and_then(|all| all.remove(&placement.id)) else { continue };
        let (slot, runs) = ((*owner, placement.slot), placement.wanted == Wanted::Run);
        if runs || rows.get(&slot).is_none_or(|(other, _)| !other) {
            let memory_limit = view::template(state, *owner, placement).map(|template| template.memory()).filter(|m| m.0 > 0);
            let (name, server) = (owner.instance_name(placement), placement.server.clone());
            let InstanceUse { now: stats, samples } = used;
            rows.insert(slot, (runs, StatsView { name, server, stats, memory_limit, at, samples }));
        }
    }
    rows.into_values().map(|(_, row)| row).collect()
}
