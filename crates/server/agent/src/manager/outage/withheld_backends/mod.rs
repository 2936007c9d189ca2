//! Decides which backends a server removes from its routes and DNS answers while the manager is unreachable. It does no I/O.
//!
//! The assignment stays as the manager sent it. A [`Withheld`] set is subtracted from it, so a backend returns as soon as it
//! leaves the set.

use model::{
    assignment::{Assignment, NameTable, Route},
    collections::CollectMap as _,
    primitives::name::Name,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};
use tokio::time::Instant;

/// How long another server's response counts as current. It is slightly longer than the interval between status requests.
pub const STATUS_TTL: Duration = Duration::from_millis(1250);
/// The number of consecutive unanswered probes after which a server is unreachable. A single lost packet therefore removes no
/// backend.
const MISSES_MAX: u8 = 2;
/// The number of consecutive answered probes after which a server counts as reachable again, even if its agent has not reported.
/// After a reboot the agent reports sooner than this, so instances that are still starting get no traffic.
const ANSWERS_MIN: u8 = 3;
/// How long another server must respond before this server stops treating itself as isolated. When a partition heals, one server
/// responds first, and the others must not be declared dead meanwhile.
const ISOLATION_ENDS_AFTER: Duration = Duration::from_secs(3);

/// An agent's report to other agents of which of its instances are ready.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// All addresses of the instances that run and are healthy.
    pub serving: BTreeSet<Ipv4Addr>,
    /// All addresses of the other instances, if the name table is partial and so does not tell which backends are instances.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unready: BTreeSet<Ipv4Addr>,
    /// The DNS names whose host-network instances on this server are all not ready. Names are listed instead of addresses,
    /// because such instances share the server's address.
    pub stopped_host_names: BTreeSet<String>,
}

/// The probe results and the last status of one other server during a manager outage.
#[derive(Clone, Debug, Default)]
pub struct PeerRecord {
    status: Option<(Status, Instant)>,
    /// When the server's agent or kernel last responded.
    answered: Option<Instant>,
    /// When the server first responded after it was last unreachable.
    answering_since: Option<Instant>,
    answers: u8,
    misses: u8,
}

impl PeerRecord {
    /// Records a status that the server's agent has sent.
    pub fn record_status(&mut self, status: Status, now: Instant) {
        self.record_probe(true, now);
        (self.status, self.answers) = (Some((status, now)), 0);
    }

    /// Records the outcome of a probe of the server's container network.
    pub fn record_probe(&mut self, answered: bool, now: Instant) {
        if answered {
            (self.answered, self.answers, self.misses) = (Some(now), self.answers.saturating_add(1), 0);
            self.answering_since.get_or_insert(now);
        } else {
            (self.answers, self.misses) = (0, self.misses.saturating_add(1));
            self.answering_since = self.answering_since.filter(|_| self.misses < MISSES_MAX);
        }
    }

    /// Returns when the server's last status expires.
    pub fn status_expiry(&self) -> Option<Instant> {
        self.status.as_ref().map(|(_, at)| *at + STATUS_TTL)
    }

    /// Whether the server is responding now and has done so for at least `length`.
    fn has_answered_for(&self, length: Duration, now: Instant) -> bool {
        self.answered.is_some_and(|at| now < at + STATUS_TTL) && self.answering_since.is_some_and(|since| since + length <= now)
    }

    fn evidence(&self, now: Instant) -> Evidence<'_> {
        match &self.status {
            Some((status, at)) if now < *at + STATUS_TTL => Evidence::Status(status),
            _ if self.misses >= MISSES_MAX => Evidence::Silent,
            _ if self.answers >= ANSWERS_MIN => Evidence::MachineOnly,
            _ => Evidence::Undecided,
        }
    }
}

#[derive(Clone, Copy)]
enum Evidence<'a> {
    Status(&'a Status),
    /// The machine responds but its agent does not, so its containers are assumed to be still running.
    MachineOnly,
    Silent,
    Undecided,
}

/// Identifies a backend by its address. A host-network instance also has its DNS name in the key, because it shares the address
/// with others.
pub type BackendKey = (Ipv4Addr, Option<String>);

/// Returns the form that a name within a stack has in a [`BackendKey`] and in a [`Status`]. No cluster-wide name has this form.
pub fn scoped_name(stack: &Name, name: &str) -> String {
    format!("{stack}/{name}")
}

/// The location of one backend in an assignment.
pub struct BackendLocation<'a> {
    /// The server on which the backend runs.
    pub server: &'a Name,
    /// Whether the address is known to belong to an instance. If so, its server's [`Status`] lists the address while the instance
    /// is ready.
    is_instance: bool,
}

/// Returns the location of every backend in an assignment's routes and DNS names whose server is known.
pub fn locate(assignment: &Assignment) -> BTreeMap<BackendKey, BackendLocation<'_>> {
    let (network, table) = (&assignment.network, &assignment.names);
    let has_names = !(table.names.is_empty() && table.hosts.is_empty() && table.domains.is_empty() && table.stacks.is_empty());
    if !has_names && assignment.routes.is_empty() {
        // The indexes below have an entry for every server.
        return BTreeMap::new();
    }
    let peers = network.peers.iter().map(|peer| (&peer.name, peer.underlay, peer.subnet));
    let servers: Vec<_> = peers.chain([(&assignment.server, network.underlay, network.subnet)]).collect();
    let subnets: BTreeMap<_, _> = servers.iter().map(|(name, _, subnet)| (subnet.network(), (*name, *subnet))).collect_map();
    let by_subnet = |address: Ipv4Addr| {
        let (_, (name, subnet)) = subnets.range(..=address).next_back()?;
        subnet.contains(&address).then_some(*name)
    };
    // Servers behind one NAT router share its address, so that address identifies none of them.
    let mut machines: BTreeMap<IpAddr, Option<&Name>> = BTreeMap::new();
    for (name, address, _) in &servers {
        machines.entry(*address).and_modify(|known| *known = None).or_insert(Some(*name));
    }
    let by_machine = |address: Ipv4Addr| machines.get(&IpAddr::V4(address)).copied().flatten();
    let by_instance = |address: Ipv4Addr| table.lease_servers.get(&address).or_else(|| by_subnet(address));

    let mut located = BTreeMap::new();
    let routed = assignment.routes.iter().flat_map(|route| &route.targets).map(|target| *target.address.ip());
    let headless = table.vservices.iter().flat_map(|all| all.values()).filter(|service| service.address.is_none());
    let routed = routed.chain(headless.flat_map(|service| service.instances.values()).map(|instance| instance.address));
    for address in routed.chain(table.hosts.values().chain(table.domains.values()).flatten().copied()) {
        let server = by_instance(address).or_else(|| by_machine(address));
        located.extend(server.map(|server| ((address, None), BackendLocation { server, is_instance: false })));
    }
    for (name, address) in table.names.iter().flat_map(|(name, all)| all.iter().map(move |address| (name, *address))) {
        if let Some(server) = by_instance(address) {
            located.insert((address, None), BackendLocation { server, is_instance: true });
        } else if let Some(server) = by_machine(address) {
            located.insert((address, Some(name.clone())), BackendLocation { server, is_instance: false });
        }
    }
    let scoped = table.stacks.iter().flat_map(|(stack, names)| names.iter().map(move |(name, all)| (stack, name, all)));
    for (stack, name, address) in scoped.flat_map(|(stack, name, all)| all.iter().map(move |address| (stack, name, *address))) {
        // A ready instance has been located above. One that is not ready is only removed with its server.
        if let Some(server) = by_instance(address) {
            located.entry((address, None)).or_insert(BackendLocation { server, is_instance: false });
        } else if let Some(server) = by_machine(address) {
            located.insert((address, Some(scoped_name(stack, name))), BackendLocation { server, is_instance: false });
        }
    }
    located
}

/// The result of [`locate`], kept for as long as the assignment stays the same.
pub struct Backends {
    /// The generation of the assignment.
    pub generation: u64,
    all: Vec<LocatedBackend>,
}

struct LocatedBackend {
    key: BackendKey,
    /// The backend's server, unless it is this one.
    peer: Option<Name>,
    is_instance: bool,
}

impl Backends {
    pub fn of(assignment: &Assignment) -> Self {
        let all = locate(assignment).into_iter().map(|(key, BackendLocation { server, is_instance })| LocatedBackend {
            key,
            peer: (*server != assignment.server).then(|| server.clone()),
            is_instance,
        });
        Self { generation: assignment.generation, all: all.collect() }
    }

    /// Whether any backend runs on this server.
    pub fn has_local(&self) -> bool {
        self.all.iter().any(|backend| backend.peer.is_none())
    }
}

/// The backends that this server has removed from its routes and DNS answers during a manager outage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Withheld {
    /// The backends that their own agent reports as not ready.
    pub stopped: BTreeSet<BackendKey>,
    /// The backends on servers that do not respond.
    pub unreachable: BTreeSet<BackendKey>,
    /// Whether no other server responds, in which case the fault may be on this server. A route or DNS name then keeps its
    /// unreachable backends if it has no others.
    pub isolated: bool,
}

impl Withheld {
    /// Computes which backends to remove next, from the current set, this server's own status and the other servers' responses.
    pub fn next(&self, backends: &Backends, own: &Status, peers: &BTreeMap<Name, PeerRecord>, now: Instant) -> Self {
        let mut next = Self::default();
        for LocatedBackend { key, peer, is_instance } in &backends.all {
            let of_peer = |server: &Name| peers.get(server).map_or(Evidence::Undecided, |record| record.evidence(now));
            let (stopped, unreachable) = match peer.as_ref().map_or(Evidence::Status(own), of_peer) {
                Evidence::Status(status) => {
                    let is_stopped_name = key.1.as_ref().is_some_and(|name| status.stopped_host_names.contains(name));
                    (
                        is_stopped_name || status.unready.contains(&key.0) || *is_instance && !status.serving.contains(&key.0),
                        false,
                    )
                }
                Evidence::MachineOnly => (self.stopped.contains(key), false),
                Evidence::Silent => (self.stopped.contains(key), true),
                Evidence::Undecided => (self.stopped.contains(key), self.unreachable.contains(key)),
            };
            if stopped {
                next.stopped.insert(key.clone());
            } else if unreachable {
                next.unreachable.insert(key.clone());
            }
        }
        let needed = if self.isolated { ISOLATION_ENDS_AFTER } else { Duration::ZERO };
        let has_witness = peers.values().any(|record| record.has_answered_for(needed, now));
        next.isolated = !has_witness && !next.unreachable.is_empty();
        next
    }

    /// Keeps only the backends that are also in `earlier`, so that this set can only shrink. Once the manager is back, only the
    /// manager takes further backends out of service.
    pub fn limit_to(&mut self, earlier: &Self) {
        let was_withheld = |key: &BackendKey| earlier.stopped.contains(key) || earlier.unreachable.contains(key);
        self.stopped.retain(was_withheld);
        self.unreachable.retain(was_withheld);
        self.isolated &= !self.unreachable.is_empty();
    }

    pub fn is_empty(&self) -> bool {
        self.stopped.is_empty() && self.unreachable.is_empty()
    }

    /// Removes the withheld backends from routes. A route without backends refuses connections.
    pub fn filter_routes(&self, routes: &mut [Route]) {
        if self.is_empty() {
            return;
        }
        for route in routes {
            self.filter(&mut route.targets, |target| (*target.address.ip(), None));
        }
    }

    /// Returns the DNS table without the withheld backends. A cluster-wide name that has no addresses left is omitted, as in
    /// the manager's tables.
    pub fn filter_names(&self, table: &NameTable) -> NameTable {
        let mut table = table.clone();
        let all = || self.stopped.iter().chain(&self.unreachable);
        let shared: BTreeSet<Ipv4Addr> = all().filter(|(_, name)| name.is_some()).map(|(address, _)| *address).collect();
        let names = table.names.into_iter().filter_map(|(name, mut addresses)| {
            self.filter(&mut addresses, |address| (*address, shared.contains(address).then(|| name.clone())));
            (!addresses.is_empty()).then_some((name, addresses))
        });
        table.names = names.collect();
        for (stack, names) in &mut table.stacks {
            for (name, addresses) in names {
                self.filter_scoped(addresses, |address| (*address, shared.contains(address).then(|| scoped_name(stack, name))));
            }
        }
        for addresses in table.hosts.values_mut().chain(table.domains.values_mut()) {
            self.filter(addresses, |address| (*address, None));
        }
        let stopped = self.stopped.iter().filter(|(_, name)| name.is_none());
        table.withheld = stopped.chain(&self.unreachable).map(|(address, _)| *address).collect();
        table
    }

    /// Filters the addresses of a name in a stack. As in the manager's tables, the name keeps the instances that are not ready if
    /// it has no others.
    fn filter_scoped(&self, addresses: &mut Vec<Ipv4Addr>, key: impl Fn(&Ipv4Addr) -> BackendKey) {
        let unready: Vec<Ipv4Addr> = addresses.iter().copied().filter(|address| self.stopped.contains(&key(address))).collect();
        self.filter(addresses, key);
        if addresses.is_empty() {
            *addresses = unready;
        }
    }

    fn filter<T>(&self, backends: &mut Vec<T>, key: impl Fn(&T) -> BackendKey) {
        backends.retain(|backend| !self.stopped.contains(&key(backend)));
        let is_reachable = |backend: &T| !self.unreachable.contains(&key(backend));
        if !self.isolated || backends.iter().any(is_reachable) {
            backends.retain(is_reachable);
        }
    }
}

#[cfg(test)]
mod tests;
