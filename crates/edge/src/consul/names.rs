//! Names: what an endpoint answers over DNS. What a name means is decided by `discovery`; here it becomes records.

mod cache;
mod records;
mod zone;

use super::{Endpoint, cannot_listen};
use crate::dns::{
    alias,
    forward::Forwarder,
    question::{Question, Transport, Verdict, refusal},
    serve::{Answers, start},
    sockets,
};
use api::Result;
use base::supervise::Scope;
use cache::Cache;
use hickory_proto::op::ResponseCode;
use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use zone::{Asked, What, Zone};

/// Counters of turns. Names share them by their letters, which is harmless.
const TURNS: usize = 256;

/// Who answers questions about names.
struct Names {
    endpoint: Arc<Endpoint>,
    zone: Zone,
    forwarder: Forwarder,
    cache: Cache,
    turns: [AtomicUsize; TURNS],
}

/// Listens at all ports for names.
pub fn serve(endpoint: &Arc<Endpoint>, scope: &Scope) -> Result<()> {
    let options = &endpoint.options;
    let own: Vec<_> = options.dns.iter().map(|port| SocketAddr::new(options.address, *port)).collect();
    let names = Arc::new(Names {
        endpoint: Arc::clone(endpoint),
        zone: Zone::new(&options.domain, &options.datacenter),
        forwarder: Forwarder::new(options.resolvers.clone(), own.clone()),
        cache: Cache::default(),
        turns: [const { AtomicUsize::new(0) }; TURNS],
    });
    for address in own {
        let (udp, tcp, _) = sockets(address).map_err(|error| cannot_listen(address, &error))?;
        start(udp, tcp, &names, scope).map_err(|error| cannot_listen(address, &error))?;
    }
    Ok(())
}

impl Answers for Names {
    fn judge(&self, bytes: &[u8], how: Transport, from: IpAddr) -> Verdict {
        let question = match Question::read(bytes) {
            Ok(question) => question,
            Err(verdict) => return verdict,
        };
        let state = self.endpoint.replica.now();
        let Some(what) = self.zone.meant(&state, &question) else { return self.elsewhere(bytes, from) };
        if state.index() == 0 {
            return Verdict::Reply(refusal(bytes, ResponseCode::ServFail));
        }
        let turn = self.turn(&what);
        let reply = self.zone.reply(&state, &Asked { question: &question, how, what }, turn);
        if alias::leads_elsewhere(&reply) && self.is_client(from) { Verdict::Alias(reply) } else { Verdict::Reply(reply) }
    }

    fn forwarder(&self) -> &Forwarder {
        &self.forwarder
    }

    fn heard(&self, question: &[u8], reply: &[u8]) {
        self.cache.keep(question, reply, base::env::instant());
    }
}

impl Names {
    /// Others are asked for clients of ours only.
    fn is_client(&self, from: IpAddr) -> bool {
        let from = from.to_canonical();
        from.is_loopback() || self.endpoint.options.clients.iter().any(|range| range.contains(&from))
    }

    fn elsewhere(&self, question: &[u8], from: IpAddr) -> Verdict {
        if !self.is_client(from) {
            return Verdict::Reply(refusal(question, ResponseCode::Refused));
        }
        self.cache.find(question, base::env::instant()).map_or(Verdict::Forward, Verdict::Reply)
    }

    /// With which instance an answer begins: another each time.
    fn turn(&self, what: &What) -> usize {
        let What::Name(name) = what else { return 0 };
        let letters = name.bytes().fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
        self.turns[letters % TURNS].fetch_add(1, Ordering::Relaxed)
    }
}
