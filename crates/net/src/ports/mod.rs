//! Ports of the server itself: which of them its programs have, and those that are published, kept from them.
//!
//! A published port is led to pods before any program could hear of it. So a socket is bound to it that nobody listens on, and a program
//! that wants the port is told that it is in use, as it would be by any other.

pub mod connections;
pub mod listeners;

use crate::{
    error::{Error, Result},
    ports::listeners::ListenerCache,
};
use api::{network::dataplane::reserved_port_purpose, report::HeldPort, spec::Protocol};
use base::sync::IgnorePoison as _;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, socket};
use std::{
    collections::{BTreeMap, BTreeSet},
    os::fd::{AsRawFd as _, OwnedFd},
    sync::Mutex,
};

/// The bridge's own DNS server has this port at the bridge's address, which is never led away; a socket for all addresses would be in
/// its way.
const DNS: u16 = 53;
/// Who has a port of ours.
const OWN_PROGRAM: &str = "roost";

/// The ports of the server that this process is on. Call from threads of its network namespace.
#[derive(Default)]
pub struct ServerPorts {
    reserved: Mutex<BTreeMap<(u16, Protocol), OwnedFd>>,
    listeners: Mutex<ListenerCache>,
}

impl driver::Ports for ServerPorts {
    fn reserve(&self, wanted: &BTreeSet<(u16, Protocol)>) -> Vec<HeldPort> {
        let mut kept = self.reserved.lock().ignore_poison();
        kept.retain(|port, _| wanted.contains(port));
        let (own, others): (BTreeSet<_>, BTreeSet<_>) = wanted
            .iter()
            .filter(|port| !kept.contains_key(port))
            .partition(|(port, protocol)| reserved_port_purpose(*port, *protocol).is_some());
        let mut open = BTreeSet::new();
        for (port, protocol) in others {
            match reserve_port(port, protocol) {
                Ok(socket) => drop(kept.insert((port, protocol), socket)),
                Err(_) => drop(open.insert((port, protocol))),
            }
        }
        let ours = own.into_iter().map(|(port, protocol)| HeldPort { port, protocol, program: OWN_PROGRAM.to_owned() });
        // One that cannot be bound may just as well be the local end of some connection, which is in nobody's way.
        let theirs = if open.is_empty() { Vec::new() } else { self.held() };
        ours.chain(theirs.into_iter().filter(|held| open.contains(&(held.port, held.protocol)))).collect()
    }

    fn held(&self) -> Vec<HeldPort> {
        self.listeners.lock().ignore_poison().held()
    }

    fn connections(&self, pid: u32) -> u32 {
        crate::ports::connections::count_of_process(pid)
    }
}

fn reserve_port(port: u16, protocol: Protocol) -> Result<OwnedFd> {
    let failed = |source: nix::Error| Error::kernel(format!("keep port {port}"), source);
    if port == DNS {
        return Err(failed(nix::Error::EADDRINUSE));
    }
    let kind = if protocol == Protocol::Udp { SockType::Datagram } else { SockType::Stream };
    let own = socket(AddressFamily::Inet, kind, SockFlag::SOCK_CLOEXEC, None).map_err(failed)?;
    bind(own.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, port)).map_err(failed)?;
    Ok(own)
}
