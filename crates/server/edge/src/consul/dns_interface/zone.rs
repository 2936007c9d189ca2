//! Builds DNS replies for the discovery domain from the discovery state. It performs no I/O.

use super::records::Lookup;
use crate::dns::{
    question::{Question, Transport},
    reply::{NXDOMAIN, Owner, Reply, Section, encode_name, kind, matches_type, srv_data},
};
use discovery::{Instance, NameMatch, Node, State, Status, address_name, lookup_name, reverse_lookup};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

/// The DNS zone of service discovery: its domain and datacenter.
pub struct Zone {
    /// The domain in lower case, without leading or trailing dots.
    domain: String,
    datacenter: String,
}

/// The name or address that a query asks about, if this zone is authoritative for it.
pub enum Subject {
    /// A name in lower case, without the domain.
    Name(String),
    /// A reverse lookup of the address of a known node or service.
    Address(IpAddr),
}

/// A query for this zone, with its transport and the name or address that it asks about.
pub struct ZoneQuery<'a> {
    pub question: &'a Question<'a>,
    /// Whether the query arrived over UDP or TCP.
    pub transport: Transport,
    /// The name or address that the query is about.
    pub subject: Subject,
}

impl Zone {
    pub fn new(domain: &str, datacenter: &str) -> Self {
        Self { domain: domain.trim_matches('.').to_ascii_lowercase(), datacenter: datacenter.to_ascii_lowercase() }
    }

    /// Returns the name or address that a query asks about, or `None` if this zone is not authoritative for it.
    pub fn subject(&self, state: &State, question: &Question<'_>) -> Option<Subject> {
        let rest = question.name.strip_suffix(&self.domain);
        if let Some(below) = rest.and_then(|rest| if rest.is_empty() { Some("") } else { rest.strip_suffix('.') }) {
            return Some(Subject::Name(below.to_owned()));
        }
        let net = question.reverse()?;
        let whole = net.prefix_len() == net.max_prefix_len();
        (whole && state.address_owner(&net.addr().to_string()).is_some()).then(|| Subject::Address(net.addr()))
    }

    /// Builds the encoded reply to a query. `rotation` is the round-robin offset of the first instance.
    pub fn reply(&self, state: &State, query: &ZoneQuery<'_>, rotation: usize) -> Vec<u8> {
        let mut reply = match Reply::start(query.question, query.transport) {
            Ok(reply) => reply,
            Err(whole) => return whole,
        };
        let wanted = query.question.kind;
        match &query.subject {
            Subject::Name(name) if name.is_empty() => self.add_apex(&mut reply, wanted),
            Subject::Name(name) => self.add_records(
                &mut reply,
                &lookup_name(state, name, &self.datacenter),
                &Lookup { domain: &self.domain, datacenter: &self.datacenter, state, kind: wanted, rotation },
            ),
            Subject::Address(address) if matches_type(wanted, kind::PTR) => {
                let name = reverse_lookup(state, *address).unwrap_or_default();
                reply.add(Section::Answer, Owner::Question, kind::PTR, &encode_name(&format!("{name}.{}", self.domain)));
            }
            Subject::Address(_) => {}
        }
        if reply.is_empty() {
            reply.add_authority(Section::Authority, &self.domain);
        }
        reply.finish()
    }

    fn add_apex(&self, reply: &mut Reply, wanted: u16) {
        if matches_type(wanted, kind::SOA) {
            reply.add_authority(Section::Answer, &self.domain);
        }
    }

    fn add_records<'a>(&self, reply: &mut Reply, found: &NameMatch<'a>, lookup: &Lookup<'a>) {
        match *found {
            NameMatch::Unknown => reply.set_code(NXDOMAIN),
            NameMatch::Instances(all, ref tag) if lookup.kind == kind::SRV => {
                self.add_services(reply, lookup.rotated(all, tag.as_deref()), lookup);
            }
            _ => lookup.add_addresses(reply, Section::Answer, None, found),
        }
    }

    /// Adds an SRV record for each instance, followed by the addresses of their hosts, so that the client needs no further query.
    fn add_services<'a>(
        &self,
        reply: &mut Reply,
        instances: impl Iterator<Item = &'a Arc<Instance>> + Clone,
        lookup: &Lookup<'a>,
    ) {
        for one in instances.clone() {
            let weights = one.service.weights;
            let weight = if one.status == Status::Warning { weights.warning } else { weights.passing };
            reply.add(Section::Answer, Owner::Question, kind::SRV, &srv_data(weight, one.service.port, &self.host(one)));
        }
        let mut aliases = BTreeSet::new();
        for one in instances {
            if let Some(address) = one.ip {
                reply.add_address(Section::Additional, Owner::Name(&self.host(one)), address);
            } else if let Some(found) = lookup.find(one.address()).filter(|_| aliases.insert(one.address())) {
                lookup.add_addresses(reply, Section::Additional, Some(one.address()), &found);
            }
        }
    }

    /// Returns a host name that resolves to the instance's address, for use as an SRV target.
    fn host(&self, instance: &Instance) -> String {
        let within = |name: &str| format!("{name}.{}.{}", self.datacenter, self.domain);
        match instance.ip {
            None => instance.address().to_owned(),
            Some(_) if instance.service.address.is_empty() => within(&node(&instance.node)),
            Some(address) => within(&address_name(address)),
        }
    }
}

fn node(node: &Node) -> String {
    format!("{}.node", node.name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use discovery::{Change, Entry, Service};
    use hickory_proto::{
        op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
        rr::{Name, RData, RecordType},
    };
    use proptest::prelude::*;

    fn state(count: u8) -> State {
        let node = Node { name: "N1".into(), address: "10.0.0.1".into(), ..Node::default() };
        let service = |n: u8| Service {
            node: "N1".into(),
            id: format!("w{n}"),
            name: "web".into(),
            address: format!("10.0.1.{n}"),
            port: 80,
            ..Service::default()
        };
        let far = Service {
            node: "N1".into(),
            id: "far".into(),
            name: "far".into(),
            address: "example.org".into(),
            ..Service::default()
        };
        let services = (0..count).map(service).chain([far]).map(Entry::Service);
        let changes: Vec<_> = [Entry::Node(node)].into_iter().chain(services).map(Change::set).collect();
        let mut state = State::default();
        state.apply(1, &changes);
        state
    }

    fn question(name: &str, kind: RecordType, payload: Option<u16>) -> Vec<u8> {
        let mut message = Message::new(7, MessageType::Query, OpCode::Query);
        message.metadata.recursion_desired = true;
        message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        if let Some(payload) = payload {
            message.set_edns(Edns::new().set_max_payload(payload).clone());
        }
        message.to_vec().unwrap()
    }

    fn answer(state: &State, bytes: &[u8], transport: Transport) -> Option<(Message, usize)> {
        let (zone, question) = (Zone::new("consul.", "dc1"), Question::parse(bytes).ok()?);
        let subject = zone.subject(state, &question)?;
        let reply = zone.reply(state, &ZoneQuery { question: &question, transport, subject }, 1);
        Some((Message::from_vec(&reply).unwrap(), reply.len()))
    }

    #[test]
    fn replies_have_the_expected_codes_and_records() {
        let state = state(2);
        for (name, kind, code, counts) in [
            ("web.consul.", RecordType::A, ResponseCode::NoError, [2, 0, 0]),
            ("WEB.Service.consul.", RecordType::ANY, ResponseCode::NoError, [2, 0, 0]),
            ("web.consul.", RecordType::SRV, ResponseCode::NoError, [2, 0, 2]),
            ("web.consul.", RecordType::AAAA, ResponseCode::NoError, [0, 1, 0]),
            ("far.consul.", RecordType::A, ResponseCode::NoError, [1, 0, 0]),
            ("n1.node.consul.", RecordType::A, ResponseCode::NoError, [1, 0, 0]),
            ("none.consul.", RecordType::A, ResponseCode::NXDomain, [0, 1, 0]),
            ("consul.", RecordType::SOA, ResponseCode::NoError, [1, 0, 0]),
            ("consul.", RecordType::A, ResponseCode::NoError, [0, 1, 0]),
            ("1.1.0.10.in-addr.arpa.", RecordType::PTR, ResponseCode::NoError, [1, 0, 0]),
        ] {
            let (reply, _) = answer(&state, &question(name, kind, None), Transport::Udp).unwrap();
            let found = [reply.answers.len(), reply.authorities.len(), reply.additionals.len()];
            assert_eq!((reply.metadata.response_code, found), (code, counts), "{name} {kind}");
            assert!(reply.metadata.authoritative && reply.metadata.recursion_desired && reply.metadata.id == 7);
            assert_eq!(reply.queries[0].name().to_ascii(), name, "the question is in it as it was written");
        }
        for name in ["example.org.", "notconsul.", "9.9.0.10.in-addr.arpa.", "."] {
            assert!(answer(&state, &question(name, RecordType::A, None), Transport::Udp).is_none(), "{name} is outside the zone");
        }
        let (reply, _) = answer(&state, &question("far.consul.", RecordType::A, None), Transport::Udp).unwrap();
        assert!(matches!(&reply.answers[0].data, RData::CNAME(name) if name.0.to_ascii() == "example.org."));
    }

    #[test]
    fn aliases_are_followed_inside_the_zone_and_loops_end() {
        let mut state = state(1);
        let aliases = [
            ("one", "Web.Service.Consul."),
            ("two", "one.consul"),
            ("host", "n1.node.dc1.consul"),
            ("six", "2001:db8::1"),
            ("to-six", "six.service.consul"),
            ("out", "far.consul"),
            ("ping", "pong.consul"),
            ("pong", "ping.consul"),
            ("dead", "none.consul"),
            ("mixed", "10.0.2.1"),
            ("mixed", "one.consul"),
            ("spare", "host.consul"),
            ("spare", "none.consul"),
        ];
        let service = |(id, (name, address)): (usize, (&str, &str))| {
            let (node, id) = ("N1".to_owned(), format!("a{id:02}"));
            Change::set(Entry::Service(Service { node, id, name: name.into(), address: address.into(), ..Service::default() }))
        };
        state.apply(2, &aliases.into_iter().enumerate().map(service).collect::<Vec<_>>());
        for (name, kind, expected) in [
            ("two", RecordType::A, "one.consul. web.service.consul. 10.0.1.0"),
            ("two", RecordType::AAAA, "one.consul. web.service.consul."),
            ("two", RecordType::CNAME, "one.consul."),
            ("two", RecordType::SRV, "1 1 0 one.consul. web.service.consul. 10.0.1.0"),
            ("host", RecordType::A, "n1.node.dc1.consul. 10.0.0.1"),
            ("to-six", RecordType::AAAA, "six.service.consul. 2001:db8::1"),
            ("to-six", RecordType::SRV, "1 1 0 six.service.consul. 2001:db8::1"),
            ("out", RecordType::A, "far.consul. example.org."),
            ("ping", RecordType::A, "pong.consul."),
            ("dead", RecordType::A, "none.consul."),
            ("mixed", RecordType::A, "10.0.2.1"),
            ("spare", RecordType::A, "host.consul. n1.node.dc1.consul. 10.0.0.1"),
        ] {
            let (reply, _) = answer(&state, &question(&format!("{name}.consul."), kind, None), Transport::Udp).unwrap();
            let records: Vec<_> = reply.answers.iter().chain(&reply.additionals).collect();
            let data: Vec<_> = records.iter().map(|record| record.data.to_string().to_lowercase()).collect();
            assert_eq!(data.join(" "), expected, "{name} {kind}");
            for (owner, before) in records.iter().skip(1).map(|record| record.name.to_ascii().to_lowercase()).zip(&data) {
                assert!(before.ends_with(&owner), "{name} {kind}: {owner} does not follow {before}");
            }
        }
    }

    #[test]
    fn an_oversized_reply_is_truncated_and_flagged() {
        let state = state(200);
        for (payload, transport, limit) in
            [(None, Transport::Udp, 512), (Some(4096), Transport::Udp, 1232), (None, Transport::Tcp, 65_535)]
        {
            let (reply, length) = answer(&state, &question("web.consul.", RecordType::A, payload), transport).unwrap();
            let whole = transport == Transport::Tcp;
            assert_eq!(
                (reply.metadata.truncation, reply.answers.len() == 200, reply.edns.is_some()),
                (!whole, whole, payload.is_some())
            );
            assert!(length <= limit && (whole || length + 16 > limit), "{length} of {limit}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80), tail in "[a-z_.]{0,20}") {
            let state = state(3);
            drop(answer(&state, &bytes, Transport::Udp));
            if let Ok(name) = Name::from_ascii(format!("{tail}.consul.")) {
                let mut question = question("consul.", RecordType::A, Some(1232));
                question.splice(12..20, name.iter().flat_map(|label| [&[label.len() as u8][..], label].concat()).chain([0]));
                drop(answer(&state, &question, Transport::Udp));
            }
        }
    }
}
