//! Collects what the cluster offers to an application that has to survive the loss of a server.

use admit::sites::Unplaced;
use api::{
    ClusterState, Name,
    cluster::{managers::MemberRole, server::Liveness},
    collections::Order as _,
    object::ObjectKind,
    project::ProjectScope,
    resource::{Kind, Spec, pool::PoolType},
};
use autopilot::{Deployed, Redundancy};

/// Whether the members of the store keep a majority and a manager after the loss of any one of them.
fn has_spare_manager(state: &ClusterState) -> bool {
    let members = &state.membership.members;
    members.len() >= 3 && members.values().filter(|role| **role == MemberRole::Manager).count() >= 2
}

/// Returns the facts for the application `name`, whose earlier runs have left `deployed`.
pub(super) fn find(state: &ClusterState, name: &Name, deployed: &Deployed) -> Redundancy {
    let live = state.servers.values().filter(|one| one.takes_workloads() && state.liveness(&one.name) == Liveness::Alive);
    let mut servers: Vec<_> = live.collect();
    servers.order_by_key(|one| one.joined);
    let host = deployed.of_kind(ObjectKind::Site).next().map_or("", |site| site.name.as_str());
    let webserver = Unplaced::new(name.project(), host).choose(state).ok();
    // Only the default project has pools. Others get shared storage through an administrator.
    let mut pools = state.records.in_scope(Kind::Pool, ProjectScope::One(name.project()));
    let pool = pools.find(|record| matches!(&record.spec, Spec::Pool(pool) if pool.kind == PoolType::Gluster));
    Redundancy {
        servers: servers.into_iter().map(|one| one.name.clone()).collect(),
        has_spare_manager: has_spare_manager(state),
        webserver: webserver.map(|(name, own)| (name.local().to_owned(), own.vip.is_some())),
        pool: pool.map(|record| record.name.clone()),
    }
}
