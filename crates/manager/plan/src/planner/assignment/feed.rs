//! Follows the assignment of one server from state to state, and recomputes only the parts that a change affects.

use super::{
    pods::ServerPods,
    tables::{ClusterTables, Impact},
};
use crate::{
    network::{
        dns_names::partial::{self, RequestedNames},
        subsets::Group,
    },
    resource::{db::failover, network::segment::segments},
    storage, traffic,
    workload::projected_files,
};
use api::{
    Name,
    assignment::{
        AssignedSection, Assignment, NameTable, NetworkAssignment, Route, delta::AssignmentDelta, holders, server_list,
    },
    cluster::generations::REPLICATED_SECTION,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The assignment that one agent was last given.
#[derive(Clone)]
pub struct ServerFeed {
    server: Name,
    /// Whether the agent can work with a partial name table.
    asks_for_names: bool,
    pods: ServerPods,
    /// The group whose subsets of long lists the server gets.
    group: Group,
    requested: RequestedNames,
    /// The stacks that a partial name table has: those of the pods, and those that share a network with them.
    stacks: BTreeSet<Name>,
    /// The assignment without its pods.
    frame: Option<Assignment>,
    stale: Stale,
}

/// The parts of an assignment that have to be computed again.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Stale {
    pods: bool,
    networks: bool,
    rest: bool,
}

/// The result of bringing a [`ServerFeed`] up to date.
pub enum Refreshed {
    /// The feed has its first assignment.
    First,
    Changed(Box<AssignmentDelta>),
    Unchanged,
    /// The server is not in the cluster.
    Removed,
}

impl ServerFeed {
    pub fn new(server: Name, asks_for_names: bool) -> Self {
        Self {
            server,
            asks_for_names,
            pods: ServerPods::default(),
            group: Group::ALL,
            requested: RequestedNames::default(),
            stacks: BTreeSet::new(),
            frame: None,
            stale: Stale { pods: true, networks: true, rest: true },
        }
    }

    /// Takes note of an update of the tables. It must be called for every update.
    pub fn invalidate(&mut self, impact: &Impact) {
        let Some(frame) = &self.frame else { return };
        self.stale.pods |= impact.pods.contains(&self.server);
        self.stale.networks |= impact.topology || frame.networks.keys().any(|name| impact.networks.contains(name));
        self.stale.rest |= impact.everywhere || impact.servers.contains(&self.server);
        self.stale.rest |= !impact.projects.is_disjoint(&self.pods.projects);
        self.stale.rest |= impact.routes.affects(self.group);
        self.stale.rest |= !self.pods.publishers.is_empty() && impact.reported.contains(&self.server);
        // Handovers depend on volumes and reports anywhere, and exist only during an upgrade.
        self.stale.rest |= self.pods.has_donors();
        if impact.names.any {
            self.stale.rest |= self.requested.invalidate(&impact.names, self.group);
            self.stale.rest |= frame.names.covered.is_none() || partial::is_outdated(&frame.names, &self.stacks, &impact.names);
        }
    }

    /// Whether [`Self::refresh`] may find a change.
    pub fn is_stale(&self) -> bool {
        self.stale != Stale::default()
    }

    /// Returns the generation of the current assignment, or 0 before the first.
    pub fn generation(&self) -> u64 {
        self.frame.as_ref().map_or(0, |frame| frame.generation)
    }

    /// Returns the whole current assignment.
    pub fn assignment(&self) -> Option<Assignment> {
        Some(Assignment { pods: self.pods.all(), ..self.frame.clone()? })
    }

    /// Brings the assignment up to date. If it changes, it gets its number from `generation`.
    pub fn refresh(&mut self, tables: &ClusterTables, generation: impl FnOnce() -> u64) -> Refreshed {
        self.refresh_with(tables, generation, |_| ())
    }

    /// Like [`Self::refresh`]. `adapt` edits the new assignment, without its pods, before it is compared with the last one.
    pub fn refresh_with(
        &mut self,
        tables: &ClusterTables,
        generation: impl FnOnce() -> u64,
        adapt: impl FnOnce(&mut Assignment),
    ) -> Refreshed {
        if !self.is_stale() {
            return Refreshed::Unchanged;
        }
        let former = self.refresh_pods(tables);
        self.refresh_selection(tables);
        let Some(mut new) = self.next_frame(tables) else { return Refreshed::Removed };
        adapt(&mut new);
        let refreshed = if let Some(mut old) = self.frame.take() {
            // Pods that are the same on both sides affect neither the comparison nor the delta.
            (old.pods, new.pods) = former.map(|former| former.differences(&self.pods)).unwrap_or_default();
            new.copy_generations(&old);
            if new == old {
                Refreshed::Unchanged
            } else {
                new.note_revision(tables.state().revision, Some(&old));
                new.number(generation(), Some(&old));
                Refreshed::Changed(Box::new(AssignmentDelta::between(&old, &new)))
            }
        } else {
            new.note_revision(tables.state().revision, None);
            new.number(generation(), None);
            Refreshed::First
        };
        (self.frame, self.stale) = (Some(Assignment { pods: Default::default(), ..new }), Stale::default());
        refreshed
    }

    /// Gives the unchanged assignment this generation, and returns the delta for that.
    pub fn renumber(&mut self, generation: u64) -> Option<AssignmentDelta> {
        let frame = self.frame.as_mut()?;
        let old = frame.clone();
        frame.generation = generation;
        Some(AssignmentDelta::between(&old, frame))
    }

    /// Returns the whole assignment of a new feed, without generations.
    pub(super) fn unnumbered(mut self, tables: &ClusterTables) -> Option<Assignment> {
        self.refresh_pods(tables);
        self.refresh_selection(tables);
        Some(Assignment { pods: self.pods.all(), ..self.next_frame(tables)? })
    }

    /// Collects the pods again if they are stale, and returns the former ones.
    fn refresh_pods(&mut self, tables: &ClusterTables) -> Option<ServerPods> {
        let fresh = self.stale.pods.then(|| ServerPods::new(tables, &self.server, &self.pods))?;
        self.stale.networks |= fresh.networks != self.pods.networks;
        Some(std::mem::replace(&mut self.pods, fresh))
    }

    /// Determines the server's group, and the content of its name table if that is partial.
    fn refresh_selection(&mut self, tables: &ClusterTables) {
        let state = tables.state();
        let group = state.servers.get(&self.server).map_or(Group::ALL, |spec| Group::of_server(spec.number, tables.depth));
        let was_partial = self.frame.as_ref().is_some_and(|frame| frame.names.covered.is_some());
        if std::mem::replace(&mut self.group, group) != group || !was_partial {
            self.requested = RequestedNames::default();
        }
        if tables.names.is_on_demand() && self.asks_for_names {
            self.requested.refresh(state, &tables.names, &self.server, group);
            if self.stale.pods || self.stale.networks || !was_partial {
                self.stacks = partial::with_neighbours(state, &self.pods.stacks, &self.pods.networks);
            }
        }
    }

    fn next_frame(&self, tables: &ClusterTables) -> Option<Assignment> {
        let (state, server, templates) = (tables.state(), &self.server, self.pods.templates());
        let spec = state.servers.get(server)?;
        let kept = self.frame.as_ref().filter(|_| !self.stale.networks);
        let of_group = tables.routes.shared(self.group);
        let routes = tables.routes.on(state, server, &of_group, &self.pods.publishers);
        let volumes = storage::volume::assigned_volumes(state, server, templates.values());
        let mut shared = storage::shared::assigned_sources(state);
        shared.extend(storage::volume::external::assigned_sources(state, &volumes));
        Some(Assignment {
            generation: 0,
            server: server.clone(),
            network: NetworkAssignment {
                projects: tables.projects.on(&self.pods.projects, &of_group.addresses),
                policies: tables.groups.add_to(tables.policies.on(state, server), state, server),
                ..tables.membership.network_of(state, spec)?
            },
            networks: kept.map_or_else(|| segments(state, spec, self.pods.networks.iter()), |kept| kept.networks.clone()),
            pods: Default::default(),
            volumes,
            replaced: state.strays.contains(server),
            given: projected_files::contents(state, templates.values()),
            shared,
            keyring: state.keyring.keys.clone(),
            templates,
            names: self.names(tables, &routes),
            routes,
            sections: sections(tables, server).into_iter().chain(self.pods.handover_section(state)).collect(),
            managers: Arc::clone(&tables.membership.managers),
        })
    }

    fn names(&self, tables: &ClusterTables, routes: &[Route]) -> Arc<NameTable> {
        match tables.names.is_on_demand() && self.asks_for_names {
            true => Arc::new(partial::select(&tables.names, &self.requested, &self.stacks, routes)),
            false => Arc::clone(tables.names.complete()),
        }
    }
}

/// Returns the sections that have no field of their own in an assignment.
fn sections(tables: &ClusterTables, server: &Name) -> BTreeMap<String, AssignedSection> {
    let (state, version) = (tables.state(), tables.server_list_version().map(|own| (server_list::SECTION, own.into())));
    let assigned = traffic::assigned_holders(state, server);
    let holders = (!assigned.is_empty()).then(|| (holders::SECTION, serde_json::json!(assigned)));
    let lost = state.lost_ids.for_server(server).map(|lost| (api::report::strays::LOST_IDS, serde_json::json!(lost)));
    let trash = state.trash_policy.for_server(server).map(|policy| (api::trash::SECTION, serde_json::json!(policy)));
    let replicated = storage::conflicts::has_replicated_data(state, server).then_some((REPLICATED_SECTION, true.into()));
    let leases = Some(failover::assigned_leases(state, server)).filter(|leases| !leases.is_empty());
    let all = holders
        .into_iter()
        .chain(leases.map(|leases| (api::volume::database_lease::SECTION, serde_json::json!(leases))))
        .chain(lost)
        .chain(trash)
        .chain(replicated)
        .chain(version)
        .chain(crate::backup::contents::assigned_section(state));
    all.map(|(name, desired)| (name.to_owned(), AssignedSection { generation: 0, desired })).collect()
}
