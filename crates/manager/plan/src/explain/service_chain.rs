//! Lists the hops of a request to a managed service, as `roost show` draws them. This chain of hops is built from the cluster
//! state and from live probe results.

use crate::resource::{
    db::clients::explain,
    network::{self, rule},
    proxy::{
        backends::{Resolver, autoscaled},
        certificates, instances,
    },
};
use api::{
    ClusterState, Name, Timestamp,
    cluster::server::Liveness,
    network::{
        connectivity::Outcome,
        request_chain::{Chain, Link, Part, Status, Vrrp},
    },
    object::ObjectRef,
    project::local_name,
    resource::{
        Backend, Db, Record, ResourceContainer, Site, Spec, Vip,
        frontend::{backend::BackendTarget, https::Frontend},
        lb::Traffic,
        webserver::Destination,
    },
    spec::NetworkMode,
    view::{InstanceState, JobState},
};
use programs::proxy::Member;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
};

/// The results of probing a managed service just now.
#[derive(Default)]
pub struct ProbeResults {
    /// The status that each of the service's containers reported.
    pub statuses: BTreeMap<Name, Status>,
    /// Whether each backend accepts a connection.
    pub probes: BTreeMap<SocketAddrV4, Outcome>,
    /// What the provider of the service's floating IP has answered.
    pub route: RouteStatus,
}

/// The results of the calls with which this manager has asked a provider to route a floating IP.
#[derive(Clone, Debug, Default)]
pub struct RouteStatus {
    /// The server of the last call that succeeded, and the time of the first such call for that server.
    pub holder: Option<(Name, Timestamp)>,
    /// Why the last call failed, if it did.
    pub error: Option<String>,
}

/// The inputs for listing the hops of a request to one managed service.
pub struct ChainBuilder<'a> {
    pub state: &'a ClusterState,
    /// The resource that defines the managed service.
    pub record: &'a Record,
    /// The service's containers.
    pub runs: &'a [ResourceContainer],
    /// If set, only the site with this host name is included.
    pub host: Option<&'a str>,
    pub now: Timestamp,
}

/// A destination of requests: a whole site of a web server, or one path of that site.
struct Route {
    link: Link,
    backends: Vec<Backend>,
}

impl ChainBuilder<'_> {
    /// Returns the backend addresses to probe. HAProxy checks its backends too, but treats a new one as up until its checks have
    /// failed.
    pub fn probe_targets(&self) -> BTreeSet<SocketAddrV4> {
        if matches!(&self.record.spec, Spec::Lb(lb) if lb.protocol == Traffic::Udp) {
            return BTreeSet::new();
        }
        let resolver = Resolver::new(self.state);
        let members = self.routes().into_iter().flat_map(|route| resolver.pool(&route.backends));
        members.filter(|member| !member.vacant).filter_map(|member| member.address()).collect()
    }

    /// Returns the service's containers, except those that run keepalived.
    pub fn main_containers(&self) -> impl Iterator<Item = &ResourceContainer> {
        self.runs.iter().filter(|runs| !self.is_keepalived(runs))
    }

    fn is_keepalived(&self, runs: &ResourceContainer) -> bool {
        self.state.containers.get(&runs.name).is_some_and(|spec| spec.template.network == NetworkMode::Host)
    }

    /// Builds the chain of a request's hops from the cluster state and the probe results.
    pub fn build(&self, found: &ProbeResults) -> Chain {
        let mut chain = self.record.spec.floating_ip().map(|vip| self.floating_ip_chain(vip, found)).unwrap_or_default();
        chain.connections = found.statuses.values().filter_map(|status| status.connections).reduce(|a, b| a + b);
        chain.lag = found.statuses.values().find_map(|status| status.lag);
        chain.links.extend(instances::departed_server_links(self.state, self.record));
        chain.links.extend(self.port_links());
        chain.links.extend(self.main_containers().map(|runs| container_link(runs, found.statuses.get(&runs.name))));
        if found.statuses.values().any(|status| status.lacks_lua)
            && let Some(link) = chain.links.last_mut()
        {
            link.detail += &format!(
                "; without Lua it reloads when instances change, which can lose a request: roost webserver set {} image default",
                self.record.name
            );
        }
        if let Spec::Db(db) = &self.record.spec {
            chain.links.extend(self.database_links(db));
            chain.links.sort_by_key(|link| link.part);
        }
        let resolver = Resolver::new(self.state);
        for Route { link, backends } in self.routes() {
            chain.links.push(link);
            chain
                .links
                .extend(backends.iter().flat_map(|backend| self.backend_links(backend, &resolver.members(backend), found)));
        }
        chain.links.extend(self.answer_links());
        chain
    }

    /// Returns a hop for each site that fails its visitors.
    fn answer_links(&self) -> Vec<Link> {
        let link = |(object, site): (ObjectRef, &Site)| {
            let host = local_name(&object.name);
            let is_asked = self.host.is_none_or(|asked| site.frontend(host).matches_host(asked));
            let fault = self.state.site_health.get(&object.name).filter(|_| is_asked)?.fault()?;
            Some(Link::new(Part::Answer, format!("to the visitors of {host}"), "").with_fault(Some(fault.describe())))
        };
        self.record.site_objects().filter_map(link).collect()
    }

    fn floating_ip_chain(&self, vip: &Vip, found: &ProbeResults) -> Chain {
        let mut chain = Chain::default();
        for (runs, server) in
            self.runs.iter().filter(|runs| self.is_keepalived(runs)).filter_map(|runs| Some((runs, runs.server.as_ref()?)))
        {
            let status = found.statuses.get(&runs.name).cloned().unwrap_or_default();
            let link = |detail| Link::new(Part::Server, server, detail);
            if vip.provider.is_some() {
                let holder = found.route.holder.as_ref().filter(|(holder, _)| holder == server);
                let since = holder.filter(|_| self.state.liveness(server) != Liveness::Lost).map(|(_, since)| *since);
                chain.holders.extend(since.map(|_| server.clone()));
                chain.since = chain.since.or(since);
                let fault = container_fault(runs).or_else(|| (!runs.serves).then(|| "its checks do not pass".to_owned()));
                chain.links.push(link(if since.is_some() { "holds the address" } else { "stands by" }).with_fault(fault));
                continue;
            }
            chain.links.push(match status.vrrp {
                Some(Vrrp::Master) => {
                    chain.holders.push(server.clone());
                    chain.since = status.since;
                    link("holds the address")
                }
                Some(Vrrp::Backup) => link("stands by"),
                Some(Vrrp::Fault) => {
                    link("").with_fault(Some("a checked port accepts no connection, or the interface is down".to_owned()))
                }
                None => link("").with_fault(container_fault(runs).or(Some("keepalived has not reported".to_owned()))),
            });
        }
        let fault = match chain.holders.len() {
            0 => Some("no server holds it"),
            1 => None,
            _ => Some("several servers hold it: let VRRP (IP protocol 112) pass between them"),
        };
        let fault = provider_fault(vip, &found.route).or(fault.map(str::to_owned));
        chain.links.insert(0, Link::new(Part::Address, vip.address, "floating").with_fault(fault));
        let mut unhealthy = self.runs.iter().map(ResourceContainer::diagnosed).filter(|one| !one.is_healthy()).peekable();
        let is_starting = unhealthy.peek().is_some() && unhealthy.all(|one| one.is_starting());
        chain.links.iter_mut().for_each(|link| link.starting = is_starting && link.fault.is_some());
        chain
    }

    fn port_links(&self) -> Vec<Link> {
        let (servers, publish) = match &self.record.spec {
            Spec::Lb(lb) => (&lb.servers[..], &lb.publish),
            Spec::Webserver(own) => (own.all_servers(), &own.publish),
            Spec::Db(own) => (std::slice::from_ref(&own.server), &own.publish),
            _ => return Vec::new(),
        };
        let forward = self.state.forwards.get(&self.record.name).map(|own| (own.route.port, "in the kernel".to_owned()));
        let ports: Vec<_> =
            publish.iter().map(|port| (port.host, format!("to port {}", port.container))).chain(forward).collect();
        if servers.is_empty() {
            return ports
                .iter()
                .map(|(port, to)| Link::new(Part::Port, format!("*:{port}"), format!("on every server, {to}")))
                .collect();
        }
        let links = servers.iter().filter_map(|server| self.state.servers.get(server)).flat_map(|server| {
            let (name, address) = (&server.name, server.address);
            let fault = (self.state.liveness(name) == Liveness::Lost).then(|| format!("server {name} does not answer"));
            ports.iter().map(move |(port, to)| {
                Link::new(Part::Port, format!("{address}:{port}"), format!("on {name}, {to}")).with_fault(fault.clone())
            })
        });
        links.collect()
    }

    fn database_links(&self, db: &Db) -> Vec<Link> {
        let domain = self.state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
        let name = Link::new(Part::Name, format!("{}.{domain}:{}", self.record.name, db.engine.port()), db.engine.as_str());
        let ranges = explain::links(self.state, &self.record.name, db);
        let databases = db.databases.iter().map(|database| {
            let users: Vec<&str> =
                db.users.iter().filter(|(_, own)| own.databases.contains(database)).map(|(user, _)| user.as_str()).collect();
            Link::new(
                Part::Database,
                database,
                if users.is_empty() { "without users".to_owned() } else { format!("for {}", users.join(", ")) },
            )
        });
        std::iter::once(name).chain(ranges).chain(databases).collect()
    }

    fn routes(&self) -> Vec<Route> {
        match &self.record.spec {
            Spec::Lb(lb) => {
                let mut link = self.site_link(lb.frontend(), "", format!("{}, {}", lb.engine.as_str(), lb.mode()));
                if lb.protocol != Traffic::Http {
                    link.name = format!("port {}", lb.port);
                }
                link.fault = link.fault.or(lb.backends.is_empty().then(|| "it has no backends".to_owned()));
                vec![Route { link, backends: lb.backends.clone() }]
            }
            Spec::Webserver(webserver) => {
                let sites = webserver
                    .sites
                    .iter()
                    .filter(|(host, site)| self.host.is_none_or(|asked| site.frontend(host).matches_host(asked)));
                let paths = sites.flat_map(|(host, site)| site.destinations().map(move |(path, to)| (host, site, path, to)));
                paths.map(|(host, site, path, to)| self.site_route(site.frontend(host), site, path, to)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn site_route(&self, front: Frontend<'_>, site: &Site, path: &str, to: Destination) -> Route {
        let visitors = site.visitors_of(path);
        let (mut details, mut backends) = match to {
            Destination::Backend(backend) => (Vec::new(), vec![backend]),
            Destination::Redirect(url) => (vec![format!("redirects to {url}")], Vec::new()),
        };
        details.extend((visitors.maintenance == Some(true)).then(|| "in maintenance".to_owned()));
        let has_list = [&visitors.allow, &visitors.deny].into_iter().flatten().any(|list| !list.is_empty());
        details.extend(has_list.then(|| "refuses some addresses".to_owned()));
        if let Some(service) = visitors.auth_service().filter(|_| !backends.is_empty()) {
            details.push(format!("asks {} first", service.backend.place));
            backends.insert(0, service.backend);
        }
        Route { link: self.site_link(front, path, details.join(", ")), backends }
    }

    fn site_link(&self, front: Frontend<'_>, path: &str, detail: String) -> Link {
        let scheme = if certificates::https(self.state, front).tls.is_some() { "https" } else { "http" };
        let error = front.acme.and(front.host).and_then(|host| self.state.issued.get(host)?.error.as_ref());
        let link = Link::new(Part::Site, format!("{scheme}://{}{path}", front.host.unwrap_or("*")), detail);
        link.with_fault(error.map(|error| format!("the order of its certificate failed: {error}")))
    }

    /// Whether a backend names a job that sleeps, and that this service can wake.
    fn is_asleep(&self, backend: &Backend) -> bool {
        let job = autoscaled::named_job(self.state, backend).filter(|_| !self.state.forwards.contains_key(&self.record.name));
        job.is_some_and(|(job, _)| job.count == 0 && autoscaled::may_sleep(self.state, job))
    }

    fn backend_links(&self, backend: &Backend, members: &[Member], found: &ProbeResults) -> Vec<Link> {
        if members.is_empty() {
            if self.is_asleep(backend) {
                return vec![Link::new(Part::Backend, backend, "asleep until the next request")];
            }
            let why = match &backend.place {
                BackendTarget::Job(name, _)
                    if !self.state.jobs.contains_key(name) && !self.state.containers.contains_key(name) =>
                {
                    format!("there is no job {name}")
                }
                _ => "it has no healthy instance".to_owned(),
            };
            let job = autoscaled::named_job(self.state, backend);
            let starting =
                job.is_some_and(|(job, _)| crate::diagnosis::of_job(self.state, job, self.now).state == JobState::Starting);
            return vec![Link { starting, ..Link::new(Part::Backend, backend, "").with_fault(Some(why)) }];
        }
        let link = |member: &Member| {
            let detail = if backend.place.to_string() == member.target { String::new() } else { format!("at {}", member.target) };
            Link::new(Part::Backend, backend, detail).with_fault(
                self.unknown_name_fault(member)
                    .or_else(|| backend_fault(member, found).map(|why| self.firewall_fault(member).unwrap_or(why))),
            )
        };
        members.iter().map(link).collect()
    }

    /// Explains what blocks connections from the service to the backend `member`, if anything does: a database's list of allowed
    /// clients, or the lack of a rule that allows traffic into the backend's network.
    fn firewall_fault(&self, member: &Member) -> Option<String> {
        let at = member.address()?;
        if let Some(refusal) = self.main_containers().find_map(|runs| explain::refusal_at(self.state, *at.ip(), &runs.name)) {
            return Some(refusal);
        }
        let (name, _) =
            network::all(self.state).find(|(_, network)| network.subnet.is_some_and(|subnet| subnet.contains(at.ip())))?;
        let is_open = rule::allow_rules(self.state, "default", name.as_str())
            .iter()
            .any(|rule| rule.port.is_none_or(|port| port == at.port()));
        (!is_open)
            .then(|| format!("no rule allows connections into network {name}: roost rule add allow default {name} {}", at.port()))
    }

    fn unknown_name_fault(&self, member: &Member) -> Option<String> {
        let name = member.target.split_once(':')?.0.strip_suffix(&self.state.cluster.as_ref()?.domain)?.strip_suffix('.')?;
        (!crate::name_table(self.state).names.contains_key(name)).then(|| format!("there is no container or job {name}"))
    }
}

fn provider_fault(vip: &Vip, status: &RouteStatus) -> Option<String> {
    let provider = vip.provider.as_ref()?;
    if vip.paused {
        return Some(format!("it is paused, so the provider {provider} is not called"));
    }
    status.error.as_ref().map(|error| format!("the provider {provider} fails: {error}"))
}

fn backend_fault(member: &Member, found: &ProbeResults) -> Option<String> {
    if member.vacant {
        return Some("no healthy container has this address".to_owned());
    }
    if let Some(result) = found.statuses.values().find_map(|status| status.down.get(&member.name())) {
        return Some(format!("its check fails ({})", result.trim()));
    }
    match found.probes.get(&member.address()?)? {
        Outcome::Fine => None,
        Outcome::Silent => Some("it does not answer".to_owned()),
        Outcome::Refused(why) => Some(why.clone()),
    }
}

fn container_fault(runs: &ResourceContainer) -> Option<String> {
    runs.message.clone().or_else(|| match runs.diagnosed().state {
        InstanceState::Running => None,
        InstanceState::Recovering => Some("it has not recovered from a failure".to_owned()),
        state => Some(format!("it does not serve: its state is {state}")),
    })
}

fn container_link(runs: &ResourceContainer, status: Option<&Status>) -> Link {
    let mut detail =
        runs.server.as_ref().zip(runs.address).map(|(server, address)| format!("on {server} at {address}")).unwrap_or_default();
    detail.extend(status.and_then(|status| status.connections).map(|count| format!(", connections: {count}")));
    detail.extend(status.and_then(|status| status.lag).map(|lag| format!(", lag: {lag}")));
    let cut =
        status.is_some_and(|status| status.replicating == Some(false)).then(|| "it receives nothing from the primary".to_owned());
    let refused = status.is_some_and(|status| status.settings_refused);
    let cut = cut.or_else(|| refused.then(|| "it refused its settings and runs with the last good ones: see its log".to_owned()));
    let link = Link::new(Part::Container, &runs.name, detail).with_fault(container_fault(runs).or(cut));
    Link { starting: runs.diagnosed().is_starting(), ..link }
}
