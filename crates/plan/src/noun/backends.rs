//! The addresses behind backends. Balancers get addresses instead of names, so they keep connections open and wait for no DNS cache.

pub(crate) mod missing;

use crate::{
    look::Look,
    names::{address, leads_to, serving},
    services::{Offering, offerings},
    workload::{self, Workload},
};
use api::{
    Name, Snapshot, Timestamp,
    noun::{Backend, Kind, Record, Spec, backend::Place, webserver::Destination},
    plan::Placement,
    report::CheckState,
};
use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
};

/// One address behind a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// `10.0.4.20:9000`, or a name with a port that the balancer resolves by DNS.
    pub at: String,
    /// The name of the backend, if it has one.
    pub label: Option<Name>,
    /// Its share of the requests.
    pub weight: u8,
    /// It is a fixed address in the cluster at which no healthy container is.
    pub vacant: bool,
}

impl Member {
    /// Its address, unless it is a name.
    pub fn address(&self) -> Option<SocketAddrV4> {
        self.at.parse().ok()
    }

    /// Its host name, unless it is an address.
    pub fn dns_name(&self) -> Option<&str> {
        self.at.split(':').next().filter(|_| self.address().is_none())
    }

    /// What HAProxy calls it. Another address is another name.
    pub fn name(&self) -> String {
        self.label.as_ref().map_or_else(|| self.at.clone(), |label| format!("{label}:{}", self.at))
    }
}

/// Finds members in one snapshot. Each index is built when it is first needed.
pub struct Resolver<'a> {
    snapshot: &'a Snapshot,
    look: OnceCell<Look<'a>>,
    offerings: OnceCell<Vec<Offering<'a>>>,
    workloads: OnceCell<BTreeMap<&'a str, Workload<'a>>>,
    healthy: OnceCell<BTreeSet<Ipv4Addr>>,
}

impl<'a> Resolver<'a> {
    pub const fn new(snapshot: &'a Snapshot) -> Self {
        Self { snapshot, look: OnceCell::new(), offerings: OnceCell::new(), workloads: OnceCell::new(), healthy: OnceCell::new() }
    }

    pub const fn snapshot(&self) -> &'a Snapshot {
        self.snapshot
    }

    fn look(&self) -> &Look<'a> {
        self.look.get_or_init(|| Look::new(self.snapshot, Timestamp::default()))
    }

    /// The members of several backends, each address once.
    pub fn pool(&self, backends: &[Backend]) -> Vec<Member> {
        let mut seen = BTreeSet::new();
        backends.iter().flat_map(|backend| self.members(backend)).filter(|member| seen.insert(member.at.clone())).collect()
    }

    /// The members of one backend.
    pub fn members(&self, backend: &Backend) -> Vec<Member> {
        let member = |at: String, vacant| Member { at, label: backend.label.clone(), weight: backend.weight, vacant };
        let found = match &backend.place {
            Place::Address(at) => return vec![member(at.to_string(), self.is_vacant(*at.ip()))],
            Place::Service(name, port) => self.service(name, *port),
            Place::Job(name, port) => self.workload(name.as_str(), *port).unwrap_or_default(),
            Place::Host(host, port) => match self.host(host, *port) {
                Ok(found) => found,
                Err(name) => return vec![member(format!("{name}:{port}"), false)],
            },
        };
        found.into_iter().map(|at| member(at.to_string(), false)).collect()
    }

    /// The instances of the service, job or container that a host name means; else the name to ask DNS for.
    fn host(&self, host: &str, port: u16) -> Result<Vec<SocketAddrV4>, String> {
        if let Some(service) = service_of(host) {
            return Ok(self.service(&service, Some(port)));
        }
        let name = workload_of(self.snapshot, host).ok_or_else(|| host.to_owned())?;
        self.workload(name, Some(port)).ok_or_else(|| format!("{name}.{}", domain(self.snapshot)))
    }

    fn service(&self, name: &Name, port: Option<u16>) -> Vec<SocketAddrV4> {
        let offered = self.offerings.get_or_init(|| offerings(self.snapshot)).iter().filter_map(|own| {
            let open = own.open.as_ref().filter(|open| open.state != CheckState::Critical)?;
            Some(SocketAddrV4::new(open.address, own.offers.services.get(name)?.port))
        });
        let all = offered.chain(self.snapshot.registered.get(name).into_iter().flatten().copied());
        all.map(|at| SocketAddrV4::new(*at.ip(), port.unwrap_or(at.port()))).filter(|at| at.port() != 0).collect()
    }

    fn workload(&self, name: &str, port: Option<u16>) -> Option<Vec<SocketAddrV4>> {
        let all = self.workloads.get_or_init(|| {
            // Jobs come first, and keep a name that they share with their base container.
            let all: Vec<_> = workload::expand(self.snapshot).collect();
            all.into_iter().rev().map(|workload| (workload.name.as_str(), workload)).collect()
        });
        let workload = *all.get(name)?;
        let offered = workload.offers().services.values().next().map(|offer| offer.port);
        let port = port.or(offered).or(workload.template().publish.first().map(|port| port.container)).unwrap_or(80);
        let at = |placement: &Placement| {
            Some(SocketAddrV4::new(address(self.snapshot, workload.template_of(placement)?, placement)?, port))
        };
        Some(serving(self.look(), workload.placements()).into_values().filter_map(at).collect())
    }

    fn is_vacant(&self, address: Ipv4Addr) -> bool {
        let healthy = self.healthy.get_or_init(|| {
            self.snapshot.placements().filter(|(_, one)| leads_to(self.look(), one)).map(|(_, one)| one.address).collect()
        });
        !healthy.contains(&address) && is_for_containers(self.snapshot, address)
    }
}

/// Whether a container of the cluster's own network can have this address.
pub fn is_for_containers(snapshot: &Snapshot, address: Ipv4Addr) -> bool {
    snapshot.servers.values().any(|server| server.subnet.contains(&address) && server.gateway() != address)
}

fn domain(snapshot: &Snapshot) -> &str {
    snapshot.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str())
}

/// `web` of `web`, `web.app` and `web.internal`.
fn workload_of<'a>(snapshot: &Snapshot, host: &'a str) -> Option<&'a str> {
    let (name, rest) = host.split_once('.').unwrap_or((host, "app"));
    (rest == "app" || rest == domain(snapshot)).then_some(name)
}

/// `minio` of `minio.consul` and `minio.service.consul`.
fn service_of(host: &str) -> Option<Name> {
    host.strip_suffix(".service.consul").or(host.strip_suffix(".consul"))?.parse().ok()
}

/// Every backend of every load balancer and site.
pub fn all(snapshot: &Snapshot) -> impl Iterator<Item = Backend> {
    fronts(snapshot).flat_map(of)
}

fn fronts(snapshot: &Snapshot) -> impl Iterator<Item = &Record> {
    snapshot.records.of(Kind::Lb).chain(snapshot.records.of(Kind::Webserver)).map(AsRef::as_ref)
}

fn of(record: &Record) -> Vec<Backend> {
    let proxied = |(_, to)| if let Destination::Backend(backend) = to { Some(backend) } else { None };
    match &record.spec {
        Spec::Lb(lb) => lb.backends.clone(),
        Spec::Webserver(webserver) => webserver.sites.values().flat_map(|site| site.destinations()).filter_map(proxied).collect(),
        _ => Vec::new(),
    }
}

/// A load balancer or web server that finds a container by its name.
pub fn front_of<'a>(snapshot: &'a Snapshot, container: &Name) -> Option<&'a Record> {
    let names = |backend: &Backend| match &backend.place {
        Place::Job(name, _) => name == container,
        Place::Host(host, _) => workload_of(snapshot, host) == Some(container.as_str()),
        Place::Address(_) | Place::Service(..) => false,
    };
    fronts(snapshot).find(|record| of(record).iter().any(names)).filter(|_| !snapshot.jobs.contains_key(container))
}

/// Services that backends name.
pub fn followed_services(snapshot: &Snapshot) -> BTreeSet<Name> {
    let service = |backend: Backend| match backend.place {
        Place::Service(name, _) => Some(name),
        Place::Host(host, _) => service_of(&host),
        Place::Address(_) | Place::Job(..) => None,
    };
    all(snapshot).filter_map(service).collect()
}
