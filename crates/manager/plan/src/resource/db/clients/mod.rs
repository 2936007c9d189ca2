//! Resolves the clients that a database allows by name, such as jobs or servers, to addresses.
//!
//! The firewall gets the exact addresses, and is updated when the plan changes. An instance that connects before that update is
//! only delayed, because the firewall drops its first packet and the client retransmits it. The database engine would reject such
//! a client outright. When clients are named, the engine's own rules therefore allow the whole cluster, and do not change as
//! instances come and go.

pub(crate) mod explain;

use crate::{
    planner::changes::Changes,
    resource::{Expansion, db, network},
    workload::{runs, template::template_of},
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::server::ServerSpec,
    plan::{Owner, Placement},
    project::{LocalName, ProjectId},
    resource::{Db, DbClient, Kind, Record, Spec, network::DEFAULT},
    spec::{Attachment, NetworkMode, PodTemplate},
};
use ipnet::Ipv4Net;
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// A placeholder address that no packet comes from. It keeps the allow list from being empty, which would disable the firewall.
const NO_CLIENT: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// The addresses and networks that a database's named clients currently resolve to.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Access {
    /// The addresses that the firewall admits.
    firewall: Vec<Ipv4Net>,
    /// The networks that the primary joins, because some clients are reachable only there.
    networks: BTreeSet<Name>,
}

fn databases(state: &ClusterState) -> impl Iterator<Item = (&Name, &Db)> {
    state
        .records
        .of_kind(Kind::Db)
        .filter_map(|record| if let Spec::Db(db) = &record.spec { Some((&record.name, db)) } else { None })
}

/// Whether one of a database's named clients may be among the changed workloads. The containers of a resource and the runs
/// of a job start with its name.
pub(crate) fn are_affected(spec: &Db, changes: &Changes) -> bool {
    let mut names = spec.clients.iter().filter_map(DbClient::name);
    names.any(|name| changes.workloads.iter().any(|one| one.name().as_str().starts_with(runs::stem(name))))
}

/// Returns a database that lists this container by name as an allowed client.
pub fn database_allowing<'a>(state: &'a ClusterState, container: &Name) -> Option<&'a Name> {
    let client = DbClient::Container(container.clone());
    databases(state).find(|(_, db)| db.clients.contains(&client)).map(|(name, _)| name)
}

/// Resolves a database's named clients, then validates and completes the rest of its spec.
pub(crate) fn admit(state: &ClusterState, record: &Record, mut spec: Db, before: Option<&Db>) -> Result<Db> {
    spec.clients = resolve(state, record.name.project(), &spec, before)?;
    db::admit(state, record, spec, before)
}

/// Determines whether each client name means a job, container, network or server, and returns the clients sorted. Rejects a new
/// client that does not exist. A client that was allowed earlier and has since been deleted does not block other changes.
fn resolve(state: &ClusterState, project: ProjectId, spec: &Db, before: Option<&Db>) -> Result<Vec<DbClient>> {
    let is_known = |client: &DbClient| before.is_some_and(|before| before.clients.contains(client));
    let resolved =
        |client: &DbClient| if is_known(client) { Ok(client.clone()) } else { resolve_one(state, project, spec, client) };
    let clients: Vec<_> = spec.clients.iter().map(resolved).collect::<Result<BTreeSet<_>>>()?.into_iter().collect();
    let joined = networks_to_join(state, &spec.server, &clients).len();
    if joined > Attachment::MAX_PER_POD && !clients.iter().all(is_known) {
        return Err(Error::usage(format!(
            "the clients are in {joined} networks, and a database joins at most {}",
            Attachment::MAX_PER_POD
        )));
    }
    Ok(clients)
}

fn resolve_one(state: &ClusterState, project: ProjectId, spec: &Db, client: &DbClient) -> Result<DbClient> {
    let Some(name) = client.name() else { return Ok(client.clone()) };
    // Servers and the default network have the same name in every project.
    let (local, name) = (Name::parse("client", name.local())?, &LocalName::parse("client", name.as_str())?.stored(project)?);
    let network_name = if local.as_str() == DEFAULT { &local } else { name };
    let is_job = state.jobs.contains_key(name);
    let is_container = state.containers.contains_key(name) || state.records.managed(name).is_some();
    let is_bare = matches!(client, DbClient::Named(_));
    let kinds = [
        (is_job, DbClient::Job(name.clone())),
        // A job may have the name of the container that it was made from. A name without a kind then means the job.
        (is_container && !(is_job && is_bare), DbClient::Container(name.clone())),
        (network_range(state, network_name).is_some(), DbClient::Network(network_name.clone())),
        (state.servers.contains_key(&local), DbClient::Server(local.clone())),
    ];
    let existing: Vec<_> = kinds.into_iter().filter(|(exists, _)| *exists).map(|(_, kind)| kind).collect();
    match (existing.iter().filter(|kind| is_bare || *kind == client).collect::<Vec<_>>().as_slice(), existing.first()) {
        ([DbClient::Network(_)], _) if network::by_name(state, name).is_some_and(|own| !own.is_on(&spec.server)) => {
            Err(Error::conflict(format!("network {name} is not on {}, so the database cannot join it", spec.server)))
        }
        ([only], _) => Ok((*only).clone()),
        ([first, second, ..], _) => Err(Error::usage(format!("{name} is ambiguous: write {first} or {second}"))),
        ([], Some(other)) => Err(Error::not_found(format!("there is no {client}")).did_you_mean(&[other.to_string()])),
        ([], None) => {
            let what =
                if is_bare { format!("job, container, network or server {name}") } else { client.to_string().replace(':', " ") };
            Err(Error::not_found(format!("no {what} that could be allowed"))
                .hint("create it first, or allow a network or cluster"))
        }
    }
}

/// Expands a database into its containers, with the firewall and the network attachments that its clients need.
pub(crate) fn expand(state: &ClusterState, record: &Record, spec: &Db) -> Expansion {
    if spec.clients.is_empty() {
        return db::expand(state, record, spec);
    }
    let (access, engine) = (access(state, spec), engine_ranges(state, spec));
    let mut out = db::expand(state, record, &Db { allow: engine.clone(), ..spec.clone() });
    // Replace the ranges in `engine` with the clients' exact addresses. A container that is temporarily closed to clients does
    // not list those ranges, so it is skipped and stays closed.
    for container in out.containers.iter_mut().filter(|container| container.template.allow.starts_with(&engine)) {
        let template = Arc::make_mut(&mut container.template);
        template.allow = [&access.firewall[..], &template.allow[engine.len()..]].concat();
        // Only the primary joins the clients' networks, because the replica must connect to it from the address that is allowed
        // to replicate.
        let joined = access.networks.iter().take(Attachment::MAX_PER_POD).filter(|_| container.name == record.name);
        template.attachments.extend(joined.map(|network| Attachment {
            network: network.clone(),
            address: None,
            aliases: Vec::new(),
        }));
    }
    out
}

fn network_range(state: &ClusterState, name: &Name) -> Option<Ipv4Net> {
    if name.as_str() == DEFAULT { Some(state.cluster.as_ref()?.range) } else { network::by_name(state, name)?.subnet }
}

/// Returns the address ranges of all networks, except physical LANs, which are shared with other machines.
fn cluster_ranges(state: &ClusterState) -> Vec<Ipv4Net> {
    let further = network::all(state).filter(|(_, network)| network.lan.is_none()).filter_map(|(_, network)| network.subnet);
    state.cluster.iter().map(|cluster| cluster.range).chain(further).collect()
}

/// Returns the address ranges that a database allows explicitly, plus the range of each allowed server or network, or of the
/// whole cluster if that is allowed.
fn allowed_ranges(state: &ClusterState, spec: &Db) -> Vec<Ipv4Net> {
    let of_client = |client: &DbClient| match client {
        DbClient::Cluster => cluster_ranges(state),
        DbClient::Network(name) => network_range(state, name).into_iter().collect(),
        DbClient::Server(name) => state.servers.get(name).map(|server| server.subnet).into_iter().collect(),
        DbClient::Job(_) | DbClient::Container(_) | DbClient::Named(_) => Vec::new(),
    };
    spec.allow.iter().copied().chain(spec.clients.iter().flat_map(of_client)).collect()
}

fn engine_ranges(state: &ClusterState, spec: &Db) -> Vec<Ipv4Net> {
    let follows_instances = spec.clients.iter().any(|client| !matches!(client, DbClient::Server(_)));
    let wide = if follows_instances { cluster_ranges(state) } else { Vec::new() };
    let all = BTreeSet::from_iter(allowed_ranges(state, spec).into_iter().chain(wide));
    if all.is_empty() { vec![NO_CLIENT.into()] } else { all.into_iter().collect() }
}

/// Resolves a database's clients.
pub(crate) fn access(state: &ClusterState, spec: &Db) -> Access {
    let ranges = allowed_ranges(state, spec);
    let is_covered = |address: &Ipv4Addr| ranges.iter().any(|range| range.contains(address));
    let mut firewall: BTreeSet<Ipv4Net> = ranges.iter().copied().chain([NO_CLIENT.into()]).collect();
    let index = state.index();
    let jobs = spec.clients.iter().filter_map(|client| if let DbClient::Job(name) = client { Some(name) } else { None });
    let runs = jobs.flat_map(|job| runs::of_job(state, job)).map(|run| &run.name);
    let names = spec.clients.iter().filter_map(DbClient::name).chain(runs).chain(state.owners.keys());
    let named = names.flat_map(|name| state.placements_named(name));
    let leased = index.networks().filter(|_| !ranges.is_empty()).flat_map(|network| index.leases(network, Ipv4Net::default()));
    for (owner, placement) in named.chain(leased.map(|(_, placed)| (placed.workload.owner(), &placed.placement))) {
        let is_named = spec.clients.iter().any(|client| matches_instance(state, client, owner, placement));
        if is_named || !placement.leases.is_empty() {
            // A container in several networks may connect from any of its addresses.
            let own = instance_sources(state, owner, placement);
            let is_allowed = is_named || own.iter().any(is_covered);
            firewall.extend(own.into_iter().filter(|address| is_allowed && !is_covered(address)).map(Ipv4Net::from));
        }
    }
    Access { firewall: firewall.into_iter().collect(), networks: networks_to_join(state, &spec.server, &spec.clients) }
}

/// Whether the entry `client` of a database's allow list covers this instance. A job includes its runs.
fn matches_instance(state: &ClusterState, client: &DbClient, owner: Owner<'_>, placement: &Placement) -> bool {
    match (client, owner) {
        (DbClient::Job(name), Owner::Job(own)) => {
            name == own || state.jobs.get(own).and_then(|spec| spec.run.as_ref()).is_some_and(|run| run.job == *name)
        }
        (DbClient::Container(name), Owner::Container(own)) => {
            let server = own.as_str().strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('-'));
            let runs_there = |record: &Arc<Record>| record.spec.instance_servers().contains(&placement.server);
            name == own || server == Some(placement.server.as_str()) && state.records.managed(name).is_some_and(runs_there)
        }
        _ => false,
    }
}

fn template<'a>(state: &'a ClusterState, owner: Owner<'_>, placement: &Placement) -> Option<&'a Arc<PodTemplate>> {
    match owner {
        Owner::Container(name) => Some(&state.containers.get(name)?.template),
        Owner::Job(name) => template_of(state.jobs.get(name)?, placement.revision),
    }
}

/// Returns the source addresses of connections from a server's own processes: the addresses of its bridge and its tunnel.
fn server_sources(server: &ServerSpec) -> Vec<Ipv4Addr> {
    vec![server.gateway(), server.subnet.network()]
}

/// Returns the source addresses that an instance's connections can have.
fn instance_sources(state: &ClusterState, owner: Owner<'_>, placement: &Placement) -> Vec<Ipv4Addr> {
    let leased = placement.leases.iter().map(|lease| lease.address);
    match template(state, owner, placement).map_or(NetworkMode::Cluster, |template| template.network) {
        NetworkMode::Cluster => std::iter::once(placement.address).chain(leased).collect(),
        NetworkMode::Attached => leased.collect(),
        NetworkMode::Host => state.servers.get(&placement.server).map(|server| server_sources(server)).unwrap_or_default(),
        NetworkMode::None => Vec::new(),
    }
}

/// Returns the networks that a database on `server` must join to be reachable by its clients. A database never joins a physical
/// LAN, where the firewall has no effect.
fn networks_to_join(state: &ClusterState, server: &Name, clients: &[DbClient]) -> BTreeSet<Name> {
    let can_join = |name: &&Name| {
        let found = network::by_name(state, name).zip(state.servers.get(server));
        found.is_some_and(|(own, at)| own.lan.is_none() && own.is_on(server) && own.server_subnet(at.number).is_some())
    };
    let mut templates: Vec<&Arc<PodTemplate>> = Vec::new();
    let mut all = BTreeSet::new();
    for client in clients {
        match client {
            DbClient::Network(name) => all.extend(Some(name).filter(can_join).cloned()),
            DbClient::Container(name) => templates.extend(state.containers.get(name).map(|spec| &spec.template)),
            DbClient::Job(name) => {
                let placed = state.placed_revisions(name).into_iter();
                templates.extend(placed.filter_map(|revision| template_of(state.jobs.get(name)?, revision)));
                templates.extend(state.jobs.get(name).map(|spec| &spec.template));
            }
            DbClient::Cluster | DbClient::Server(_) | DbClient::Named(_) => {}
        }
    }
    let isolated = templates.into_iter().filter(|template| template.network == NetworkMode::Attached);
    all.extend(isolated.filter_map(|template| template.attachments.iter().map(|own| &own.network).find(can_join)).cloned());
    all
}
