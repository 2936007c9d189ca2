//! The state that a sandbox persists between commands, in one file that is replaced atomically.

use crate::{
    error::{Result, SandboxError},
    layout::{Layout, address},
    process::Process,
};
use serde::{Deserialize, Serialize};
use std::{fmt, fs, net::Ipv4Addr, path::Path};

/// The current version of the state file's format.
const VERSION: u32 = 1;

/// The content of the state file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The version of the file format.
    version: u32,
    /// The machine's boot id (random(4)). After a reboot, the recorded processes are no longer valid.
    boot: String,
    /// The process that holds the underlay's network namespace.
    pub switch: Option<Process>,
    /// The servers, ordered by index.
    pub servers: Vec<Server>,
}

/// The recorded state of one server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Server {
    /// The server's name: `s1`, `s2` and so on, or the name that a fleet has chosen.
    pub name: String,
    /// The server's number, starting at 1.
    pub index: u16,
    /// The server's init process, or `None` while it is powered off.
    pub init: Option<Process>,
    /// The fault on the server's link, if any.
    pub link: Link,
    /// The cluster for which a fleet has added the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added_for: Option<String>,
}

/// The condition of a server's link to the underlay network.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Link {
    /// The link has no fault.
    Whole,
    /// The link is disconnected.
    Cut,
    /// The link delays and loses frames.
    Slow {
        /// The delay that is added to a round trip, in microseconds.
        delay: u64,
        /// The frames lost per million, in each direction.
        loss: u32,
        /// The process that delays and drops the frames, or `None` if the kernel's netem does that.
        relay: Option<Process>,
    },
}

impl State {
    /// Returns the state of a new sandbox whose servers are all powered off.
    pub fn new(servers: u16) -> Self {
        let server = |index| Server { name: format!("s{index}"), index, init: None, link: Link::Whole, added_for: None };
        Self { version: VERSION, boot: boot_id(), switch: None, servers: (1..=servers).map(server).collect() }
    }

    pub fn load(layout: &Layout) -> Result<Self> {
        let broken = |why: String| SandboxError::Broken { name: layout.name.clone(), why };
        let text = match fs::read(layout.state()) {
            Ok(text) => text,
            Err(_) if !layout.dir.is_dir() => {
                return Err(SandboxError::NoSandbox { name: layout.name.clone(), base: layout.base.clone() });
            }
            Err(error) => return Err(broken(format!("its state file: {error}"))),
        };
        let state: Self = serde_json::from_slice(&text).map_err(|e| broken(format!("its state file: {e}")))?;
        if state.version != VERSION {
            return Err(broken(format!("its state file has version {}, not {VERSION}", state.version)));
        }
        if state.boot != boot_id() {
            return Err(broken("the machine was rebooted after the sandbox was created".to_owned()));
        }
        Ok(state)
    }

    /// Replaces the state file.
    pub fn save(&self, layout: &Layout) -> Result<()> {
        let text = serde_json::to_vec_pretty(self).map_err(SandboxError::io("encode the state"))?;
        let fresh = layout.dir.join("state.new");
        fs::write(&fresh, text).map_err(SandboxError::io(format!("write {}", fresh.display())))?;
        fs::rename(&fresh, layout.state()).map_err(SandboxError::io(format!("replace {}", layout.state().display())))
    }

    pub fn server(&self, layout: &Layout, name: &str) -> Result<&Server> {
        let known = || self.servers.iter().map(|s| s.name.as_str()).collect::<Vec<_>>().join(", ");
        let missing = || SandboxError::NoServer { sandbox: layout.name.clone(), server: name.to_owned(), known: known() };
        self.servers.iter().find(|server| server.name == name).ok_or_else(missing)
    }

    /// Applies `change` to the server with this index.
    pub fn change(&mut self, index: u16, change: impl FnOnce(&mut Server)) {
        if let Some(server) = self.servers.iter_mut().find(|server| server.index == index) {
            change(server);
        }
    }

    /// Returns the process that holds the underlay's network namespace. Fails if it has died.
    pub fn switch(&self, layout: &Layout) -> Result<Process> {
        let gone = || SandboxError::Broken { name: layout.name.clone(), why: "its switch has died".to_owned() };
        self.switch.filter(|switch| switch.is_alive()).ok_or_else(gone)
    }

    /// Iterates over all recorded processes: init processes, relays and the switch.
    pub fn processes(&self) -> impl Iterator<Item = Process> {
        let relays = self.servers.iter().filter_map(|server| match server.link {
            Link::Slow { relay, .. } => relay,
            _ => None,
        });
        self.servers.iter().filter_map(|server| server.init).chain(relays).chain(self.switch)
    }
}

impl Server {
    /// Returns the server's init process. Fails if the server is powered off.
    pub fn running(&self) -> Result<Process> {
        self.init.filter(|init| init.is_alive()).ok_or_else(|| SandboxError::Off(self.name.clone()))
    }

    pub fn info(&self) -> ServerInfo {
        let init = self.init.filter(|init| init.is_alive());
        let state = match (init, self.link) {
            (None, _) => ServerState::Down,
            (_, Link::Whole) => ServerState::Up,
            (_, Link::Cut) => ServerState::Cut,
            (_, Link::Slow { .. }) => ServerState::Slow,
        };
        ServerInfo { name: self.name.clone(), state, init: init.map(|init| init.pid), address: address(self.index) }
    }
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// A summary of one sandbox for listings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Info {
    pub name: String,
    /// The reason why the sandbox is broken, if it is. A broken sandbox can only be taken down.
    pub broken: Option<String>,
    /// The sandbox's servers.
    pub servers: Vec<ServerInfo>,
}

/// A summary of one server for listings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ServerInfo {
    pub name: String,
    /// The server's power and link state.
    pub state: ServerState,
    /// The pid of the server's init process on the machine, or `None` while it is powered off.
    pub init: Option<i32>,
    /// The server's address on the underlay.
    pub address: Ipv4Addr,
}

/// The power and link state of a sandbox server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerState {
    /// The server is running, and its link has no fault.
    Up,
    /// The server is running, but its link is disconnected.
    Cut,
    /// The server is running, but its link is slow or lossy.
    Slow,
    /// The server is powered off.
    Down,
}

impl fmt::Display for ServerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Up => "up",
            Self::Cut => "cut",
            Self::Slow => "slow",
            Self::Down => "down",
        })
    }
}

/// Lists the sandboxes in `base`, sorted by name.
pub fn list(base: &Path) -> Result<Vec<Info>> {
    let entries = match fs::read_dir(base) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(SandboxError::io(format!("read {}", base.display()))(error)),
    };
    let names = entries.flatten().filter(|e| e.path().is_dir()).filter_map(|e| e.file_name().into_string().ok());
    let mut found: Vec<Info> = names.filter_map(|name| Layout::new(&name, base).ok()).map(|layout| info(&layout)).collect();
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

fn info(layout: &Layout) -> Info {
    let (broken, servers) = match State::load(layout) {
        Ok(state) => (state.switch(layout).err(), state.servers.iter().map(Server::info).collect()),
        Err(error) => (Some(error), Vec::new()),
    };
    Info { name: layout.name.clone(), broken: broken.map(|error| error.to_string()), servers }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(dir: &Path) -> Layout {
        let layout = Layout::new("a", dir).unwrap();
        fs::create_dir_all(&layout.dir).unwrap();
        layout
    }

    #[test]
    fn comes_back_as_it_was_saved() {
        let dir = tempfile::tempdir().unwrap();
        let layout = layout(dir.path());
        let mut state = State::new(2);
        state.change(2, |server| server.link = Link::Slow { delay: 5, loss: 7, relay: Some(Process { pid: 9, start: 9 }) });
        state.save(&layout).unwrap();
        assert_eq!(State::load(&layout).unwrap(), state);
        assert_eq!(state.processes().count(), 1);
        let listed = list(dir.path()).unwrap();
        assert_eq!(listed[0].servers.iter().map(|s| s.state).collect::<Vec<_>>(), [ServerState::Down, ServerState::Down]);
        assert!(listed[0].broken.as_ref().is_some_and(|why| why.contains("switch")));
    }

    #[test]
    fn another_boot_or_a_torn_file_is_broken_and_a_missing_one_is_not_there() {
        let dir = tempfile::tempdir().unwrap();
        let layout = layout(dir.path());
        State { boot: "other".into(), ..State::new(1) }.save(&layout).unwrap();
        assert!(matches!(State::load(&layout), Err(SandboxError::Broken { .. })));
        fs::write(layout.state(), "{").unwrap();
        assert!(matches!(State::load(&layout), Err(SandboxError::Broken { .. })));
        fs::remove_dir_all(&layout.dir).unwrap();
        assert!(matches!(State::load(&layout), Err(SandboxError::NoSandbox { .. })));
    }

    #[test]
    fn an_unknown_server_is_named_with_those_there_are() {
        let layout = Layout::new("a", Path::new("/tmp")).unwrap();
        let error = State::new(2).server(&layout, "s3").unwrap_err();
        assert_eq!(error.to_string(), "sandbox \"a\" has no server \"s3\", it has s1, s2");
    }
}
