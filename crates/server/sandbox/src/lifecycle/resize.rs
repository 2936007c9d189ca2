//! Adds servers to a running sandbox for a fleet, and removes them again.

use crate::{
    OUTSIDE,
    error::{Result, SandboxError},
    layout::MAX_SERVERS,
    lifecycle::{
        create::{SWITCH, Sandbox},
        teardown,
    },
    state::{Link, Server, ServerInfo, State},
};
use model::{Error, Name};

impl Sandbox {
    /// Adds a server for a cluster and powers it on. It runs only its init process. A server that was added for the same cluster
    /// under this name is returned as it is.
    pub fn add_server(&self, name: &Name, cluster: &str) -> Result<ServerInfo> {
        let _lock = self.layout.lock()?;
        let (mut state, name) = (State::load(&self.layout)?, name.as_str());
        match state.servers.iter().find(|server| server.name == name) {
            Some(known) if known.added_for.as_deref() == Some(cluster) => return Ok(known.info()),
            None if name != SWITCH && name != OUTSIDE => {}
            _ => return Err(SandboxError::Name(Error::conflict(format!("the sandbox uses the name {name} already")))),
        }
        let index = (1..=MAX_SERVERS).find(|index| state.servers.iter().all(|server| server.index != *index));
        let index = index.ok_or(SandboxError::Count { asked: MAX_SERVERS + 1, most: MAX_SERVERS })?;
        let server = Server { name: name.to_owned(), index, init: None, link: Link::Whole, added_for: Some(cluster.to_owned()) };
        state.servers.push(server.clone());
        state.servers.sort_by_key(|server| server.index);
        // The server is recorded before it exists, so that it can be removed whatever happens next.
        state.save(&self.layout)?;
        let run = self.layout.server(name).join("run");
        std::fs::create_dir_all(&run).map_err(SandboxError::io(format!("make {}", run.display())))?;
        self.power_on(state, &server)?;
        Ok(State::load(&self.layout)?.server(&self.layout, name)?.info())
    }

    /// Returns the servers that were added for a cluster.
    pub fn added_servers(&self, cluster: &str) -> Result<Vec<ServerInfo>> {
        let all = State::load(&self.layout)?.servers;
        Ok(all.iter().filter(|server| server.added_for.as_deref() == Some(cluster)).map(Server::info).collect())
    }

    /// Removes a server that was added for a cluster, with its disk. Succeeds if there is no such server.
    pub fn remove_server(&self, name: &str, cluster: &str) -> Result<()> {
        let _lock = self.layout.lock()?;
        let mut state = State::load(&self.layout)?;
        let is_meant = |server: &Server| server.name == name && server.added_for.as_deref() == Some(cluster);
        let Some(at) = state.servers.iter().position(is_meant) else { return Ok(()) };
        self.power_off(&state.servers.remove(at))?;
        teardown::remove_dir(&self.layout.server(name))?;
        state.save(&self.layout)
    }
}
