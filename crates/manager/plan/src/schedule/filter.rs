//! The scheduler's filters: whether an instance can run on a server, and if not, why.

use super::{SchedulingContext, Slot, labels, platform::Requirement};
use crate::{network::address::is_usable, schedule::fleet::Unschedulable, storage::volume::VolumeAffinity};
use api::{
    Name,
    cluster::requirements::NO_MEMORY_CONTROLLER,
    gpu_demand::GpuShortage,
    image::Platform,
    network::{isolation, policies},
    plan::Exclusion,
    spec::{EXTENDED_PODS, PortRange, PublishedPort},
};

/// The reason why a server cannot run an instance. The variants are listed roughly in the order in which they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason<'r> {
    Unschedulable(Unschedulable),
    /// The server is not one of those that the user allowed.
    NotListed,
    /// The server is reserved for builds, and the instance does not ask for it.
    ReservedForBuilds,
    /// The instance is outside the default project, and the server cannot isolate it.
    NoIsolation,
    /// The server's agent would ignore some of the template's settings.
    OldAgent,
    /// The template has a memory limit, which the server's kernel cannot enforce.
    NoMemoryController,
    /// The server's platform cannot run one of the images.
    Platform(&'r Requirement, &'r Platform),
    /// The instance's volumes are on another server, which has this index.
    Data(usize),
    /// The server cannot mount this volume.
    Volume(&'r VolumeAffinity<'r>),
    /// The server lacks this required label.
    Label(&'r str, &'r str),
    /// The server matches none of the job's selectors.
    NotSelected,
    /// An affinity or spread rule excludes the server.
    Topology(&'r Exclusion),
    /// The job's placement group runs on another server, which has this index.
    Group(usize),
    /// The server runs this job or container, and an `avoid` rule keeps the two apart.
    Avoid(&'r Name),
    /// The server already runs this many of the job's slots, which is the per-server limit.
    PerServer(u32),
    /// These host ports are already in use on the server.
    Port(PortRange),
    /// The requested address is not a usable address of the server's subnet.
    AddressOutside,
    /// The requested address is already in use.
    AddressTaken,
    /// The server's subnet has no free address.
    NoAddress,
    Gpus(GpuShortage<'r>),
    Memory,
    Cpu,
}

/// Checks whether the request can be placed on this server, and returns the first reason against it.
pub(crate) fn fit<'v>(view: SchedulingContext<'v, '_>, server: usize, slot: &Slot) -> Result<(), Reason<'v>> {
    view.fleet.count_visit();
    let host = &view.fleet.hosts[server];
    let is_exempt = |why: Unschedulable| match why {
        Unschedulable::Cordoned => view.request.rules.global || view.request.inherits_place,
        Unschedulable::Draining | Unschedulable::Away => view.request.inherits_place,
        Unschedulable::Lost | Unschedulable::Unknown | Unschedulable::DiskFailing => false,
    };
    if let Some(closed) = host.unschedulable.filter(|why| !is_exempt(*why)) {
        return Err(Reason::Unschedulable(closed));
    }
    check_rules(view, server, slot)?;
    check_network(view, server)?;
    if !view.request.gpus.is_empty() {
        check_gpus(view, server).map_err(Reason::Gpus)?;
    }
    let room = view.request.resources;
    match view.request.inherits_place || host.has_capacity(room) {
        true => Ok(()),
        false if room.memory > host.memory_free() => Err(Reason::Memory),
        false => Err(Reason::Cpu),
    }
}

fn check_rules<'v>(view: SchedulingContext<'v, '_>, server: usize, slot: &Slot) -> Result<(), Reason<'v>> {
    let (fleet, request) = (view.fleet, view.request);
    if request.allowed.as_ref().is_some_and(|listed| !listed.contains(&server)) {
        return Err(Reason::NotListed);
    }
    if fleet.hosts[server].spec.is_reserved_for_builds() && !may_use_build_server(view, server, slot) {
        return Err(Reason::ReservedForBuilds);
    }
    if request.is_extended && !fleet.hosts[server].spec.facts.features.iter().any(|own| own == EXTENDED_PODS) {
        return Err(Reason::OldAgent);
    }
    if request.limits_memory && fleet.hosts[server].spec.facts.features.iter().any(|own| own == NO_MEMORY_CONTROLLER) {
        return Err(Reason::NoMemoryController);
    }
    let platform = fleet.hosts[server].platform.as_ref();
    if let Some((unmet, own)) = request.platforms.iter().find(|needed| !needed.is_met_by(platform)).zip(platform) {
        return Err(Reason::Platform(unmet, own));
    }
    if let Some(affinity) = request.affinities.iter().find(|affinity| !affinity.servers.contains(&fleet.hosts[server].spec.name))
    {
        return Err(Reason::Volume(affinity));
    }
    if let Some(home) = slot.homes.first().filter(|_| !slot.homes.contains(&server)) {
        return Err(Reason::Data(*home));
    }
    let carries = |(key, value): &(&String, &String)| fleet.hosts[server].spec.labels.get(*key) == Some(*value);
    if let Some((key, value)) = request.rules.require.iter().find(|label| !carries(label)) {
        return Err(Reason::Label(key, value));
    }
    if !labels::is_selected(request.rules, fleet.hosts[server].spec) {
        return Err(Reason::NotSelected);
    }
    if let Some(why) = request.topology.exclusion(server) {
        return Err(Reason::Topology(why));
    }
    if let Some(anchor) = request.anchor.filter(|anchor| *anchor != server && slot.homes.is_empty()) {
        return Err(Reason::Group(anchor));
    }
    if let Some(enemy) =
        fleet.anti_affinity.avoided_by(request.name).iter().find(|enemy| fleet.anti_affinity.is_on(enemy, server))
    {
        return Err(Reason::Avoid(enemy));
    }
    match request.rules.per_server {
        Some(most) if view.other_slots_on(server, slot) >= most => Err(Reason::PerServer(most)),
        _ => Ok(()),
    }
}

/// Whether an instance asks for a server that is reserved for builds, or is tied to it by its data or its group.
fn may_use_build_server(view: SchedulingContext<'_, '_>, server: usize, slot: &Slot) -> bool {
    let (request, name) = (view.request, &view.fleet.hosts[server].spec.name);
    let has_volume = request.affinities.iter().any(|affinity| affinity.servers.iter().eq([name]));
    let is_tied = has_volume || slot.homes.contains(&server) || request.anchor == Some(server) || request.inherits_place;
    let is_named = request.allowed.as_ref().is_some_and(|listed| listed.len() == 1);
    is_tied || is_named || labels::asks_for_build_servers(request.rules)
}

fn check_gpus<'v>(view: SchedulingContext<'v, '_>, server: usize) -> Result<(), GpuShortage<'v>> {
    let (host, demand) = (&view.fleet.hosts[server], &view.request.gpus);
    if view.request.defers_gpus { demand.check(&host.spec.facts) } else { host.choose_gpus(demand).map(drop) }
}

fn check_network<'v>(view: SchedulingContext<'v, '_>, server: usize) -> Result<(), Reason<'v>> {
    let (fleet, request) = (view.fleet, view.request);
    let taken = |port: &&PublishedPort| fleet.port_owner(server, port.host_ports()).is_some();
    if let Some(port) = request.ports.iter().find(taken) {
        return Err(Reason::Port(port.host_ports()));
    }
    let host = &fleet.hosts[server];
    let lacks = |feature: &str| !host.spec.facts.features.iter().any(|own| own == feature);
    if (!request.name.project().is_default() && lacks(isolation::FEATURE)) || (request.has_policy && lacks(policies::FEATURE)) {
        return Err(Reason::NoIsolation);
    }
    match request.address {
        Some(address) if !is_usable(host.spec, address) => Err(Reason::AddressOutside),
        Some(address) if host.addresses.is_taken(address) => Err(Reason::AddressTaken),
        None if !request.stops_first && host.addresses.free_count() == 0 => Err(Reason::NoAddress),
        _ => Ok(()),
    }
}
