//! Encrypted links between servers: [`WireGuard`] reconciles an interface with an [`model::network::wireguard::WireGuardLink`].
//!
//! The kernel's WireGuard is used if available. Otherwise a Roost process serves each link ([`userspace`]). Both backends use the
//! update and state types of the module `state`, so the changes are computed in one place.
//!
//! Private keys are generated on the server and never leave it ([`Keys`]). Other servers need only [`Keys::public`].

mod endpoints;
mod kernel;
mod keys;
mod link;
pub(crate) mod mesh;
pub(crate) mod networks;
mod state;
pub mod userspace;
mod userspace_client;

pub use keys::Keys;
pub use state::{LinkState, PeerState};

use crate::{
    error::{Error, Result},
    kernel::{
        netlink::Netlink,
        requests::{check_interface, link_request, new_link, remove_link_request},
    },
};
use base::sync::IgnorePoison as _;
use endpoints::Endpoints;
use kernel::Kernel;
use model::network::wireguard::WireGuardLink;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::link::InfoKind,
};
use state::{LinkUpdate, PeerHistory, compute_update, handshakes};
use std::{collections::BTreeMap, ffi::OsString, path::PathBuf, sync::Mutex};
use userspace_client::Processes;

/// The link type of the kernel's WireGuard interfaces.
const KIND: &str = "wireguard";

/// The directories and the backend of a server's WireGuard.
#[derive(Clone, Debug)]
pub struct Options {
    /// The persistent directory for private keys, such as `/var/lib/roost/wireguard`.
    pub keys: PathBuf,
    /// The directory for the control sockets of the user-space processes, such as `/run/roost/wireguard`. Like the processes, it
    /// should not survive a reboot.
    pub sockets: PathBuf,
    /// The program and leading arguments that run [`userspace::main`], such as `["/usr/bin/roost", "wireguard"]`.
    pub program: Vec<OsString>,
    /// Whether to use the kernel's WireGuard if it is available.
    pub kernel: bool,
}

/// The WireGuard links of one server.
pub struct WireGuard {
    netlink: Netlink,
    kernel: Kernel,
    processes: Processes,
    keys: Keys,
    endpoints: Endpoints,
    prefers_kernel: bool,
    known: Mutex<BTreeMap<String, PeerHistory>>,
}

impl WireGuard {
    /// Opens netlink sockets in the calling thread's network namespace, without changing any link yet.
    pub fn new(options: Options) -> Result<Self> {
        Ok(Self {
            netlink: Netlink::open()?,
            kernel: Kernel::open()?,
            processes: Processes { directory: options.sockets, program: options.program },
            endpoints: Endpoints(options.keys.clone()),
            keys: Keys::new(options.keys),
            prefers_kernel: options.kernel,
            known: Mutex::default(),
        })
    }

    /// Returns the store of this server's WireGuard keys.
    pub const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Reconciles a link with `wanted`, and returns the number of changes. This reverts external changes, and restarts the link's
    /// user-space process if it has exited. Call it periodically, from threads in the network namespace where this `WireGuard`
    /// was created.
    pub fn ensure(&self, wanted: &WireGuardLink) -> Result<usize> {
        check_interface(&wanted.name)?;
        wanted.validate().map_or(Ok(()), |complaint| Err(Error::BadLink(complaint)))?;
        let private_key = self.keys.private(&wanted.name)?;
        let in_kernel = self.create(&wanted.name)?;
        let seen = if in_kernel { self.kernel.state(&wanted.name) } else { self.processes.state(&wanted.name) }?;
        let mut all = self.known.lock().ignore_poison();
        let saved = || PeerHistory { observed: self.endpoints.load(&wanted.name), ..PeerHistory::default() };
        let known = all.entry(wanted.name.clone()).or_insert_with(saved);
        let order = compute_update(wanted, &private_key, &seen, known);
        // Configure the addresses first, because adding a peer immediately sends it a handshake.
        let changes = link::ensure(&self.netlink, wanted)? + order.len();
        self.apply_update(&wanted.name, &order, in_kernel)?;
        if in_kernel && order.private_key.is_some() && seen.public_key.is_some() {
            self.kernel.update(&wanted.name, &handshakes(wanted))?;
        }
        let before = known.learnt_endpoints();
        known.record(wanted, &seen);
        if known.learnt_endpoints() != before {
            self.endpoints.save(&wanted.name, &known.learnt_endpoints());
        }
        Ok(changes)
    }

    fn apply_update(&self, name: &str, order: &LinkUpdate, in_kernel: bool) -> Result<()> {
        match order {
            order if order.is_empty() => Ok(()),
            order if in_kernel => self.kernel.update(name, order),
            order => self.processes.update(name, order),
        }
    }

    /// Creates the link in the kernel if it is missing and the kernel supports WireGuard. Returns whether the kernel's WireGuard
    /// serves the link.
    fn create(&self, name: &str) -> Result<bool> {
        if let Some(link) = self.netlink.link(name)? {
            return Ok(link.kind == KIND);
        }
        if !self.prefers_kernel {
            return Ok(false);
        }
        let message = new_link(name, InfoKind::Wireguard, None);
        let made = self.netlink.batch(vec![link_request(format!("add link {name}"), message, NLM_F_CREATE | NLM_F_EXCL)]);
        match made {
            // The kernel has no WireGuard support.
            Err(Error::Kernel { source, .. }) if source.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            made => made.map(|()| true),
        }
    }

    /// Returns a link's state: its sessions, traffic and the last endpoint of each peer. Returns `None` if the link does not
    /// exist or its process is not running.
    pub fn observe(&self, name: &str) -> Result<Option<LinkState>> {
        match self.netlink.link(name)? {
            None => Ok(None),
            Some(link) if link.kind == KIND => self.kernel.state(name).map(Some),
            Some(_) => Ok(self.processes.state_if_running(name)),
        }
    }

    /// Removes a link with its user-space process, saved peer endpoints and keys. Succeeds if the link does not exist.
    pub fn remove(&self, name: &str) -> Result<()> {
        self.close(name)?;
        self.endpoints.save(name, &BTreeMap::new());
        self.keys.remove(name)
    }

    /// Removes a link and its user-space process, but keeps the key so that a recreated link can use it. Returns whether the link
    /// existed.
    pub fn close(&self, name: &str) -> Result<bool> {
        check_interface(name)?;
        let was_there = self.netlink.link(name)?.is_some();
        self.processes.stop(name)?;
        self.netlink.batch(vec![remove_link_request(name)])?;
        self.known.lock().ignore_poison().remove(name);
        Ok(was_there)
    }
}
