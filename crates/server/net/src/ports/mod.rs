//! The server's own ports: reports which ones other programs use, and reserves the published ones.
//!
//! Traffic to a published port is forwarded to pods before any local program could receive it. Roost therefore binds a socket to
//! the port without listening, so that a program that tries to use the port gets the usual `EADDRINUSE`.

pub mod connections;
pub mod listeners;

use crate::{
    error::{Error, Result},
    ports::listeners::ListenerCache,
};
use base::sync::IgnorePoison as _;
use model::{
    network::{
        dataplane::{Dataplane, reserved_port_purpose},
        wireguard,
    },
    report::HeldPort,
    spec::Protocol,
};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, socket};
use std::{
    collections::{BTreeMap, BTreeSet},
    os::fd::{AsRawFd as _, OwnedFd},
    sync::Mutex,
};

/// The DNS port, which is never reserved. A socket on all addresses would conflict with Roost's DNS server, which listens on the
/// bridge's address. Traffic to that address and port is never forwarded.
const DNS: u16 = 53;
/// The program name that is reported for Roost's own ports.
const OWN_PROGRAM: &str = "roost";

/// Reserves and inspects the ports of the local server. Call it from threads in the server's network namespace.
#[derive(Default)]
pub struct ServerPorts {
    reserved: Mutex<BTreeMap<(u16, Protocol), OwnedFd>>,
    listeners: Mutex<ListenerCache>,
}

impl driver::Ports for ServerPorts {
    fn reserve(&self, wanted: &BTreeSet<(u16, Protocol)>) -> Vec<HeldPort> {
        let mut kept = self.reserved.lock().ignore_poison();
        kept.retain(|port, _| wanted.contains(port));
        // While Roost uses WireGuard's port, it has a socket there like any other program.
        let (own, others): (BTreeSet<_>, BTreeSet<_>) = wanted
            .iter()
            .filter(|port| !kept.contains_key(port))
            .partition(|(port, protocol)| *port != wireguard::PORT && reserved_port_purpose(*port, *protocol).is_some());
        let mut open = BTreeSet::new();
        for (port, protocol) in others {
            match reserve_port(port, protocol) {
                Ok(socket) => drop(kept.insert((port, protocol), socket)),
                Err(_) => drop(open.insert((port, protocol))),
            }
        }
        let ours = own.into_iter().map(|(port, protocol)| HeldPort { port, protocol, program: OWN_PROGRAM.to_owned() });
        // A port that could not be reserved may just be the local end of an outbound connection. That is no conflict, so report
        // only ports with a listener.
        let theirs = if open.is_empty() { Vec::new() } else { self.bound_ports() };
        ours.chain(theirs.into_iter().filter(|held| open.contains(&(held.port, held.protocol)))).collect()
    }

    fn bound_ports(&self) -> Vec<HeldPort> {
        self.listeners.lock().ignore_poison().bound_ports()
    }

    fn connections(&self, pid: u32) -> u32 {
        crate::ports::connections::count_of_process(pid)
    }
}

fn reserve_port(port: u16, protocol: Protocol) -> Result<OwnedFd> {
    let failed = |source: nix::Error| Error::kernel(format!("keep port {port}"), source);
    // A reservation would keep the web console from listening on loopback.
    if port == DNS || (port, protocol) == (model::path::CONSOLE_PORT, Protocol::Tcp) {
        return Err(failed(nix::Error::EADDRINUSE));
    }
    let kind = if protocol == Protocol::Udp { SockType::Datagram } else { SockType::Stream };
    let own = socket(AddressFamily::Inet, kind, SockFlag::SOCK_CLOEXEC, None).map_err(failed)?;
    bind(own.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, port)).map_err(failed)?;
    Ok(own)
}

/// Whether a workload receives the connections to the web console's port at the server's own addresses.
pub fn publishes_console_port(dataplane: &Dataplane) -> bool {
    let port = model::path::CONSOLE_PORT;
    dataplane.routes.iter().any(|route| {
        (route.protocol, route.vip, route.single_address()) == (Protocol::Tcp, None, None)
            && port.checked_sub(route.port).is_some_and(|offset| offset < route.count)
            && !route.except.contains(&port)
    })
}
