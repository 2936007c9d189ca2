//! Removes dead backends from the answers of discovery endpoints, whose catalog is not updated while the manager is down. It
//! performs no I/O.

use hickory_proto::{
    op::Message,
    rr::{RData, Record},
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// Returns the reply without the A records of these addresses, and without the SRV records that point to them. Returns `None` if
/// nothing would change or no backend would be left.
pub fn remove(reply: &[u8], addresses: &BTreeSet<Ipv4Addr>) -> Option<Vec<u8>> {
    let mut message = Message::from_vec(reply).ok()?;
    let is_withheld = |record: &Record| matches!(&record.data, RData::A(address) if addresses.contains(&address.0));
    let (gone, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut message.additionals).into_iter().partition(is_withheld);
    let leads_to_withheld =
        |record: &Record| matches!(&record.data, RData::SRV(service) if gone.iter().any(|host| host.name == service.target));
    let before = message.answers.len();
    message.answers.retain(|record| !is_withheld(record) && !leads_to_withheld(record));
    message.additionals = kept;
    let has_backend = message.answers.iter().any(|record| matches!(record.data, RData::A(_) | RData::SRV(_)));
    if message.answers.len() == before || !has_backend {
        return None;
    }
    // The DNS library may compress names less than the endpoint did, so check that the reply still fits the client's size limit.
    message
        .to_vec()
        .ok()
        .filter(|bytes| bytes.len() <= reply.len().max(usize::from(super::question::SAFE_UDP_LEN.min(message.max_payload()))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::{
        op::{MessageType, OpCode},
        rr::{Name, rdata::SRV},
    };

    fn name(text: &str) -> Name {
        Name::from_ascii(text).unwrap()
    }

    fn address(owner: &str, host: u8) -> Record {
        Record::from_rdata(name(owner), 0, RData::A(Ipv4Addr::new(10, 0, host, 2).into()))
    }

    fn filtered(answers: &[Record], additionals: &[Record], hosts: &[u8]) -> Option<(Vec<Record>, Vec<Record>)> {
        let mut message = Message::new(7, MessageType::Response, OpCode::Query);
        (message.answers, message.additionals) = (answers.to_vec(), additionals.to_vec());
        let withheld = hosts.iter().map(|host| Ipv4Addr::new(10, 0, *host, 2)).collect();
        let message = Message::from_vec(&remove(&message.to_vec().unwrap(), &withheld)?).unwrap();
        Some((message.answers, message.additionals))
    }

    #[test]
    fn withheld_addresses_are_removed_unless_none_would_be_left() {
        let all = [address("web.service.consul.", 1), address("web.service.consul.", 2)];
        assert_eq!(filtered(&all, &[], &[1]), Some((vec![all[1].clone()], Vec::new())));
        assert_eq!(filtered(&all, &[], &[3]), None);
        assert_eq!(filtered(&all, &[], &[1, 2]), None);
    }

    #[test]
    fn an_srv_record_is_removed_with_the_address_of_its_target() {
        let service = |target| Record::from_rdata(name("web.service.consul."), 0, RData::SRV(SRV::new(1, 1, 80, name(target))));
        let services = [service("a.addr.consul."), service("b.addr.consul.")];
        let hosts = [address("a.addr.consul.", 1), address("b.addr.consul.", 2)];
        assert_eq!(filtered(&services, &hosts, &[2]), Some((vec![services[0].clone()], vec![hosts[0].clone()])));
    }
}
