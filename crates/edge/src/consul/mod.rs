//! An endpoint of service discovery: answers as a Consul agent would, over HTTP and DNS, from a replica of what the manager knows.
//!
//! Reads are answered at once, also while the manager is away. Writes that come at the same time go to the manager together, and are
//! answered when the replica has them: who has written finds what was written. Any number of endpoints say the same, and lose nothing when
//! they end.

mod api;
mod dns_interface;
mod external;
mod prober;
mod replica;
mod writer;

use crate::dns::Upstreams;
use ::api::{Error, Result};
use base::supervise::Scope;
use discovery::{Batch, Command, Outcome};
pub use external::{Access, ExternalConsul};
use futures_util::{future::BoxFuture, stream::BoxStream};
use ipnet::IpNet;
use replica::Replica;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use writer::Writer;

/// Where the one true state is.
pub trait Upstream: Send + Sync + 'static {
    /// Decides commands in this order; they are on the disk when it returns.
    fn submit(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<Vec<Outcome>>>;

    /// Everything newer than what an endpoint has seen, or everything. It ends when the manager is away.
    fn follow(&self, after: u64) -> BoxStream<'static, Result<Batch>>;
}

/// How an endpoint answers.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where it listens. It need not be there yet.
    pub address: IpAddr,
    /// The node that services are on which are registered with this endpoint's agent API. Endpoints of one name are one agent, whichever
    /// is asked.
    pub node: String,
    /// What Consul calls the cluster, as in `dc1`.
    pub datacenter: String,
    /// What names end in, as in `consul`.
    pub domain: String,
    /// TCP port of the HTTP API.
    pub http: u16,
    /// Ports of DNS, UDP and TCP.
    pub dns: Vec<u16>,
    /// Who knows other names.
    pub resolvers: Upstreams,
    /// Only these clients, and this machine, may ask for other names.
    pub clients: Vec<IpNet>,
    /// A Consul that services are exchanged with.
    pub external: Option<ExternalConsul>,
}

/// TCP port of Consul's HTTP API.
pub const HTTP_PORT: u16 = ::api::path::CONSUL_PORT;
/// Ports of DNS: the usual one, and Consul's own.
pub const DNS_PORTS: [u16; 2] = [53, 8600];

/// What all parts of an endpoint share.
struct Endpoint {
    options: Options,
    replica: Arc<Replica>,
    writer: Writer,
}

/// Answers until the scope ends. Back once it listens.
pub async fn serve(options: Options, upstream: Arc<dyn Upstream>, scope: &Scope) -> Result<()> {
    let replica = Arc::new(Replica::default());
    scope.component("replica", Arc::clone(&replica).follow(Arc::clone(&upstream)));
    let writer = Writer::start(upstream, Arc::clone(&replica), scope);
    let endpoint = Arc::new(Endpoint { options, replica, writer });
    dns_interface::serve(&endpoint, scope)?;
    api::serve(&endpoint, scope)?;
    prober::start(&endpoint, scope);
    external::start(&endpoint, scope);
    Ok(())
}

fn cannot_listen(address: SocketAddr, error: &dyn std::error::Error) -> Error {
    Error::from_chain(::api::Kind::Failed, format!("the endpoint cannot listen at {address}"), error)
}
