//! The simulated network: which machines reach each other, and how long data takes.

mod datagrams;
mod listeners;
mod streams;

pub use streams::reset_connections;

use super::{choose, current};
use futures_util::future::BoxFuture;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    rc::Rc,
    time::Duration,
};
use tokio::time::Instant;
use wire::transport::{
    Connection,
    simulation::{Acceptor, Address, Datagrams, Network},
};

/// The delay that one lost packet adds to a TCP connection, which is Linux's minimum retransmission timeout.
const RETRANSMISSION_DELAY: Duration = Duration::from_millis(200);
/// An address that no machine has.
const UNUSED_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 0);

/// What a connection to an address that is not a machine's own finds there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guest {
    /// The machine to which the address is routed.
    pub host: Ipv4Addr,
    /// Whether a program accepts connections at the address. It answers any request with status 200.
    pub accepts: bool,
}

/// Looks up an address in the container networks.
pub type GuestLookup = Rc<dyn Fn(Ipv4Addr) -> Option<Guest>>;

/// How unreliable the network is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quality {
    /// The percentage of packets that are lost. A datagram disappears, and data on a connection is retransmitted.
    pub lost_percent: u64,
    /// The percentage of datagrams that arrive twice.
    pub repeated_percent: u64,
    /// The longest random delay that is added to each packet, in milliseconds. It reorders datagrams.
    pub jitter_millis: u64,
}

#[derive(Default)]
struct Topology {
    /// Every machine, with the time since which it has been switched off.
    machines: BTreeMap<Ipv4Addr, Option<Instant>>,
    /// The pairs of machines that cannot reach each other, the lower address first, with the time at which that began.
    cuts: BTreeMap<(Ipv4Addr, Ipv4Addr), Instant>,
    /// The present addresses of the machines whose address has changed.
    moved: BTreeMap<Ipv4Addr, Ipv4Addr>,
    quality: Quality,
    guests: Option<GuestLookup>,
}

thread_local! {
    static TOPOLOGY: RefCell<Topology> = RefCell::default();
}

/// Connects a machine to the network, or disconnects it because it has been switched off. In that case its connections end
/// without a word to their peers.
pub fn set_powered(machine: Ipv4Addr, powered: bool) {
    TOPOLOGY.with_borrow_mut(|topology| topology.machines.insert(machine, (!powered).then(base::env::timer)));
    if !powered {
        reset_connections(machine, 100);
    }
    streams::wake_all();
}

pub fn is_powered(machine: Ipv4Addr) -> bool {
    TOPOLOGY.with_borrow(|topology| topology.machines.get(&machine) == Some(&None))
}

/// Gives a machine an address that no machine has had, and resets its connections. Nothing answers at its first address any more,
/// but that still identifies the machine in the functions of this module.
pub fn set_address(machine: Ipv4Addr, address: Ipv4Addr) {
    TOPOLOGY.with_borrow_mut(|topology| topology.moved.insert(machine, address));
    reset_connections(machine, 100);
}

/// Returns a machine's present address.
pub fn address_of(machine: Ipv4Addr) -> Ipv4Addr {
    TOPOLOGY.with_borrow(|topology| topology.moved.get(&machine).copied().unwrap_or(machine))
}

/// Returns the first address of the machine that has `address` now.
fn machine_at(address: Ipv4Addr) -> Ipv4Addr {
    TOPOLOGY.with_borrow(|topology| match topology.moved.iter().find(|(_, present)| **present == address) {
        Some((machine, _)) => *machine,
        None if topology.moved.contains_key(&address) => UNUSED_ADDRESS,
        None => address,
    })
}

/// Stops or restores all traffic between two machines.
pub fn set_cut(a: Ipv4Addr, b: Ipv4Addr, cut: bool) {
    let pair = (a.min(b), a.max(b));
    TOPOLOGY.with_borrow_mut(|topology| match cut {
        true => drop(topology.cuts.entry(pair).or_insert_with(base::env::timer)),
        false => drop(topology.cuts.remove(&pair)),
    });
    streams::wake_all();
}

/// Removes all cuts.
pub fn heal() {
    TOPOLOGY.with_borrow_mut(|topology| topology.cuts.clear());
    streams::wake_all();
}

pub fn set_quality(quality: Quality) {
    TOPOLOGY.with_borrow_mut(|topology| topology.quality = quality);
}

pub(crate) fn set_guests(lookup: GuestLookup) {
    TOPOLOGY.with_borrow_mut(|topology| topology.guests = Some(lookup));
}

pub(super) fn close_sockets(process: u32) {
    listeners::close(process);
    datagrams::close(process);
    streams::close(process);
}

/// Returns the time since which two machines have been unable to reach each other.
pub(crate) fn unreachable_since(a: Ipv4Addr, b: Ipv4Addr) -> Option<Instant> {
    TOPOLOGY.with_borrow(|topology| {
        let off = |machine| topology.machines.get(&machine).copied().flatten();
        [off(a), off(b), topology.cuts.get(&(a.min(b), a.max(b))).copied()].into_iter().flatten().min().filter(|_| a != b)
    })
}

/// Whether two pods can reach each other.
pub(crate) fn connects_guests(a: Ipv4Addr, b: Ipv4Addr) -> bool {
    guest(a).zip(guest(b)).is_some_and(|(a, b)| unreachable_since(a.host, b.host).is_none())
}

fn quality() -> Quality {
    TOPOLOGY.with_borrow(|topology| topology.quality)
}

/// Returns the time that a packet takes, if it is not lost.
fn latency(from: Ipv4Addr, to: Ipv4Addr) -> Duration {
    if from == to { Duration::ZERO } else { choose(|random| random.millis(1..=2 + quality().jitter_millis)) }
}

/// Returns the time that data on a connection takes, including a retransmission.
pub(crate) fn stream_latency(from: Ipv4Addr, to: Ipv4Addr) -> Duration {
    let lost = from != to && choose(|random| random.chance(quality().lost_percent));
    latency(from, to) + if lost { RETRANSMISSION_DELAY } else { Duration::ZERO }
}

/// Returns the machine's address that the running process means by `ip`.
fn resolve(ip: IpAddr) -> io::Result<Ipv4Addr> {
    match ip {
        _ if ip.is_loopback() || ip.is_unspecified() => Ok(current().machine.address),
        IpAddr::V4(ip) => Ok(machine_at(ip)),
        IpAddr::V6(_) => Err(io::ErrorKind::NetworkUnreachable.into()),
    }
}

fn is_machine(address: Ipv4Addr) -> bool {
    TOPOLOGY.with_borrow(|topology| topology.machines.contains_key(&address))
}

fn guest(address: Ipv4Addr) -> Option<Guest> {
    TOPOLOGY.with_borrow(|topology| topology.guests.clone())?(address)
}

pub(super) struct Simulated;

impl Network for Simulated {
    fn connect(&self, address: Address) -> BoxFuture<'static, io::Result<Connection>> {
        Box::pin(listeners::connect(address))
    }

    fn listen(&self, address: Address) -> io::Result<Box<dyn Acceptor>> {
        listeners::listen(address)
    }

    fn bind_datagrams(&self, address: SocketAddr) -> io::Result<Box<dyn Datagrams>> {
        datagrams::bind(address)
    }

    fn own_address(&self) -> IpAddr {
        address_of(current().machine.address).into()
    }
}
