//! A service discovery endpoint. It serves Consul's HTTP API and DNS interface from a replica of the manager's discovery state.
//!
//! Reads are answered locally, even while the manager is unreachable. Concurrent writes are sent to the manager in one batch, and
//! are answered once the replica has applied them, so a client reads its own writes. All endpoints serve the same data, and none
//! loses anything when it stops.

mod api;
mod dns_interface;
mod external;
mod prober;
mod replica;
mod writer;

use crate::dns::Upstreams;
use base::supervise::Scope;
use discovery::{Batch, Command, Outcome};
pub use external::{Access, ExternalConsul};
use futures_util::{future::BoxFuture, stream::BoxStream};
use ipnet::IpNet;
use model::{Error, Result};
use replica::Replica;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use writer::Writer;

/// The connection to the manager, which holds the authoritative discovery state.
pub trait Upstream: Send + Sync + 'static {
    /// Sends commands to the manager, which decides them in order. Their changes are on disk when this returns.
    fn submit(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<Vec<Outcome>>>;

    /// Streams the changes since the index `after`, or the full state if those are not available. The stream ends when the
    /// manager becomes unreachable.
    fn follow(&self, after: u64) -> BoxStream<'static, Result<Batch>>;
}

/// The configuration of a discovery endpoint.
#[derive(Clone, Debug)]
pub struct Options {
    /// The address to listen on. It need not be assigned to an interface yet.
    pub address: IpAddr,
    /// The node name under which services are registered through this endpoint's agent API. Endpoints with the same node name act
    /// as one Consul agent.
    pub node: String,
    /// The Consul datacenter name of the cluster, such as `dc1`.
    pub datacenter: String,
    /// The DNS domain of service names, such as `consul`.
    pub domain: String,
    /// The TCP port of the HTTP API.
    pub http: u16,
    /// The ports on which DNS is served, over both UDP and TCP.
    pub dns: Vec<u16>,
    /// The upstream resolvers for names outside the discovery domain.
    pub resolvers: Upstreams,
    /// The client ranges, besides this machine, that may resolve names outside the discovery domain.
    pub clients: Vec<IpNet>,
    /// An external Consul that services are synchronised with.
    pub external: Option<ExternalConsul>,
}

/// The TCP port of Consul's HTTP API.
pub const HTTP_PORT: u16 = model::path::CONSUL_PORT;
/// The ports that an endpoint serves DNS on: the standard one, and Consul's own.
pub const DNS_PORTS: [u16; 2] = [53, 8600];

/// The state that all tasks of an endpoint share.
struct Endpoint {
    options: Options,
    replica: Arc<Replica>,
    writer: Writer,
}

/// Starts an endpoint, which runs until `scope` ends. Returns as soon as it is listening.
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
    Error::from_chain(model::Kind::Failed, format!("the endpoint cannot listen at {address}"), error)
}
