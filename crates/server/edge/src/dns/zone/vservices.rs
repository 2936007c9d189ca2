//! Answers queries for the names of virtual services, which are in `cluster.local`.

use super::{Content, Zone, ZoneLookup};
use crate::dns::{
    question::{Question, Transport, Verdict},
    reply::{NXDOMAIN, Owner, Reply, Section, encode_name, kind, matches_type, srv_data},
};
use model::{
    assignment::vservices::VserviceNames,
    network::VSERVICE_DOMAIN,
    project::{PROJECT_NAME_MAX, ProjectId, fitting_name},
    spec::{
        NamedPort, Protocol,
        service_account::{API_HOST, API_PORT, api_address},
    },
};
use std::net::Ipv4Addr;

/// The maximum number of aliases that one answer follows, because aliases can form a loop.
const MAX_ALIASES: usize = 8;

/// A name at or below a virtual service.
struct Found<'a> {
    service: &'a VserviceNames,
    /// The service's full name.
    host: &'a str,
    /// The labels before the service's name: none, an instance's name, or `_PORT._PROTOCOL`.
    below: &'a str,
}

impl<'a> Found<'a> {
    fn alias(&self) -> Option<&'a str> {
        self.service.alias.as_deref().filter(|_| self.below.is_empty())
    }

    fn addresses(&self) -> Vec<Ipv4Addr> {
        let instances = &self.service.instances;
        let single = if self.below.is_empty() { self.service.address } else { instances.get(self.below).map(|one| one.address) };
        let several = instances.values().filter(|one| self.below.is_empty() || one.hostname.as_deref() == Some(self.below));
        single.map_or_else(|| several.map(|one| one.address).collect(), |address| vec![address])
    }

    /// Returns the host, port and address of each SRV record.
    fn targets(&self) -> Vec<(String, u16, Ipv4Addr)> {
        let asked = self.below.strip_prefix('_').and_then(|rest| rest.split_once("._"));
        let numbers = |ports: &[NamedPort]| -> Vec<u16> {
            // Programs find their peers through the SRV records of a headless service, even if it has no ports.
            let placeholder = (ports.is_empty() && self.below.is_empty()).then_some(0);
            let wanted =
                ports.iter().filter(|one| self.below.is_empty() || asked == Some((one.name.as_str(), one.protocol.as_str())));
            wanted.map(|one| one.port).chain(placeholder).collect()
        };
        if let Some(address) = self.service.address {
            return numbers(&self.service.ports).into_iter().map(|port| (self.host.to_owned(), port, address)).collect();
        }
        let mut all = Vec::new();
        for (name, one) in &self.service.instances {
            all.extend(numbers(&one.ports).into_iter().map(|port| (format!("{name}.{}", self.host), port, one.address)));
        }
        all
    }
}

/// A reply that is being built.
struct Answer<'a> {
    reply: Reply,
    /// The record type that is queried.
    wanted: u16,
    /// The target of the last alias, to which further records belong.
    target: Option<&'a str>,
}

impl Answer<'_> {
    /// Adds a record to the answer section, and returns whether there was room.
    fn add(&mut self, kind: u16, data: &[u8]) -> bool {
        self.reply.add(Section::Answer, self.target.map_or(Owner::Question, Owner::Name), kind, data);
        !self.reply.is_truncated()
    }
}

/// Returns the labels of a name before a domain, or `None` if the name is not below it.
fn relative<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    name.strip_suffix(domain)?.strip_suffix('.')
}

/// Returns the records of the Service of the Kubernetes API.
pub(super) fn api_records(range: ipnet::Ipv4Net) -> VserviceNames {
    let ports = vec![NamedPort { name: "https".to_owned(), port: API_PORT, protocol: Protocol::Tcp }];
    VserviceNames { address: Some(api_address(range)), ports, ..VserviceNames::default() }
}

impl Zone {
    /// Answers a query below `cluster.local`. Returns `None` for other names, and if the cluster does not use that domain.
    pub fn answer_vservice(&self, question: &Question<'_>, transport: Transport) -> Option<Verdict> {
        self.names.as_ref()?.vservices.as_ref().and_then(|_| relative(&question.name, VSERVICE_DOMAIN))?;
        let mut found = self.find_vservice(&question.name);
        // The cluster's own domain may be `cluster.local` too, and a stack may have names in it.
        if found.is_none() && self.find(question) != ZoneLookup::Elsewhere {
            return None;
        }
        let mut answer = match Reply::start(question, transport) {
            Ok(reply) => Answer { reply, wanted: question.kind, target: None },
            Err(whole) => return Some(Verdict::Reply(whole)),
        };
        for _ in 0..MAX_ALIASES {
            let Some(target) = found.as_ref().and_then(Found::alias) else { break };
            answer.add(kind::CNAME, &encode_name(target));
            if matches_type(answer.wanted, kind::CNAME) {
                return Some(Verdict::Reply(answer.reply.finish()));
            }
            (answer.target, found) = (Some(target), self.find_vservice(target));
            if relative(target, VSERVICE_DOMAIN).is_none() {
                return Some(self.follow_alias(answer, target));
            }
        }
        if !found.is_some_and(|found| self.add_records(&mut answer, &found)) {
            answer.reply.set_code(NXDOMAIN);
        }
        if answer.reply.is_empty() {
            answer.reply.add_authority(Section::Authority, VSERVICE_DOMAIN);
        }
        if self.is_isolated_from(&question.name) && self.find_vservice(&question.name).is_none() {
            let text = format!("other namespaces are isolated: {}", model::network::isolation::REMEDY);
            let data = [&[u8::try_from(text.len()).unwrap_or(u8::MAX)], text.as_bytes()].concat();
            answer.reply.add(Section::Additional, Owner::Name(VSERVICE_DOMAIN), kind::TXT, &data);
        }
        Some(Verdict::Reply(answer.reply.finish()))
    }

    /// Whether a name is in a namespace that the client may not resolve. The answer is the same for one that does not exist.
    fn is_isolated_from(&self, name: &str) -> bool {
        let namespace = relative(name, VSERVICE_DOMAIN).and_then(|rest| rest.strip_suffix(".svc")?.rsplit_once('.'));
        let is_open = |all: &model::network::isolation::DnsClients| {
            all.projects.values().next().is_some_and(|first| first.inbound.contains(&model::project::InboundRule::ANY))
        };
        self.clients().is_some_and(|clients| !is_open(clients))
            && namespace.is_some_and(|(_, name)| self.project_named(name).is_none_or(|id| !self.may_resolve(id)))
    }

    /// Finds the service that a full name belongs to, if the client may resolve it.
    fn find_vservice<'a>(&'a self, name: &'a str) -> Option<Found<'a>> {
        self.find_stored(name).or_else(|| {
            let below = if name == API_HOST { "" } else { relative(name, API_HOST)? };
            Some(Found { service: &self.api, host: API_HOST, below })
        })
    }

    fn find_stored<'a>(&'a self, name: &'a str) -> Option<Found<'a>> {
        let (rest, project) = relative(name, VSERVICE_DOMAIN)?.strip_suffix(".svc")?.rsplit_once('.')?;
        let (below, label) = rest.rsplit_once('.').unwrap_or(("", rest));
        let project = self.project_named(project).filter(|id| self.may_resolve(*id) && ProjectId::DEFAULT.owns(label))?;
        let table = self.names.as_ref()?.vservices.as_ref()?;
        let get = |local: &str| table.get((project.prefix() + local).as_str());
        // A Kubernetes Service with a long name is stored under a shorter one.
        let service = get(label).or_else(|| get(fitting_name(label, PROJECT_NAME_MAX).ok()?.as_str()))?;
        Some(Found { service, host: &name[rest.len() - label.len()..], below })
    }

    /// Adds a name's records of the queried type, and returns whether the name exists.
    fn add_records(&self, answer: &mut Answer<'_>, found: &Found<'_>) -> bool {
        let mut addresses = found.addresses();
        let is_usable = |address: &Ipv4Addr| self.names.as_ref().is_none_or(|table| !table.withheld.contains(address));
        if addresses.iter().any(is_usable) {
            addresses.retain(is_usable);
        }
        if matches_type(answer.wanted, kind::A)
            && let ZoneLookup::Known(Content::Addresses(all, turn)) = self.rotate(found.host, &addresses)
        {
            all[turn..].iter().chain(&all[..turn]).all(|address| answer.add(kind::A, &address.octets()));
        }
        if answer.wanted == kind::SRV {
            let targets = found.targets();
            if targets.iter().all(|(host, port, _)| answer.add(kind::SRV, &srv_data(1, *port, host))) {
                let mut hosts: Vec<_> = targets.into_iter().map(|(host, _, address)| (host, address)).collect();
                hosts.dedup();
                for (host, address) in hosts {
                    answer.reply.add_address(Section::Additional, Owner::Name(&host), address.into());
                }
            }
        }
        !addresses.is_empty() || !found.targets().is_empty()
    }

    /// Completes an answer whose last alias leads out of `cluster.local`.
    fn follow_alias(&self, mut answer: Answer<'_>, target: &str) -> Verdict {
        match relative(target, &self.domain).map_or_else(|| self.find_host(target), |name| self.find_relative(name)) {
            ZoneLookup::Uncovered(uncovered) if !uncovered.may_be_external => return Verdict::Hold(uncovered),
            ZoneLookup::Elsewhere | ZoneLookup::Uncovered(_) => return Verdict::Alias(answer.reply.finish()),
            ZoneLookup::Known(Content::Addresses(addresses, turn)) if answer.wanted == kind::A => {
                self.select(addresses, turn, false, |address| answer.add(kind::A, &address.octets()));
            }
            ZoneLookup::Unknown => answer.reply.set_code(NXDOMAIN),
            ZoneLookup::Known(_) | ZoneLookup::NotReady => {}
        }
        Verdict::Reply(answer.reply.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::{
        op::{Message, Query},
        rr::{Name, RecordType},
    };
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn ask(vservices: &Value, name: &str, kind: RecordType) -> String {
        let table = json!({"names": {"web": ["10.0.1.9"]}, "covered": [], "vservices": vservices});
        let zone = Zone::new("internal", "10.0.0.0/16".parse().unwrap());
        let zone = zone.with_names(Arc::new(serde_json::from_value(table).unwrap()));
        let mut message = Message::query();
        message.add_query(Query::query(Name::from_ascii(format!("{name}.svc.cluster.local.")).unwrap(), kind));
        let bytes = message.to_vec().unwrap();
        let reply = match zone.answer_vservice(&Question::parse(&bytes).unwrap(), Transport::Tcp) {
            Some(Verdict::Reply(reply)) => Message::from_vec(&reply).unwrap(),
            Some(Verdict::Alias(_)) => return "completed upstream".to_owned(),
            other => return format!("{other:?}"),
        };
        let last = reply.answers.last().map(|record| format!(" {}", record.data));
        format!("{:?}{}", reply.metadata.response_code, last.unwrap_or_default())
    }

    #[test]
    fn services_have_address_srv_and_alias_records() {
        let all = json!({
            "web": {"address": "10.0.0.1", "ports": [{"name": "http", "port": 80}]},
            "db": {"instances": {"db-0": {"address": "10.0.1.2", "ports": [{"name": "sql", "port": 5432}]}}},
            "empty": {},
            "near": {"alias": "web.default.svc.cluster.local"},
            "job": {"alias": "web.internal"},
            "far": {"alias": "example.org"},
            "loop": {"alias": "loop.default.svc.cluster.local"},
            "0p3fa91c--web": {"address": "10.0.0.2"},
        });
        for (name, kind, expected) in [
            ("web.default", RecordType::A, "NoError 10.0.0.1"),
            ("web.default", RecordType::AAAA, "NoError"),
            ("_http._tcp.web.default", RecordType::SRV, "NoError 1 1 80 web.default.svc.cluster.local."),
            ("_http._udp.web.default", RecordType::SRV, "NXDomain"),
            ("db.default", RecordType::A, "NoError 10.0.1.2"),
            ("db.default", RecordType::SRV, "NoError 1 1 5432 db-0.db.default.svc.cluster.local."),
            ("db-0.db.default", RecordType::A, "NoError 10.0.1.2"),
            ("db-1.db.default", RecordType::A, "NXDomain"),
            ("empty.default", RecordType::A, "NXDomain"),
            ("near.default", RecordType::A, "NoError 10.0.0.1"),
            ("job.default", RecordType::A, "NoError 10.0.1.9"),
            ("far.default", RecordType::A, "completed upstream"),
            ("loop.default", RecordType::A, "NXDomain loop.default.svc.cluster.local."),
            ("0p3fa91c--web.default", RecordType::A, "NXDomain"),
            ("example.org", RecordType::A, "NXDomain"),
        ] {
            assert_eq!(ask(&all, name, kind), expected, "{name} {kind}");
        }
        assert_eq!(ask(&Value::Null, "web.default", RecordType::A), "None");
    }
}
