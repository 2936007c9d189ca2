//! Answers a query from the cluster's zone, or decides that it must be forwarded or held. It performs no I/O.

use super::{
    question::{Question, Transport, Uncovered, Verdict, error_reply},
    reply::{NXDOMAIN, Owner, Reply, Section, encode_name, kind, matches_type},
    zone::{Content, Zone, ZoneLookup},
};
use hickory_proto::op::ResponseCode;
use std::{net::IpAddr, sync::Arc};

/// Parses one query, and decides whether to answer, forward, hold or ignore it.
pub fn handle_query(zone: &Zone, bytes: &[u8], transport: Transport) -> Verdict {
    let question = match Question::parse(bytes) {
        Ok(question) => question,
        Err(verdict) => return verdict,
    };
    if let Some(verdict) = zone.answer_vservice(&question, transport) {
        return verdict;
    }
    let place = match zone.find(&question) {
        ZoneLookup::Elsewhere if is_single_label(&question) => zone.find_single_label(&question.name),
        place => place,
    };
    match place {
        ZoneLookup::Elsewhere => Verdict::Forward,
        ZoneLookup::Uncovered(uncovered) => Verdict::Hold(uncovered),
        ZoneLookup::NotReady => Verdict::Reply(error_reply(bytes, ResponseCode::ServFail)),
        ZoneLookup::Unknown => Verdict::Reply(respond(zone, &question, transport, None)),
        ZoneLookup::Known(content) => Verdict::Reply(respond(zone, &question, transport, Some(&content))),
    }
}

/// Like [`handle_query`], for one client. A client in an internal network must not send data out through outside DNS servers.
pub fn handle_client(zone: Arc<Zone>, client: IpAddr, bytes: &[u8], transport: Transport) -> Verdict {
    let zone = zone.for_client(client);
    match handle_query(&zone, bytes, transport) {
        Verdict::Forward if zone.is_internal(client) => Verdict::Reply(error_reply(bytes, ResponseCode::ServFail)),
        Verdict::Alias(reply) if zone.is_internal(client) => Verdict::Reply(reply),
        Verdict::Hold(key) if zone.is_internal(client) => Verdict::Hold(Uncovered { may_be_external: false, ..key }),
        verdict => verdict,
    }
}

/// Whether the query asks for the addresses of a single-label name. Such a name can only belong to the cluster or the local
/// network.
pub fn is_single_label(question: &Question<'_>) -> bool {
    matches!(question.kind, kind::A | kind::AAAA) && !question.name.is_empty() && !question.name.contains('.')
}

/// Builds an authoritative reply. Without `content`, the reply is `NXDOMAIN`.
fn respond(zone: &Zone, question: &Question<'_>, transport: Transport, content: Option<&Content<'_>>) -> Vec<u8> {
    let mut reply = match Reply::start(question, transport) {
        Ok(reply) => reply,
        Err(whole) => return whole,
    };
    let wanted = question.kind;
    match content {
        None => reply.set_code(NXDOMAIN),
        Some(Content::Addresses(addresses, turn)) if matches_type(wanted, kind::A) || wanted == kind::AAAA => {
            zone.select(addresses, *turn, wanted == kind::AAAA, |address| {
                let address = zone.address_for_client(address);
                if matches_type(wanted, kind::A) {
                    reply.add_address(Section::Answer, Owner::Question, address.into());
                }
                if matches_type(wanted, kind::AAAA)
                    && let Some(address) = zone.ipv6(address)
                {
                    reply.add_address(Section::Answer, Owner::Question, address.into());
                }
                !reply.is_truncated()
            });
        }
        Some(Content::Pointer(to)) if matches_type(wanted, kind::PTR) => {
            let to = zone.name_for_client(to);
            reply.add(Section::Answer, Owner::Question, kind::PTR, &encode_name(&format!("{to}.{}", zone.domain())));
        }
        Some(Content::Apex) if matches_type(wanted, kind::SOA) => reply.add_authority(Section::Answer, zone.domain()),
        Some(_) => {}
    }
    if reply.is_empty() {
        reply.add_authority(Section::Authority, zone.domain());
    }
    reply.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::TTL;
    use hickory_proto::{
        op::{Edns, Message, MessageType, OpCode, Query},
        rr::{Name, RecordType},
    };
    use model::assignment::{NameTable, StackMember};
    use proptest::prelude::*;
    use std::{net::Ipv4Addr, sync::Arc};

    fn zone(count: u8) -> Zone {
        let names = model::OrdMap::unit("web".to_owned(), (0..count).map(|i| Ipv4Addr::new(10, 88, 1, i)).collect());
        let zone = Zone::new("internal", "10.88.0.0/16".parse().unwrap());
        zone.with_names(Arc::new(NameTable { names, ..NameTable::default() }))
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

    fn reply(zone: &Zone, bytes: &[u8], transport: Transport) -> (Message, usize) {
        match handle_query(zone, bytes, transport) {
            Verdict::Reply(bytes) => (Message::from_vec(&bytes).unwrap(), bytes.len()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn replies_depend_on_the_name_and_record_type() {
        let zone = zone(2);
        for (name, kind, code, answers, authorities) in [
            ("web.internal.", RecordType::A, ResponseCode::NoError, 2, 0),
            ("web.internal.", RecordType::ANY, ResponseCode::NoError, 2, 0),
            ("web.internal.", RecordType::AAAA, ResponseCode::NoError, 0, 1),
            ("nope.internal.", RecordType::A, ResponseCode::NXDomain, 0, 1),
            ("internal.", RecordType::SOA, ResponseCode::NoError, 1, 0),
            ("internal.", RecordType::A, ResponseCode::NoError, 0, 1),
            ("1.1.88.10.in-addr.arpa.", RecordType::PTR, ResponseCode::NoError, 1, 0),
            ("1.1.88.10.IN-ADDR.ARPA.", RecordType::PTR, ResponseCode::NoError, 1, 0),
            ("9.1.88.10.in-addr.arpa.", RecordType::PTR, ResponseCode::NXDomain, 0, 1),
            ("1.88.10.in-addr.arpa.", RecordType::SOA, ResponseCode::NoError, 0, 1),
            ("web.", RecordType::A, ResponseCode::NoError, 2, 0),
            ("WEB.", RecordType::AAAA, ResponseCode::NoError, 0, 1),
        ] {
            let (reply, _) = reply(&zone, &question(name, kind, None), Transport::Udp);
            let seen = (reply.metadata.response_code, reply.answers.len(), reply.authorities.len());
            assert_eq!(seen, (code, answers, authorities), "{name} {kind}");
            assert!(reply.metadata.authoritative && reply.metadata.recursion_desired && reply.metadata.id == 7);
            assert!(reply.all_sections().all(|record| record.ttl == TTL));
        }
        for (name, kind) in
            [("example.org.", RecordType::A), ("nope.", RecordType::A), ("web.", RecordType::NS), (".", RecordType::A)]
        {
            assert_eq!(handle_query(&zone, &question(name, kind, None), Transport::Udp), Verdict::Forward, "{name} {kind}");
        }
    }

    #[test]
    fn addresses_of_networks_with_ipv6_have_aaaa_and_ptr_records() {
        let names = model::OrdMap::unit("web".to_owned(), vec![[10, 9, 0, 5].into(), [10, 9, 1, 5].into()]);
        let ipv6 = [("10.9.0.0/24".parse().unwrap(), model::network::ipv6::Prefix("fd00::/64".parse().unwrap()))].into();
        let zone = zone(0).with_names(Arc::new(NameTable { names, ipv6, ..NameTable::default() }));
        let ask = |name: &str, kind| reply(&zone, &question(name, kind, None), Transport::Udp).0;
        let data = |message: Message| message.answers.iter().map(|record| record.data.to_string()).collect::<Vec<_>>();
        let arpa = |address: &str| Name::from(address.parse::<std::net::Ipv6Addr>().unwrap()).to_ascii();
        assert_eq!(data(ask("web.internal.", RecordType::AAAA)), ["fd00::a09:5"]);
        assert_eq!(data(ask(&arpa("fd00::a09:5"), RecordType::PTR)), ["web.internal."]);
        assert_eq!(ask(&arpa("fd00::a09:6"), RecordType::PTR).metadata.response_code, ResponseCode::NXDomain);
        assert_eq!(handle_query(&zone, &question(&arpa("fd01::a09:5"), RecordType::PTR, None), Transport::Udp), Verdict::Forward);
    }

    /// Returns a zone with a cluster-wide `db` and `cache`, and the stacks `shop` and `blog`. The client 10.88.1.5 is in `shop`,
    /// and has the address 172.20.0.5 too. The client 10.88.1.6 is in `blog`.
    fn zone_with_stacks() -> Arc<Zone> {
        let addresses = |list: &str| list.split_whitespace().map(|text| text.parse().unwrap()).collect::<Vec<Ipv4Addr>>();
        let names = |all: &[(&str, &str)]| {
            all.iter().map(|(name, list)| ((*name).to_owned(), addresses(list))).collect::<std::collections::BTreeMap<_, _>>()
        };
        let mut table = NameTable { names: names(&[("db", "10.88.9.1"), ("cache", "10.88.9.2")]).into(), ..NameTable::default() };
        table.names.insert("queue".to_owned(), addresses("10.88.9.3"));
        let shop = [
            ("queue", "172.21.0.8"),
            ("db", "10.88.2.1"),
            ("my_db.example.org", "10.88.2.1"),
            ("cache", ""),
            ("api", "172.20.0.7 172.21.0.7"),
            ("both", "10.88.2.8 172.20.0.8"),
        ];
        table.stacks.insert("shop".parse().unwrap(), names(&shop));
        table.stacks.insert("blog".parse().unwrap(), names(&[("db", "10.88.3.1")]));
        table.networks = vec!["172.20.0.0/24".parse().unwrap(), "172.21.0.0/24".parse().unwrap()];
        for (stack, own) in [("shop", "172.20.0.5 10.88.1.5"), ("blog", "10.88.1.6")] {
            let member = Arc::new(StackMember { stack: stack.parse().unwrap(), addresses: addresses(own) });
            table.members.extend(member.addresses.iter().map(|address| (*address, Arc::clone(&member))));
        }
        Arc::new(zone(0).with_names(Arc::new(table)))
    }

    #[test]
    fn the_names_of_a_stack_are_seen_only_by_its_pods_and_in_its_networks() {
        let zone = zone_with_stacks();
        let ask = |client: &str, name: &str, kind| {
            let seen = Arc::clone(&zone).for_client(client.parse().unwrap());
            let Verdict::Reply(bytes) = handle_query(&seen, &question(name, kind, None), Transport::Udp) else {
                return "forwarded".to_owned();
            };
            let reply = Message::from_vec(&bytes).unwrap();
            let addresses = reply.answers.iter().map(|record| format!(" {}", record.data)).collect::<Vec<_>>().concat();
            format!("{:?}{addresses}", reply.metadata.response_code)
        };
        for (client, name, answer) in [
            ("10.88.1.5", "db.", "NoError 10.88.2.1"),
            ("10.88.1.5", "DB.internal.", "NoError 10.88.2.1"),
            ("10.88.1.5", "db.app.", "NoError 10.88.2.1"),
            ("172.20.0.5", "db.", "NoError 10.88.2.1"),
            ("::ffff:10.88.1.5", "db.", "NoError 10.88.2.1"),
            ("10.88.1.5", "my_db.example.org.", "NoError 10.88.2.1"),
            ("10.88.1.5", "my_db.example.org.internal.", "NoError 10.88.2.1"),
            ("10.88.1.5", "cache.", "NoError"),
            ("10.88.1.5", "cache.internal.", "NoError"),
            ("10.88.1.5", "api.", "NoError 172.20.0.7"),
            ("10.88.1.5", "both.", "NoError 172.20.0.8"),
            ("10.88.1.6", "db.internal.", "NoError 10.88.3.1"),
            ("10.88.1.6", "cache.", "NoError 10.88.9.2"),
            ("10.88.1.6", "api.internal.", "NXDomain"),
            ("10.88.1.6", "my_db.example.org.", "forwarded"),
            ("10.88.1.7", "db.", "NoError 10.88.9.1"),
            ("10.88.1.7", "api.", "forwarded"),
            ("10.88.1.7", "queue.", "NoError 10.88.9.3"),
            ("172.21.0.9", "queue.", "NoError 172.21.0.8"),
            ("172.21.0.9", "api.", "NoError 172.21.0.7"),
            ("172.21.0.9", "api.internal.", "NoError 172.21.0.7"),
            ("172.21.0.9", "my_db.example.org.", "forwarded"),
        ] {
            assert_eq!(ask(client, name, RecordType::A), answer, "{name} for {client}");
        }
        for kind in [RecordType::AAAA, RecordType::MX] {
            assert_eq!(ask("10.88.1.5", "cache.", kind), "NoError", "{kind}");
        }
    }

    #[test]
    fn a_query_from_an_internal_network_is_answered_but_never_forwarded() {
        let networks = vec!["172.20.0.0/24".parse().unwrap(), "172.21.0.0/24".parse().unwrap()];
        let mut table = NameTable { internal: networks[..1].to_vec(), networks, ..NameTable::default() };
        table.names.insert("web".to_owned(), vec![[172, 20, 0, 7].into()]);
        let zone = Arc::new(zone(0).with_names(Arc::new(table)));
        let ask = |client: &str, name: &str| match handle_client(
            Arc::clone(&zone),
            client.parse().unwrap(),
            &question(name, RecordType::A, None),
            Transport::Udp,
        ) {
            Verdict::Reply(bytes) => format!("{:?}", Message::from_vec(&bytes).unwrap().metadata.response_code),
            other => format!("{other:?}"),
        };
        assert_eq!([ask("172.20.0.5", "web."), ask("172.20.0.5", "example.org.")], ["NoError", "ServFail"]);
        assert_eq!(ask("172.21.0.5", "example.org."), "Forward");
    }

    /// Returns a zone whose table covers `web`, `gone` and two addresses. The pod 10.88.1.5 has the address 172.20.0.5 too.
    fn partial_zone() -> Arc<Zone> {
        let covered = Some(["web", "gone", "10.88.1.9", "10.88.1.8"].map(str::to_owned).into());
        let networks = vec!["172.20.0.0/24".parse().unwrap(), "192.168.1.0/24".parse().unwrap()];
        let mut table = NameTable { covered, lans: networks[1..].to_vec(), networks, ..NameTable::default() };
        table.names.insert("web".to_owned(), vec![[172, 20, 0, 7].into(), [192, 168, 1, 7].into()]);
        table.names.insert("c1".to_owned(), vec![[10, 88, 1, 9].into()]);
        Arc::new(zone(0).with_pods(&[vec![[10, 88, 1, 5].into(), [172, 20, 0, 5].into()]]).with_names(Arc::new(table)))
    }

    #[test]
    fn a_partial_table_holds_only_the_queries_that_the_manager_could_answer() {
        let zone = partial_zone();
        for (name, expected) in [
            ("web.internal.", "NoError"),
            ("web.app.", "NoError"),
            ("c1.", "NoError"),
            ("gone.internal.", "NXDomain"),
            ("gone.", "Forward"),
            ("gone.app.", "Forward"),
            ("My_DB.internal.", "my-db"),
            ("web-3.web.internal.", "web-3.web"),
            ("db.", "db or external"),
            ("db.app.", "db or external"),
            ("my_db.app.", "Forward"),
            ("www.example.app.", "Forward"),
            ("example.org.", "Forward"),
            ("example.org.internal.", "NXDomain"),
            ("10.88.1.9.internal.", "NXDomain"),
            ("9.1.88.10.in-addr.arpa.", "NoError"),
            ("8.1.88.10.in-addr.arpa.", "NXDomain"),
            ("7.0.20.172.in-addr.arpa.", "172.20.0.7"),
            ("1.1.168.192.in-addr.arpa.", "192.168.1.1 or external"),
            ("1.2.0.192.in-addr.arpa.", "Forward"),
        ] {
            let seen = match handle_query(&zone, &question(name, RecordType::A, None), Transport::Udp) {
                Verdict::Reply(bytes) => format!("{:?}", Message::from_vec(&bytes).unwrap().metadata.response_code),
                Verdict::Hold(held) => held.key + if held.may_be_external { " or external" } else { "" },
                other => format!("{other:?}"),
            };
            assert_eq!(seen, expected, "{name}");
        }
        assert_eq!(zone.demand().keys(), ["10.88.1.8", "10.88.1.9", "c1", "gone", "web"], "answered keys stay in use");
    }

    #[test]
    fn a_pod_that_a_partial_table_does_not_name_gets_the_addresses_in_its_networks() {
        let seen = partial_zone().for_client([10, 88, 1, 5].into());
        let answers = reply(&seen, &question("web.internal.", RecordType::A, None), Transport::Udp).0.answers;
        assert_eq!(answers.iter().map(|record| record.data.to_string()).collect::<Vec<_>>(), ["172.20.0.7"]);
    }

    #[test]
    fn a_few_answers_for_a_huge_job_are_spread_over_all_its_addresses() {
        let mut table = NameTable::default();
        table.names.insert("web".to_owned(), (0..100_000).map(Ipv4Addr::from_bits).collect());
        let zone = zone(0).with_names(Arc::new(table));
        let tenth = |_| {
            let (reply, _) = reply(&zone, &question("web.internal.", RecordType::A, None), Transport::Udp);
            assert!(reply.metadata.truncation && reply.answers.len() == 30);
            reply.answers[0].data.to_string().parse::<Ipv4Addr>().unwrap().to_bits() / 10_000
        };
        assert_eq!((0..30).map(tenth).collect::<std::collections::BTreeSet<_>>().len(), 10);
        let (whole, length) = reply(&zone, &question("web.internal.", RecordType::A, None), Transport::Tcp);
        assert!(whole.answers.len() > 4_000 && length <= 65_535);
        assert!(zone.demand().keys().is_empty(), "a complete table needs no keys");
    }

    #[test]
    fn an_oversized_reply_is_truncated_and_flagged() {
        let zone = zone(100);
        for (payload, transport, whole, limit) in [
            (None, Transport::Udp, false, 512),
            (Some(600), Transport::Udp, false, 600),
            (Some(4096), Transport::Udp, false, 1232),
            (None, Transport::Tcp, true, 65_535),
        ] {
            let (reply, length) = reply(&zone, &question("web.internal.", RecordType::A, payload), transport);
            assert_eq!(reply.metadata.truncation, !whole);
            assert_eq!(reply.answers.len() == 100, whole);
            assert!(reply.answers.len() > 20 && length <= limit && (whole || length + 16 > limit), "{length} of {limit}");
            assert_eq!(reply.edns.is_some(), payload.is_some());
        }
    }

    #[test]
    fn malformed_queries_get_an_error_code_and_responses_are_ignored() {
        let zone = zone(1);
        let mut bytes = question("web.internal.", RecordType::A, None);
        bytes[2] |= 0x80;
        assert_eq!(handle_query(&zone, &bytes, Transport::Udp), Verdict::Ignore);
        assert_eq!(handle_query(&zone, &bytes[..11], Transport::Udp), Verdict::Ignore);
        let mut update = question("web.internal.", RecordType::A, None);
        update[2] = 5 << 3;
        assert_eq!(reply(&zone, &update, Transport::Udp).0.metadata.response_code, ResponseCode::NotImp);
        let cut = &question("web.internal.", RecordType::A, None)[..20];
        assert_eq!(reply(&zone, cut, Transport::Udp).0.metadata.response_code, ResponseCode::FormErr);
        let whole = question("Web.internal.", RecordType::A, Some(4096));
        for code in [ResponseCode::ServFail, ResponseCode::Refused, ResponseCode::NXDomain] {
            let told = Message::from_vec(&error_reply(&whole, code)).unwrap();
            assert_eq!((told.metadata.response_code, told.queries.len(), told.edns.is_some()), (code, 1, true));
            assert_eq!(told.queries[0].name().to_ascii(), "Web.internal.", "as it was written");
        }
        let none = &[0, 9, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(reply(&zone, none, Transport::Udp).0.metadata.response_code, ResponseCode::FormErr);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let zone = zone(3);
            if let Verdict::Reply(reply) = handle_query(&zone, &bytes, Transport::Udp) {
                prop_assert_eq!(&reply[..2], &bytes[..2]);
                prop_assert!(reply[2] & 0x80 != 0 && reply.len() <= 1232);
            }
        }
    }
}
