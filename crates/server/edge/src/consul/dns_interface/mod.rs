//! The DNS interface of a discovery endpoint. The `discovery` crate resolves names, and this module turns the results into DNS
//! records.

mod cache;
mod records;
mod zone;

use super::{Endpoint, cannot_listen};
use crate::dns::{
    bind_sockets, cname,
    forward::Forwarder,
    question::{Question, Transport, Verdict, error_reply},
    serve::{QueryHandler, start},
};
use base::supervise::Scope;
use cache::Cache;
use hickory_proto::op::ResponseCode;
use model::Result;
use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use zone::{Subject, Zone, ZoneQuery};

/// The number of round-robin counters. Names are assigned to counters by hash, and it is harmless if two names share a counter.
const ROTATION_COUNTERS: usize = 256;

/// The handler for an endpoint's DNS queries.
struct DnsHandler {
    endpoint: Arc<Endpoint>,
    zone: Zone,
    forwarder: Forwarder,
    cache: Cache,
    rotations: [AtomicUsize; ROTATION_COUNTERS],
}

/// Starts serving DNS on all of the endpoint's DNS ports.
pub fn serve(endpoint: &Arc<Endpoint>, scope: &Scope) -> Result<()> {
    let options = &endpoint.options;
    let own: Vec<_> = options.dns.iter().map(|port| SocketAddr::new(options.address, *port)).collect();
    let names = Arc::new(DnsHandler {
        endpoint: Arc::clone(endpoint),
        zone: Zone::new(&options.domain, &options.datacenter),
        forwarder: Forwarder::new(options.resolvers.clone(), own.clone()),
        cache: Cache::default(),
        rotations: [const { AtomicUsize::new(0) }; ROTATION_COUNTERS],
    });
    for address in own {
        let (udp, tcp, _) = bind_sockets(address).map_err(|error| cannot_listen(address, &error))?;
        start(udp, tcp, &names, scope).map_err(|error| cannot_listen(address, &error))?;
    }
    Ok(())
}

impl QueryHandler for DnsHandler {
    fn handle(&self, bytes: &[u8], transport: Transport, from: IpAddr) -> Verdict {
        let question = match Question::parse(bytes) {
            Ok(question) => question,
            Err(verdict) => return verdict,
        };
        let state = self.endpoint.replica.current();
        let Some(subject) = self.zone.subject(&state, &question) else { return self.route_external(bytes, from) };
        if state.index() == 0 {
            return Verdict::Reply(error_reply(bytes, ResponseCode::ServFail));
        }
        let turn = self.next_rotation(&subject);
        let reply = self.zone.reply(&state, &ZoneQuery { question: &question, transport, subject }, turn);
        if cname::has_external_target(&reply) && self.is_client(from) { Verdict::Alias(reply) } else { Verdict::Reply(reply) }
    }

    fn forwarder(&self) -> &Forwarder {
        &self.forwarder
    }

    fn on_forwarded(&self, question: &[u8], reply: &[u8]) {
        self.cache.insert(question, reply, base::env::instant());
    }
}

impl DnsHandler {
    /// Whether queries from this address may be forwarded to upstream resolvers. That is allowed for loopback and the configured
    /// client ranges.
    fn is_client(&self, from: IpAddr) -> bool {
        let from = from.to_canonical();
        from.is_loopback() || self.endpoint.options.clients.iter().any(|range| range.contains(&from))
    }

    fn route_external(&self, question: &[u8], from: IpAddr) -> Verdict {
        if !self.is_client(from) {
            return Verdict::Reply(error_reply(question, ResponseCode::Refused));
        }
        self.cache.find(question, base::env::instant()).map_or(Verdict::Forward, Verdict::Reply)
    }

    /// Returns the round-robin offset for a name and advances it, so that each answer starts with a different instance.
    fn next_rotation(&self, subject: &Subject) -> usize {
        let Subject::Name(name) = subject else { return 0 };
        let letters = name.bytes().fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
        self.rotations[letters % ROTATION_COUNTERS].fetch_add(1, Ordering::Relaxed)
    }
}
