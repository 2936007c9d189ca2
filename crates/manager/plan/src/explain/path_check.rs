//! Checks network paths between servers and containers: which probes to run to find a broken hop, and what their results mean.
//!
//! The steps of a path are ordered from the lowest layer up, but a later step that succeeds proves the earlier ones. For example,
//! a firewall may drop pings to a server and still let its tunnel through.

use crate::{
    network::{dns_names::address, policies},
    resource::{self, db::clients::explain},
};
use api::{
    ClusterState, Error, Name, Result, Target,
    cluster::server::{Liveness, ServerSpec},
    network::{
        connectivity::{ConnectivityProbe, Hop, Outcome, PathCheckQuery, PathCheckView, ProbeKind},
        dataplane::BGP_PORT,
        wireguard::PORT,
    },
    plan::{Owner, Placement, Wanted},
    resource::{NetworkType, Rule, network::DEFAULT},
    spec::{NetworkMode, PodTemplate, Protocol},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
};

/// The check of one network path, in one direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathCheck {
    /// The server that runs the probes.
    pub server: Name,
    from: String,
    to: String,
    steps: Vec<Step>,
    /// Whether the steps are alternatives, so that the path works if any one of them succeeds.
    any: bool,
    /// The result, if it follows from the configuration without any probe.
    known: Option<PathCheckView>,
    /// The problems that the servers at both ends report, such as a host firewall.
    reported: Vec<String>,
}

/// One probe of a path, with the diagnosis to show if it fails.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Step {
    attempt: ConnectivityProbe,
    hop: Hop,
    message: String,
    hint: String,
    /// Whether the success of this step proves that all earlier steps work.
    proves: bool,
}

/// Returns the paths to check: both directions between the two given ends, or between all pairs of servers if none are given.
pub fn path_checks(state: &ClusterState, ends: &PathCheckQuery) -> Result<Vec<PathCheck>> {
    let servers = || state.servers.values().map(AsRef::as_ref);
    let (from, to) = match (&ends.from, &ends.to) {
        (None, None) => {
            let pairs = servers().flat_map(|from| servers().filter(move |to| to.name != from.name).map(move |to| (from, to)));
            return Ok(pairs.map(|(from, to)| between_servers(state, from, to)).collect());
        }
        (Some(from), Some(to)) => (PathEnd::find(state, from)?, PathEnd::find(state, to)?),
        _ => return Err(Error::usage("name two servers or containers, one server, or none for all servers")),
    };
    Ok([(&from, &to), (&to, &from)].into_iter().flat_map(|(from, to)| from.paths_to(state, to)).collect())
}

/// One end of a network path: a server, or a container on that server.
struct PathEnd<'a> {
    target: &'a Target,
    name: &'a Name,
    server: &'a ServerSpec,
    container: Option<&'a Placement>,
    owner: Option<Owner<'a>>,
}

impl<'a> PathEnd<'a> {
    fn find(state: &'a ClusterState, target: &'a Target) -> Result<Self> {
        let name = &target.name;
        if let Some(server) = state.servers.get(name).filter(|_| target.slot.is_none() && target.server.is_none()) {
            return Ok(Self { target, name, server, container: None, owner: None });
        }
        // During a replacement a slot has two instances. Prefer the one that is ready.
        let placed = explain::instances(state, target);
        let placement = placed.min_by_key(|(_, placement)| (placement.wanted != Wanted::Run, !state.is_ready(placement)));
        let (owner, placement) =
            placement.ok_or_else(|| Error::not_found(format!("{target} is neither a server nor a placed container")))?;
        let server = state.servers.get(&placement.server);
        let server = server.ok_or_else(|| Error::not_found(format!("{name} is on {}, which is gone", placement.server)))?;
        Ok(Self { target, name, server, container: Some(placement), owner: Some(owner) })
    }

    fn paths_to(&self, state: &ClusterState, to: &PathEnd<'_>) -> Vec<PathCheck> {
        let servers = (self.server.name != to.server.name).then(|| between_servers(state, self.server, to.server));
        servers.into_iter().chain(self.to_container(state, to).map(|check| self.name_policies(state, to, check))).collect()
    }

    /// Gives each probe that a policy drops that policy as its diagnosis. The probe still runs, because a server may not
    /// enforce policies.
    fn name_policies(&self, state: &ClusterState, to: &PathEnd<'_>, mut check: PathCheck) -> PathCheck {
        let (Some(from), Some(to)) = (self.owner.zip(self.container), to.owner.zip(to.container)) else { return check };
        let mut is_dropped = false;
        for step in check.steps.iter_mut().filter(|step| step.hop == Hop::Container) {
            if !crate::network::isolation::admits(state, from.0.name().project(), to.0.name().project()) {
                step.message = format!("the projects of {} and {} are isolated from each other", from.0.name(), to.0.name());
                step.hint = api::network::isolation::REMEDY.to_owned();
                is_dropped = true;
            } else if let Some(message) = policies::explain::separation(state, from, to) {
                step.message = message;
                step.hint = "put both into one external network, or use a published port".to_owned();
                is_dropped = true;
            } else if let Some(message) = policies::explain::refusal(state, from, to, &step.attempt.what) {
                step.message = message;
                step.hint = "see what the policies allow: roost policy list".to_owned();
                is_dropped = true;
            }
        }
        if is_dropped {
            // The policy may also drop the probe of the network's link, which would then be reported instead.
            check.steps.retain(|step| !matches!(step.hop, Hop::Udp | Hop::Route));
        }
        check
    }

    /// Returns the step that tests a WireGuard or BGP network's own link to the other server, by pinging that server's gateway
    /// address in the network. Returns `None` for other network types, and within one server.
    fn network_link_step(&self, state: &ClusterState, to: &PathEnd<'_>, address: Ipv4Addr) -> Option<Step> {
        let network = resource::network::network_containing(state, address)?;
        let (from, far) = (self.server, to.server);
        let (hop, message, port) = match network.kind {
            NetworkType::Wireguard => {
                let message = format!("the encrypted link from {} to {} passes no traffic", from.name, far.name);
                (Hop::Udp, message, format!("UDP port {PORT}"))
            }
            NetworkType::Bgp => {
                (Hop::Route, format!("{} has learnt no route to {}", from.name, far.name), format!("TCP port {BGP_PORT}"))
            }
            NetworkType::Bridge | NetworkType::Vxlan | NetworkType::Routed => return None,
        };
        let there = network.server_subnet(far.number).filter(|_| from.name != far.name)?.hosts().next()?;
        Some(Step {
            attempt: ConnectivityProbe { from: Some(self.container?.id), what: ProbeKind::Ping { to: there, whole: false } },
            hop,
            message,
            hint: format!(
                "let {port} through between {} and {}, both ways; see what these servers report: roost server show {}",
                from.address, far.address, from.name
            ),
            proves: true,
        })
    }

    fn template(&self, state: &'a ClusterState) -> Option<&'a PodTemplate> {
        let lone = state.containers.get(self.name).filter(|_| self.target.slot.is_none()).map(|spec| spec.template.as_ref());
        lone.or_else(|| state.jobs.get(self.name).map(|spec| spec.template.as_ref()))
    }

    /// Returns the container's networks, each with its address there. The default network comes first.
    fn addresses(&self, state: &'a ClusterState) -> Vec<(&'a str, Ipv4Addr)> {
        let Some((at, template)) = self.container.zip(self.template(state)) else { return Vec::new() };
        let first = address(state, template, at).filter(|_| template.network == NetworkMode::Cluster);
        let further = at.leases.iter().map(|lease| (lease.network.as_str(), lease.address));
        first.map(|address| (DEFAULT, address)).into_iter().chain(further).collect()
    }

    /// Returns the rules that allow this container to connect to `to`, each with the destination address that it applies to.
    fn rules_to(&self, state: &'a ClusterState, to: &PathEnd<'a>) -> Vec<(&'a Rule, Ipv4Addr)> {
        let mut all = Vec::new();
        for (own, _) in self.addresses(state) {
            for (other, address) in to.addresses(state) {
                all.extend(resource::network::rule::allow_rules(state, own, other).into_iter().map(|rule| (rule, address)));
            }
        }
        all
    }

    fn denying_rule(&self, state: &'a ClusterState, to: &PathEnd<'a>) -> Option<&'a Name> {
        let denies =
            |own| to.addresses(state).into_iter().find_map(|(other, _)| resource::network::rule::deny_rule(state, own, other));
        self.addresses(state).into_iter().find_map(|(own, _)| denies(own))
    }

    /// Builds the check of a path to a container in another network. Returns `None` if the rules allow only the opposite
    /// direction, or only UDP, which cannot be probed.
    fn across_networks(&self, state: &'a ClusterState, to: &PathEnd<'a>, path: PathCheck) -> Option<PathCheck> {
        let rules = self.rules_to(state, to);
        if rules.is_empty() && to.rules_to(state, self).is_empty() {
            let (message, hint) = match self.denying_rule(state, to).or_else(|| to.denying_rule(state, self)) {
                Some(rule) => (format!("rule {rule} denies it"), format!("roost rule delete {rule}")),
                None => (
                    format!("{} and {} have no network in common, and no rule connects theirs", self.name, to.name),
                    format!("roost rule add allow <network> <network>, or roost network join <network> {}", to.name),
                ),
            };
            return Some(PathCheck { known: Some(path.view(Some((Hop::Route, message, hint)))), ..path });
        }
        let trials = rules.into_iter().filter_map(|(rule, address)| match rule.port {
            None => Some(ProbeKind::Ping { to: address, whole: false }),
            Some(port) => (rule.protocol == Protocol::Tcp).then(|| ProbeKind::Connect(SocketAddrV4::new(address, port))),
        });
        let steps = trials.map(|what| Step {
            attempt: ConnectivityProbe { from: self.container.map(|own| own.id), what },
            hop: Hop::Container,
            message: format!("a rule lets {} connect to {}, but that fails", self.name, to.name),
            hint: format!("see: roost why {}, roost rule list", to.name),
            proves: false,
        });
        Some(PathCheck { any: true, ..steps.fold(path, PathCheck::step) }).filter(|check| !check.steps.is_empty())
    }

    /// Builds the check of a path to a container. The source must be another container, or a server that the destination's
    /// firewall blocks. Otherwise the result is `None`.
    fn to_container(&self, state: &ClusterState, to: &PathEnd<'_>) -> Option<PathCheck> {
        to.container?;
        let check = PathCheck::new(self.server, self.target, to.target).with_problems(state, &to.server.name);
        // A database's firewall lets pings through, so no probe would detect that it blocks this client.
        if let Some(explain::Refusal { message, hint }) = explain::refusal(state, to.name, self.target) {
            return Some(PathCheck { known: Some(check.view(Some((Hop::Container, message, hint)))), ..check });
        }
        let own = self.container?;
        let Some(address) = address_in_common_network(state, self, to) else { return self.across_networks(state, to, check) };
        let network = resource::network::network_containing(state, address);
        if network.is_some_and(|network| network.kind == NetworkType::Bridge && network.lan.is_none())
            && self.server.name != to.server.name
        {
            let message =
                format!("their network is a bridge on each server, and does not connect {} to other servers", self.server.name);
            let hint = "join them in a network of another type: roost network add <network>".to_owned();
            let known = check.view(Some((Hop::Route, message, hint)));
            return Some(PathCheck { known: Some(known), ..check });
        }
        let ping = |whole| ConnectivityProbe { from: Some(own.id), what: ProbeKind::Ping { to: address, whole } };
        let domain = state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
        let name = format!("{}.{domain}", to.name);
        let resolve = ProbeKind::Resolve { at: self.server.gateway(), name: name.clone() };
        let check = self.network_link_step(state, to, address).into_iter().fold(check, PathCheck::step);
        let check = check.step(Step {
            attempt: ping(false),
            hop: Hop::Container,
            message: format!("packets of {} do not arrive at {} ({address})", self.name, to.name),
            hint: format!(
                "see whether it runs, and what its server reports: roost why {}, roost server show {}",
                to.name, to.server.name
            ),
            proves: true,
        });
        let check = check.step(mtu_step(ping(true), self.name, to.name));
        Some(check.step(Step {
            attempt: ConnectivityProbe { from: Some(own.id), what: resolve },
            hop: Hop::Dns,
            message: format!("{} cannot resolve {name}", self.name),
            hint: format!("only healthy containers have a DNS name: roost show {}", to.name),
            proves: false,
        }))
    }
}

impl PathCheck {
    fn new(server: &ServerSpec, from: &impl ToString, to: &impl ToString) -> Self {
        Self {
            server: server.name.clone(),
            from: from.to_string(),
            to: to.to_string(),
            steps: Vec::new(),
            any: false,
            known: None,
            reported: Vec::new(),
        }
    }

    fn with_problems(self, state: &ClusterState, far: &Name) -> Self {
        let reports = BTreeSet::from([&self.server, far]).into_iter().filter_map(|server| state.reports.get(server));
        let lines =
            reports.flat_map(|report| report.problems.iter().map(|problem| format!("{} reports: {problem}", report.server)));
        Self { reported: lines.collect(), ..self }
    }

    /// Builds the result that the user sees: which hop is broken, why, and what to do about it.
    fn view(&self, broken: Option<(Hop, String, String)>) -> PathCheckView {
        let (from, to) = (self.from.clone(), self.to.clone());
        let hints: Vec<_> = self.reported.iter().chain(broken.iter().map(|(.., hint)| hint)).map(String::as_str).collect();
        let hint = (!hints.is_empty()).then(|| hints.join("; "));
        let (broken, message) = broken.map(|(hop, message, _)| (hop, message)).unzip();
        PathCheckView { from, to, broken, message, hint }
    }

    fn step(mut self, step: Step) -> Self {
        self.steps.push(step);
        self
    }

    /// Returns the probes that the path's source server has to run.
    pub fn probes(&self) -> impl Iterator<Item = &ConnectivityProbe> {
        self.steps.iter().map(|step| &step.attempt)
    }

    /// Diagnoses the path from the outcome of each probe. `outcomes` is `None` if the source server did not respond.
    pub fn diagnose(&self, outcomes: Option<&[Outcome]>) -> PathCheckView {
        if let Some(known) = &self.known {
            return known.clone();
        }
        let Some(outcomes) = outcomes else {
            let hint = format!("start it, or its agent: roost server show {}", self.server);
            return self.view(Some((Hop::Agent, format!("server {} does not answer", self.server), hint)));
        };
        if self.any && outcomes.contains(&Outcome::Fine) {
            return self.view(None);
        }
        let results = self.steps.iter().zip(outcomes);
        let proven = results.clone().rposition(|(step, outcome)| step.proves && *outcome == Outcome::Fine).unwrap_or(0);
        let mut broken = results.skip(proven).filter(|(_, outcome)| **outcome != Outcome::Fine);
        self.view(broken.next().map(|(step, outcome)| match outcome {
            Outcome::Refused(why) if step.hop != Hop::Dns => (Hop::Route, format!("{}: {why}", step.message), step.hint.clone()),
            _ => (step.hop, step.message.clone(), step.hint.clone()),
        }))
    }
}

fn mtu_step(attempt: ConnectivityProbe, from: &Name, to: &Name) -> Step {
    Step {
        attempt,
        hop: Hop::Mtu,
        message: format!("long packets from {from} do not arrive at {to}, short ones do"),
        hint: "use the same MTU along the path, or lower the servers' MTU to the smallest on it".to_owned(),
        proves: false,
    }
}

/// Builds the check of the path between two servers: first over their own addresses, then through the tunnel.
fn between_servers(cluster: &ClusterState, from: &ServerSpec, to: &ServerSpec) -> PathCheck {
    let check = PathCheck::new(from, &from.name, &to.name).with_problems(cluster, &to.name);
    let ping = |to, whole| ConnectivityProbe { from: None, what: ProbeKind::Ping { to, whole } };
    let state = if cluster.liveness(&to.name) == Liveness::Lost { ", which is down" } else { "" };
    let link = match to.address {
        IpAddr::V4(address) => Some(Step {
            attempt: ping(address, false),
            hop: Hop::Link,
            message: format!("no packet from {} arrives at {} ({address}){state}", from.name, to.name),
            hint: format!("check that {} is on and connected, and check the firewalls between the servers", to.name),
            proves: false,
        }),
        IpAddr::V6(_) => None,
    };
    let check = link.into_iter().fold(check, PathCheck::step);
    let tunnel = to.subnet.network();
    check
        .step(Step {
            attempt: ping(tunnel, false),
            hop: Hop::Udp,
            message: format!("{} answers, but not through the tunnel from {}", to.name, from.name),
            hint: format!("let UDP port 4789 through between {} and {}, both ways", from.address, to.address),
            proves: true,
        })
        .step(mtu_step(ping(tunnel, true), &from.name, &to.name))
}

/// Returns the address of `to` in a network that both containers are in.
fn address_in_common_network(state: &ClusterState, from: &PathEnd<'_>, to: &PathEnd<'_>) -> Option<Ipv4Addr> {
    let own = from.addresses(state);
    to.addresses(state).into_iter().find(|(network, _)| own.iter().any(|(own, _)| own == network)).map(|(_, address)| address)
}
