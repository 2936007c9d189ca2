//! Encrypted links between servers: [`WireGuard`] makes them equal to an [`api::wireguard::WireGuardLink`].
//!
//! The kernel's own WireGuard carries them where there is one, else a process of ours for each link ([`tunnel`]). Both are told the
//! same and tell the same (`state`), so that what to do is decided once.
//!
//! Private keys are made here and stay here ([`Keys`]); what others need is [`Keys::public`].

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
use api::network::wireguard::WireGuardLink;
use base::sync::IgnorePoison as _;
use endpoints::Endpoints;
use kernel::Kernel;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::link::InfoKind,
};
use state::{LinkUpdate, PeerHistory, compute_update, handshakes};
use std::{collections::BTreeMap, ffi::OsString, path::PathBuf, sync::Mutex};
use userspace_client::Processes;

/// The kind of link that the kernel's own WireGuard has.
const KIND: &str = "wireguard";

/// Where a server's WireGuard keeps things, and what carries it.
#[derive(Clone, Debug)]
pub struct Options {
    /// Private keys, on a disk: `/var/lib/roost/wireguard`.
    pub keys: PathBuf,
    /// Sockets of links' processes, gone with the machine's start as they are: `/run/roost/wireguard`.
    pub sockets: PathBuf,
    /// Program and first arguments that end in [`tunnel::main`], as `["/usr/bin/roost", "wireguard"]`.
    pub program: Vec<OsString>,
    /// Take the kernel's own WireGuard if it has one.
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
    /// Opens its sockets in the calling thread's network namespace. Changes nothing yet.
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

    /// The keys of this server's links.
    pub const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Makes a link equal to the value, and says how many changes that took. To be called again and again, from threads of the network
    /// namespace in which this was made: what others have changed is put right, and a link's process that has ended is started again.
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
        // Addresses first: to say hello to a peer is to send something.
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

    /// Makes the link if it is not there and the kernel can. Says whether the kernel carries it.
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
            // It knows no such kind.
            Err(Error::Kernel { source, .. }) if source.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            made => made.map(|()| true),
        }
    }

    /// How a link is: sessions, traffic, and where peers were last heard from. None if it is not there, or nobody carries it.
    pub fn observe(&self, name: &str) -> Result<Option<LinkState>> {
        match self.netlink.link(name)? {
            None => Ok(None),
            Some(link) if link.kind == KIND => self.kernel.state(name).map(Some),
            Some(_) => Ok(self.processes.state_if_running(name)),
        }
    }

    /// Removes a link with all that belongs to it, its keys included. None there is fine.
    pub fn remove(&self, name: &str) -> Result<()> {
        self.close(name)?;
        self.endpoints.save(name, &BTreeMap::new());
        self.keys.remove(name)
    }

    /// Removes a link and what carries it; made again, it is known by the same key. Says whether it was there.
    pub fn close(&self, name: &str) -> Result<bool> {
        check_interface(name)?;
        let was_there = self.netlink.link(name)?.is_some();
        self.processes.stop(name)?;
        self.netlink.batch(vec![remove_link_request(name)])?;
        self.known.lock().ignore_poison().remove(name);
        Ok(was_there)
    }
}
