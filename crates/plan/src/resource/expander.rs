//! Expands again only the resources that a change affects.

use super::{
    db, expand, expand_records,
    proxy::{
        self,
        backends::{Member, Resolver, may_differ, proxy_records, record_backends},
    },
};
use crate::planner::changes::Changes;
use api::{
    ClusterState,
    resource::{Backend, Kind, Record, Spec},
};
use std::{net::Ipv4Addr, sync::Arc};

/// Remembers the values from plans and reports, such as backend addresses, that resources were last expanded with. Cheap to clone.
#[derive(Clone, Default)]
pub struct Expander(Arc<Inputs>);

#[derive(Default)]
struct Inputs {
    /// The state that the values were taken from.
    state: ClusterState,
    /// The backends of each load balancer and web server, with their members.
    backends: Vec<Vec<Arc<ResolvedBackend>>>,
    /// The replica's address and the named clients of each database.
    databases: Vec<DatabaseInputs>,
    checked_by_keepalived: Vec<Option<Ipv4Addr>>,
}

type ResolvedBackend = (Backend, Vec<Member>);
type DatabaseInputs = (Option<Ipv4Addr>, Option<Arc<db::clients::Access>>);

impl Expander {
    /// Brings the containers, jobs and files of the resources in `state` up to date. `state` must derive from the one that was
    /// passed last.
    pub fn update(&mut self, state: &mut ClusterState) {
        let (old, seen) = (&self.0, ClusterState { baseline: None, ..state.clone() });
        let is_stored_same = old.state.records.is_same(&seen.records)
            && old.state.servers.ptr_eq(&seen.servers)
            && old.state.issued.ptr_eq(&seen.issued)
            && old.state.cluster == seen.cluster;
        let new = if is_stored_same { old.updated(seen) } else { Inputs::new(seen) };
        if !is_stored_same || old.checked_by_keepalived != new.checked_by_keepalived {
            expand(state);
        } else {
            let proxies = proxy_records(&new.state).zip(old.backends.iter().zip(&new.backends).map(|(old, new)| old != new));
            let databases = databases(&new.state).zip(old.databases.iter().zip(&new.databases).map(|(old, new)| old != new));
            expand_records(state, proxies.chain(databases).filter_map(|(record, differs)| differs.then_some(record)));
        }
        self.0 = Arc::new(new);
    }
}

impl Inputs {
    fn new(state: ClusterState) -> Self {
        let backends = {
            let resolver = Resolver::new(&state);
            proxy_records(&state)
                .map(|record| record_backends(record).iter().map(|one| resolve(&resolver, one)).collect())
                .collect()
        };
        let databases =
            databases(&state).map(|record| (db::replica_address(&state, &record.name), access(&state, record))).collect();
        Self { backends, databases, checked_by_keepalived: proxy::instances::checked_addresses(&state), state }
    }

    /// Returns the values for a state that has the same records.
    fn updated(&self, state: ClusterState) -> Self {
        if self.backends.is_empty() && self.databases.is_empty() {
            return Self::new(state);
        }
        let changes = Changes::between(&self.state, &state);
        let backends = {
            let resolver = Resolver::new(&state);
            let backend = |known: &Arc<ResolvedBackend>| match may_differ(&known.0, &self.state, &state, &changes) {
                true => resolve(&resolver, &known.0),
                false => Arc::clone(known),
            };
            self.backends.iter().map(|known| known.iter().map(backend).collect()).collect()
        };
        let has_new_leases = self.state.index().changed_networks(&state.index()).next().is_some();
        let database = |(record, (_, known)): (&Record, &DatabaseInputs)| {
            let is_stale = has_new_leases || matches!(&record.spec, Spec::Db(spec) if db::clients::are_affected(spec, &changes));
            (db::replica_address(&state, &record.name), if is_stale { access(&state, record) } else { known.clone() })
        };
        let databases = databases(&state).zip(&self.databases).map(database).collect();
        Self { backends, databases, checked_by_keepalived: proxy::instances::checked_addresses(&state), state }
    }
}

fn resolve(resolver: &Resolver<'_>, backend: &Backend) -> Arc<ResolvedBackend> {
    Arc::new((backend.clone(), resolver.proxy_members(backend)))
}

fn databases(state: &ClusterState) -> impl Iterator<Item = &Record> {
    state.records.of_kind(Kind::Db).map(AsRef::as_ref)
}

fn access(state: &ClusterState, record: &Record) -> Option<Arc<db::clients::Access>> {
    match &record.spec {
        Spec::Db(spec) if !spec.clients.is_empty() => Some(Arc::new(db::clients::access(state, spec))),
        _ => None,
    }
}
