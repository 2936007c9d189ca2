//! Describes which clients a database allows, and explains why its firewall blocks a client.

use super::{databases, instance_sources, server_sources, template};
use api::{
    ClusterState, Name, Target,
    network::request_chain::{Link, Part},
    plan::{Owner, Placement, Wanted},
    resource::{Db, DbClient, Kind, Spec},
    view::Explanation,
};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// The maximum number of blocked clients, or of blocking databases, that one explanation lists.
const EXAMPLES_MAX: usize = 3;

/// A client that a firewall blocks.
struct Blocked {
    /// The client's display name, such as `web/1`.
    label: String,
    address: Ipv4Addr,
    /// The allow-list entry that would admit the client.
    client: DbClient,
}

/// Why a connection is dropped, and the command that allows it.
pub(crate) struct Refusal {
    pub message: String,
    pub hint: String,
}

/// Returns each entry of a database's allow list, with a description of the containers that it covers, if known.
fn entries(state: &ClusterState, db: &Db) -> Vec<(String, Option<String>)> {
    let of_range = |range: &Ipv4Net| {
        if state.cluster.as_ref().is_some_and(|cluster| range.contains(&cluster.range)) {
            return Some("containers on every server".to_owned());
        }
        let inside = state.servers.values().filter(|server| range.contains(&server.subnet));
        let names: Vec<&str> = inside.map(|server| server.name.as_str()).collect();
        (!names.is_empty()).then(|| format!("containers on {}", names.join(", ")))
    };
    let of_client = |client: &DbClient| match client {
        DbClient::Cluster => "containers on every server".to_owned(),
        DbClient::Network(name) => format!("containers in network {name}"),
        DbClient::Server(name) => format!("containers on {name}"),
        DbClient::Job(name) if state.jobs.contains_key(name) => format!("the instances of job {name}"),
        DbClient::Job(name) => format!("a future job {name}"),
        DbClient::Container(name) | DbClient::Named(name) => format!("container {name}"),
    };
    let ranges = db.allow.iter().map(|range| (range.to_string(), of_range(range)));
    ranges.chain(db.clients.iter().map(|client| (client.to_string(), Some(of_client(client))))).collect()
}

/// Returns the ranges that the firewall of a container or job allows, or `None` if it has no firewall.
fn firewall<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a [Ipv4Net]> {
    let lone = state.containers.get(name).map(|spec| &spec.template);
    let template = lone.or_else(|| state.jobs.get(name).map(|spec| &spec.template))?;
    Some(template.allow.as_slice()).filter(|allow| !allow.is_empty())
}

/// Returns the first of the client's addresses `own`, if the firewall allows none of them.
fn blocked_address(firewall: &[Ipv4Net], own: &[Ipv4Addr]) -> Option<Ipv4Addr> {
    let is_admitted = own.iter().any(|address| firewall.iter().any(|range| range.contains(address)));
    own.first().copied().filter(|_| !is_admitted)
}

fn blocked_instance(state: &ClusterState, firewall: &[Ipv4Net], owner: Owner<'_>, placement: &Placement) -> Option<Blocked> {
    let address =
        blocked_address(firewall, &instance_sources(state, owner, placement)).filter(|_| placement.wanted == Wanted::Run)?;
    let client = match owner {
        Owner::Job(name) => DbClient::Job(name.clone()),
        Owner::Container(name) => DbClient::Container(state.owners.get(name).map_or(name, |(_, owner)| owner).clone()),
    };
    Some(Blocked { label: owner.instance_name(placement), address, client })
}

/// Returns the instances that a target selects: a container, one instance of a job, or all instances of a job.
pub(crate) fn instances<'a>(state: &'a ClusterState, target: &'a Target) -> impl Iterator<Item = (Owner<'a>, &'a Placement)> {
    state.placements().filter(move |(owner, placement)| {
        let is_slot = target.slot.is_none_or(|slot| matches!(owner, Owner::Job(_)) && placement.slot == slot);
        *owner.name() == target.name && is_slot && target.server.as_ref().is_none_or(|server| *server == placement.server)
    })
}

/// Explains why the firewall of `container` drops connections from `client`, which is a server, a container or a job. Returns
/// `None` if no connection is dropped.
pub(crate) fn refusal(state: &ClusterState, container: &Name, client: &Target) -> Option<Refusal> {
    let firewall = firewall(state, container)?;
    let Blocked { label, address, client } = match state.servers.get(&client.name) {
        Some(server) => Blocked {
            label: server.name.to_string(),
            address: blocked_address(firewall, &server_sources(server))?,
            client: DbClient::Server(server.name.clone()),
        },
        None => instances(state, client).find_map(|(owner, at)| blocked_instance(state, firewall, owner, at))?,
    };
    let record = state.owners.get(container).and_then(|(_, name)| state.records.get(Kind::Db, name));
    let (allowed, hint): (Vec<String>, _) = match record.map(|record| (&record.name, &record.spec)) {
        Some((name, Spec::Db(db))) => {
            let described = |(entry, meaning): (String, Option<String>)| {
                meaning.map_or_else(|| entry.clone(), |meaning| format!("{entry} ({meaning})"))
            };
            (entries(state, db).into_iter().map(described).collect(), format!("roost db allow {name} --add {client}"))
        }
        _ => (firewall.iter().map(ToString::to_string).collect(), format!("add {address} to the allowed ranges of {container}")),
    };
    let allowed = allowed.join(", ");
    let message = format!("{container} accepts no connections from {address}, the address of {label}: it allows only {allowed}");
    Some(Refusal { message, hint })
}

/// Explains in one sentence why the firewall of the container at `address` drops connections from `client`, if it does.
pub(crate) fn refusal_at(state: &ClusterState, address: Ipv4Addr, client: &Name) -> Option<String> {
    let (owner, _) = state
        .placements()
        .find(|(owner, placement)| placement.address == address && owner.name().project() == client.project())?;
    let Refusal { message, hint } = refusal(state, owner.name(), &Target { server: None, name: client.clone(), slot: None })?;
    Some(format!("{message}; {hint}"))
}

/// Extends the `roost why` explanation of a container or job with the databases whose firewall blocks it. A database counts
/// only if the workload's variables, command or last log lines have its host name or address.
pub(crate) fn with_refusals(state: &ClusterState, target: &Target, mut why: Explanation) -> Explanation {
    let Some((owner, placement)) = instances(state, target).next().filter(|_| !state.owners.contains_key(&target.name)) else {
        return why;
    };
    let containers = template(state, owner, placement).into_iter().flat_map(|own| &own.containers);
    let texts = containers.flat_map(|one| one.env.values().chain(one.entrypoint.iter().chain(&one.command).flatten()));
    let words = texts.chain(&why.last_lines).flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)));
    let words: Vec<&str> = words.collect();
    let domain = state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let is_mentioned = |name: &Name| {
        let addresses = state.placements_named(name).map(|(_, one)| one.address.to_string());
        addresses.chain([name.local().to_owned(), format!("{}.{domain}", name.local())]).any(|host| words.contains(&&*host))
    };
    let names =
        databases(state).map(|(name, _)| name).filter(|name| name.project() == target.name.project() && is_mentioned(name));
    let refusals = names.filter_map(|name| refusal(state, name, target)).take(EXAMPLES_MAX);
    why.facts.extend(refusals.map(|Refusal { message, hint }| format!("database {message}; to allow it: {hint}")));
    why
}

/// Returns the firewall hops that `roost show` draws for a database: one for each allowed entry, and a last one for all other
/// clients.
pub(crate) fn links(state: &ClusterState, name: &Name, db: &Db) -> Vec<Link> {
    let link = |(entry, meaning): (String, Option<String>)| {
        Link::new(Part::Firewall, entry, format!("{}may connect", meaning.map(|meaning| meaning + " ").unwrap_or_default()))
    };
    let unmanaged = state
        .placements()
        .filter(|(owner, _)| owner.name().project() == name.project() && !state.owners.contains_key(owner.name()));
    let blocked = unmanaged.filter_map(|(owner, at)| blocked_instance(state, firewall(state, name)?, owner, at));
    let examples: Vec<String> = blocked.take(EXAMPLES_MAX).map(|one| format!("{} at {}", one.label, one.address)).collect();
    let examples = if examples.is_empty() { String::new() } else { format!(", such as {}", examples.join(", ")) };
    let others = Link::new(Part::Firewall, "others", format!("get no answer{examples}"));
    entries(state, db).into_iter().map(link).chain([others]).collect()
}
