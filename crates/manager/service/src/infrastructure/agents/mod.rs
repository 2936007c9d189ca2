//! The manager's connections to the agents: one client per server, created on first use.

mod callbacks;
mod delays;
mod host_ports;
mod host_routes;
mod image_grants;
mod lease_extensions;
mod propagation;
mod reboot_needs;
pub mod sync_relay;

pub use callbacks::Callbacks;
pub use delays::ServerDelays;
pub use image_grants::{ImageGrant, ImageGrants};
pub use propagation::SentRevision;

use api::{ClusterState, Error, Name, Result, cluster::server::ServerSpec, path};
use base::sync::IgnorePoison as _;
use cluster::Cluster;
use propagation::SentRevisions;
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
};
use wire::{client::Client, identity::LiveIdentity};

/// The handle through which the manager calls agents. Cheap to clone.
#[derive(Clone)]
pub struct Agents {
    cluster: Cluster,
    identity: LiveIdentity,
    clients: Arc<Mutex<HashMap<Name, (Route, Client)>>>,
    /// The callback connections for servers that accept no inbound connection.
    pub calls: Arc<Callbacks>,
    pub(crate) images: Arc<ImageGrants>,
    sent: Arc<SentRevisions>,
    pub(crate) delays: ServerDelays,
    pub(crate) extensions: lease_extensions::LeaseExtensions,
}

/// How an agent is reached.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Route {
    address: SocketAddr,
    is_direct: bool,
}

impl Agents {
    /// Creates a handle whose clients authenticate with the manager's identity.
    pub fn new(cluster: &Cluster, identity: impl Into<LiveIdentity>) -> Self {
        let (cluster, identity) = (cluster.clone(), identity.into());
        let (clients, calls, images, sent, delays, extensions) = Default::default();
        Self { cluster, identity, clients, calls, images, sent, delays, extensions }
    }

    /// Returns the client for the agent of the server with this name.
    pub fn of(&self, state: &ClusterState, server: &Name) -> Result<Client> {
        let spec = state.servers.get(server).ok_or_else(|| admit::container::no_server(state, server))?;
        self.client(spec).map_err(|error| with_server_name(server, error))
    }

    /// Chooses the server for work that any server could do: the requested one, else the manager's own.
    pub fn choose_server<'a>(&self, state: &'a ClusterState, requested: Option<&Name>) -> Result<&'a ServerSpec> {
        let name = requested.unwrap_or(self.cluster.server());
        admit::container::check_server_alive(state, name)?;
        state.servers.get(name).map(AsRef::as_ref).ok_or_else(|| admit::container::no_server(state, name))
    }

    /// Returns the client for a server's agent.
    pub fn client(&self, server: &ServerSpec) -> Result<Client> {
        let address = SocketAddr::new(server.address, path::AGENT_PORT);
        let route = Route { address, is_direct: server.accepts_inbound() };
        let mut clients = self.clients.lock().ignore_poison();
        if let Some((known, client)) = clients.get(&server.name)
            && *known == route
        {
            return Ok(client.clone());
        }
        let client = match route.is_direct {
            true => Client::tls_to_known(address, &self.identity, &server.name)?,
            false => self.callback_client(address, &server.name)?,
        };
        clients.insert(server.name.clone(), (route, client.clone()));
        // Drop the clients of deleted servers. The condition avoids a scan for each new client of a large cluster.
        let state = self.cluster.state();
        if clients.len() > state.servers.len() {
            clients.retain(|name, _| state.servers.contains_key(name));
        }
        Ok(client)
    }

    /// Returns a new client for the manager on a server.
    pub(crate) fn manager_client(&self, server: &ServerSpec) -> Result<Client> {
        Client::tls_to_manager(SocketAddr::new(server.address, path::MANAGER_PORT), &self.identity, Some(server.name.clone()))
    }

    fn callback_client(&self, address: SocketAddr, server: &Name) -> Result<Client> {
        let (calls, name) = (Arc::clone(&self.calls), server.clone());
        Client::with_dialer(address, &self.identity, server, move || {
            let (calls, name) = (Arc::clone(&calls), name.clone());
            async move { calls.dial(&name).await }
        })
    }
}

/// Returns the address at which agents and joining servers reach this manager, whose API listens on `port`.
pub fn manager_address(cluster: &Cluster, port: u16) -> Result<SocketAddr> {
    let address = cluster.state().servers.get(cluster.server()).map(|server| SocketAddr::new(server.address, port));
    address.ok_or_else(|| Error::failed("this manager is not a server of its own cluster"))
}

/// Adds the server's name to the error if its agent was unreachable.
pub fn with_server_name(server: &Name, error: Error) -> Error {
    if error.kind == api::Kind::Unreachable {
        Error { message: format!("server {server} does not answer"), details: vec![error.message], ..error }
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use wire::identity::{Authority, Subject};

    #[tokio::test]
    async fn the_clients_of_deleted_servers_do_not_accumulate() {
        let cluster = cluster::sample::cluster().await;
        let [kept, deleted, added] = ["s1", "s2", "s3"].map(|name| name.parse::<Name>().unwrap());
        let identity = Authority::create("home").unwrap().issue(&Subject::Server(kept.clone()), Duration::from_secs(60), &[]);
        let agents = Agents::new(&cluster, identity.unwrap());
        for server in [&kept, &deleted] {
            assert!(agents.of(&cluster.state(), server).is_ok());
        }
        cluster.cache().update(|cached| {
            let mut server = cached.state.servers.remove(&deleted).unwrap();
            Arc::make_mut(&mut server).name = added.clone();
            cached.state.servers.insert(added.clone(), server);
        });
        assert!(agents.of(&cluster.state(), &added).is_ok());
        let clients = agents.clients.lock().unwrap();
        assert_eq!([kept, deleted, added].map(|server| clients.contains_key(&server)), [true, false, true]);
    }
}
