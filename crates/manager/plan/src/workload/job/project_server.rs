//! Keeps the anonymous volumes of a Compose project on the server of its other data, so that a later version of a service can
//! mount them together.

use super::{Cause, Draft, Need};
use crate::{
    planner::cluster_view::ClusterView,
    schedule::{SchedulingContext, Slot, fit},
    storage::locality::{has_anonymous_volumes, has_data, new_volumes::data_servers},
};
use api::{ClusterState, Name};
use std::{collections::BTreeSet, ops::Bound};

impl Draft<'_> {
    /// Returns the server for the first instance of a service that has anonymous volumes and no replicas, if it fits there.
    pub(super) fn project_server(
        &self,
        view: &ClusterView<'_>,
        context: SchedulingContext<'_, '_>,
        need: &Need,
        slot: &Slot,
    ) -> Option<usize> {
        let (spec, state) = (self.spec, view.state);
        let is_free = need.cause == Cause::New && slot.homes.is_empty() && context.request.topology.is_empty();
        let stack = spec.template.service().filter(|_| is_free && spec.count == 1 && !spec.placement.global)?.stack;
        if !has_anonymous_volumes(state, &spec.template) {
            return None;
        }
        let with_data = servers_with_data(state, stack);
        // The services of a new project are placed in one pass and do not see each other, so they share an order of the servers.
        let mut servers: Vec<_> = view.servers.iter().map(|server| &server.spec.name).zip(0..).collect();
        servers.sort_by_cached_key(|(name, _)| (!with_data.contains(name), rank(stack, name)));
        servers.into_iter().map(|(_, at)| at).find(|server| !slot.avoid.contains(server) && fit(context, *server, slot).is_ok())
    }
}

/// Returns the servers on which the services of a stack have data, or will have it.
fn servers_with_data<'a>(state: &'a ClusterState, stack: &Name) -> BTreeSet<&'a Name> {
    let later = state.jobs.range::<_, str>((Bound::Excluded(stack.as_str()), Bound::Unbounded));
    let named = later.take_while(|(name, _)| name.as_str().starts_with(stack.as_str())).map(|(_, job)| job);
    let mut servers = BTreeSet::new();
    for job in named.filter(|job| job.template.service().is_some_and(|own| own.stack == stack) && job.count == 1) {
        servers.extend(data_servers(state, job).into_keys());
        if let ([server], true) = (job.placement.servers.as_slice(), has_data(state, &job.template)) {
            servers.insert(server);
        }
    }
    servers
}

/// Orders the servers differently for each stack, which spreads the projects over the cluster.
fn rank(stack: &Name, server: &Name) -> u32 {
    let bytes = server.as_str().bytes().chain(stack.as_str().bytes());
    bytes.fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
