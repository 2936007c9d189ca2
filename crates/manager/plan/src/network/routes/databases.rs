//! The routes of databases with automatic fail-over, which follow the primary.

use super::{ports::Listener, targets::published};
use crate::{network::dns_names::is_routable, planner::cluster_view::ClusterView};
use api::{
    ClusterState, Name,
    assignment::{Backend, Route},
    plan::{Placement, Wanted},
    resource::{Db, Kind, Record, Spec},
    spec::{PortRange, Power, Protocol, Spread},
};
use std::{collections::BTreeMap, net::SocketAddrV4};

/// Returns the instance that is a database's primary by its record. A former primary on a silent server may still count as ready.
fn current_primary<'a>(state: &'a ClusterState, name: &Name, db: &Db) -> Option<&'a Placement> {
    let (container, at) = (state.containers.get(name)?, state.container_plans.get(name)?.placement.as_ref()?);
    (container.power == Power::On && at.server == db.server && at.belongs_to(container.created)).then_some(at)
}

/// Whether a database's primary takes clients. A new one answers before it is ready, but is read-only until then.
pub fn has_serving_primary(state: &ClusterState, name: &Name, db: &Db) -> bool {
    current_primary(state, name, db).is_some_and(|at| {
        let is_current = !at.power.off && state.report_of(at).is_some_and(|report| !at.power.is_ahead_of(report.asked));
        at.wanted == Wanted::Run && is_current && state.is_ready(at)
    })
}

/// The routes to one database's primary.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct DatabaseRoutes {
    /// The route of the virtual address, which every server has.
    pub address: Route,
    published: Vec<Route>,
    /// The servers of the primary and the replica. Both publish the ports, so a client can keep its server after a switch.
    servers: Vec<Name>,
}

impl DatabaseRoutes {
    fn new(view: &ClusterView<'_>, record: &Record) -> Option<Self> {
        let Spec::Db(db) = &record.spec else { return None };
        let (vip, container) = (db.history.address?, view.state.containers.get(&record.name)?);
        // A primary is never presumed ready, because a new one is read-only until it is.
        let primary = current_primary(view.state, &record.name, db).filter(|at| is_routable(view, at) && view.state.is_ready(at));
        let route = |listener: Listener, port: u16| {
            let target = primary.map(|at| Backend::from(SocketAddrV4::new(at.address, port)));
            Route { exclusive: true, ..listener.route(Vec::from_iter(target)) }
        };
        let port = (Some(vip), PortRange::new(db.engine.port(), 1, Protocol::Tcp));
        Some(Self {
            address: route(Listener { port, address: None, spread: Spread::Turns, is_local: false }, db.engine.port()),
            published: published(&container.template).map(|(listener, port)| route(listener, port)).collect(),
            servers: std::iter::once(&db.server).chain(&db.replica).cloned().collect(),
        })
    }

    /// Returns the routes of the ports that the database publishes on a server.
    pub fn published_on(&self, server: &Name) -> &[Route] {
        if self.servers.contains(server) { &self.published } else { &[] }
    }
}

/// Returns the routes of each database that has a virtual address.
pub(super) fn all(view: &ClusterView<'_>) -> BTreeMap<Name, DatabaseRoutes> {
    let records = view.state.records.of_kind(Kind::Db);
    records.filter_map(|record| Some((record.name.clone(), DatabaseRoutes::new(view, record)?))).collect()
}
