//! HTTP clients for the agents' APIs, one per server, created on first use.

mod callbacks;

use api::{Error, Name, Result, cluster::server::ServerSpec, path};
use base::sync::IgnorePoison as _;
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
};
use wire::{client::Client, identity::Identity};

/// A cache of one API client per agent.
pub struct Agents {
    identity: Identity,
    clients: Mutex<HashMap<Name, (Route, Client)>>,
    /// The callback connections for servers that accept no inbound connection.
    pub calls: Arc<callbacks::Callbacks>,
}

/// How an agent is reached.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Route {
    address: SocketAddr,
    is_direct: bool,
}

impl Agents {
    /// Creates an empty cache whose clients authenticate with the manager's identity.
    pub fn new(identity: Identity) -> Self {
        Self { identity, clients: Mutex::default(), calls: Arc::default() }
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
        Ok(client)
    }

    fn callback_client(&self, address: SocketAddr, server: &Name) -> Result<Client> {
        let (calls, name) = (Arc::clone(&self.calls), server.clone());
        Client::with_dialer(address, &self.identity, server, move || {
            let (calls, name) = (Arc::clone(&calls), name.clone());
            async move { calls.dial(&name).await }
        })
    }
}

/// Adds the server's name to the error if its agent was unreachable.
pub fn with_server_name(server: &Name, error: Error) -> Error {
    if error.kind == api::Kind::Unreachable {
        Error { message: format!("server {server} does not answer"), details: vec![error.message], ..error }
    } else {
        error
    }
}
