//! Adds servers to the shared web server of a site that asks for several.

use crate::{
    managed::sites::staging,
    state::{objects::members::owner_of, records, resources::stage_renames},
};
use api::{
    ClusterState, Name, Result,
    cluster::{event::EventReason, server::Liveness},
    collections::Order as _,
    object::ObjectRef,
    resource::{Kind, Spec},
};
use cluster::{Cluster, Transaction};

/// The maximum number of servers that may refuse the web server before the search ends. Each attempt runs admission.
const REFUSALS_MAX: usize = 8;

/// Stages further servers until a web server has `wanted`. Returns a warning if it cannot, because the site works without them.
pub(super) fn stage(txn: &mut Transaction, cluster: &Cluster, name: &Name, wanted: usize) -> Result<Option<String>> {
    let (state, object) = (txn.state(), ObjectRef::new(Kind::Webserver, name));
    let mut spec = staging::spec_of(&state, name)?;
    let shortage = |why: String| Some(format!("webserver {} runs on fewer than {wanted} servers: {why}", name.local()));
    if spec.all_servers().len() >= wanted {
        return Ok(None);
    }
    if state.metadata.get(&object.path()).is_some_and(|metadata| owner_of(&state, metadata).is_some()) {
        return Ok(shortage("the files that define it choose them".to_owned()));
    }
    let live = state.servers.values().filter(|one| one.takes_workloads() && state.liveness(&one.name) == Liveness::Alive);
    let mut candidates: Vec<_> = live.filter(|one| !spec.all_servers().contains(&one.name)).collect();
    // The oldest servers are the least likely to be removed again, and visitors' DNS records name their addresses.
    candidates.order_by_key(|one| one.joined);
    let mut refusals = Vec::new();
    for server in candidates {
        let mut next = spec.clone();
        next.set_servers(&Vec::from_iter(spec.all_servers().iter().chain([&server.name]).cloned()));
        let (before, wider) = (txn.state(), Spec::from(next.clone()));
        let allowed = admit::resource_rights::check(&before, txn.actor(), name, &wider);
        match allowed.and_then(|()| records::upserted(cluster, &before, name, wider)) {
            Ok(record) => {
                stage_renames(txn, &before, &record)?;
                txn.put(&record)?;
                txn.event(object.clone(), EventReason::Changed, "a server was added for a site");
                spec = next;
            }
            Err(error) => refusals.push(error.message),
        }
        if spec.all_servers().len() >= wanted {
            return Ok(None);
        }
        if refusals.len() >= REFUSALS_MAX {
            break;
        }
    }
    Ok(shortage(refusals.into_iter().next().unwrap_or_else(|| "no other server is available".to_owned())))
}

/// Returns the web servers that exist in both states, and have more servers in the later one.
pub(super) fn widened(before: &ClusterState, after: &ClusterState) -> Vec<ObjectRef> {
    let grown = after.records.of_kind(Kind::Webserver).filter(|record| {
        let earlier = before.records.get(Kind::Webserver, &record.name);
        earlier.is_some_and(|old| old.spec.instance_servers().len() < record.spec.instance_servers().len())
    });
    grown.map(|record| ObjectRef::new(Kind::Webserver, &record.name)).collect()
}
