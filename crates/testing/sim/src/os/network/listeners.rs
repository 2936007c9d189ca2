//! Listening sockets, and the opening of connections to them.

use super::{
    address_of, guest, is_machine, resolve, stream_latency,
    streams::{self, Owner, Stream},
    unreachable_since,
};
use crate::os::current;
use base::sync::IgnorePoison as _;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Mutex,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::mpsc,
    time::sleep,
};
use wire::transport::{
    Connection,
    simulation::{Acceptor, Address},
};

/// The time between two attempts to open a connection to a machine that does not answer.
const SYN_INTERVAL: Duration = Duration::from_secs(1);
/// The number of attempts after which opening a connection times out. Linux gives up after about as many seconds.
const SYN_ATTEMPTS: u32 = 127;
/// The port from which every connection appears to come.
const CLIENT_PORT: u16 = 40_000;

type Accepted = (Stream, SocketAddr);

thread_local! {
    static LISTENERS: RefCell<BTreeMap<Address, (Owner, mpsc::UnboundedSender<Accepted>)>> = RefCell::default();
}

fn running_process() -> io::Result<Owner> {
    let process = current();
    let owner = Owner { machine: process.machine.address, process: process.id };
    if process.is_alive() { Ok(owner) } else { Err(ErrorKind::Interrupted.into()) }
}

struct Listener(Mutex<mpsc::UnboundedReceiver<Accepted>>);

impl Acceptor for Listener {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>> {
        let accepted = std::task::ready!(self.0.lock().ignore_poison().poll_recv(cx));
        Poll::Ready(
            accepted.map(|(stream, client)| (Box::new(stream) as Connection, client)).ok_or(ErrorKind::NotConnected.into()),
        )
    }
}

/// Listens at an address. A socket at a loopback address is kept apart from one at the machine's own address.
pub fn listen(address: Address) -> io::Result<Box<dyn Acceptor>> {
    let owner = running_process()?;
    let address = match address {
        Address::Tcp(local) if local.ip().is_loopback() => loopback_key(owner.machine, local),
        Address::Tcp(local) if resolve(local.ip())? == owner.machine => Address::Tcp((owner.machine, local.port()).into()),
        Address::Tcp(_) => return Err(ErrorKind::AddrNotAvailable.into()),
        unix @ Address::Unix(_) => unix,
    };
    if find(&address).is_some() {
        return Err(ErrorKind::AddrInUse.into());
    }
    let (backlog, accepted) = mpsc::unbounded_channel();
    LISTENERS.with_borrow_mut(|listeners| listeners.insert(address, (owner, backlog)));
    Ok(Box::new(Listener(Mutex::new(accepted))))
}

/// Returns the key of a machine's loopback socket, which is an address that no other machine can connect to.
fn loopback_key(machine: Ipv4Addr, local: SocketAddr) -> Address {
    let loopback = if let IpAddr::V4(address) = local.ip() { address } else { Ipv4Addr::LOCALHOST };
    let key = Ipv6Addr::from((u128::from(u32::from(loopback)) << 32) | u128::from(u32::from(machine)));
    Address::Tcp((key, local.port()).into())
}

fn find(address: &Address) -> Option<(Owner, mpsc::UnboundedSender<Accepted>)> {
    LISTENERS.with_borrow(|listeners| listeners.get(address).cloned()).filter(|(_, backlog)| !backlog.is_closed())
}

pub fn close(process: u32) {
    LISTENERS.with_borrow_mut(|listeners| listeners.retain(|_, (owner, _)| owner.process != process));
}

pub async fn connect(address: Address) -> io::Result<Connection> {
    let client = running_process()?;
    let Address::Tcp(target) = address else {
        // The scenario may use the Unix socket of any machine, as if it ran there.
        let (server, backlog) = find(&address).ok_or(ErrorKind::ConnectionRefused)?;
        return hand_over([Owner { machine: server.machine, ..client }, server], &backlog, Ipv4Addr::UNSPECIFIED);
    };
    let ip = resolve(target.ip())?;
    let host = if ip == client.machine || is_machine(ip) { Some(ip) } else { guest(ip).map(|guest| guest.host) };
    reach(client.machine, host).await?;
    if host != Some(ip) {
        return if guest(ip).is_some_and(|guest| guest.accepts) {
            Ok(answer_ok())
        } else {
            Err(ErrorKind::ConnectionRefused.into())
        };
    }
    let loopback = target.ip().is_loopback().then(|| find(&loopback_key(ip, target))).flatten();
    let listener = loopback.or_else(|| find(&Address::Tcp((ip, target.port()).into())));
    let (server, backlog) = listener.ok_or(ErrorKind::ConnectionRefused)?;
    hand_over(
        [client, server],
        &backlog,
        if target.ip().is_loopback() { Ipv4Addr::LOCALHOST } else { address_of(client.machine) },
    )
}

/// Waits for the answer to a connection's first packet. Nothing answers at an address without a machine.
async fn reach(from: Ipv4Addr, to: Option<Ipv4Addr>) -> io::Result<()> {
    for _ in 0..SYN_ATTEMPTS {
        match to.filter(|to| unreachable_since(from, *to).is_none()) {
            Some(to) if to == from => return Ok(()),
            Some(to) => {
                sleep(stream_latency(from, to) + stream_latency(to, from)).await;
                if unreachable_since(from, to).is_none() {
                    return Ok(());
                }
            }
            None => sleep(SYN_INTERVAL).await,
        }
    }
    Err(ErrorKind::TimedOut.into())
}

fn hand_over(owners: [Owner; 2], backlog: &mpsc::UnboundedSender<Accepted>, source: Ipv4Addr) -> io::Result<Connection> {
    let [client, server] = streams::pair(owners);
    backlog.send((server, (source, CLIENT_PORT).into())).map_err(|_| ErrorKind::ConnectionRefused)?;
    Ok(Box::new(client))
}

/// Returns a connection to a container's program, which answers one request with status 200.
fn answer_ok() -> Connection {
    const REQUEST_BYTES: usize = 4_096;
    let (client, mut server) = tokio::io::duplex(REQUEST_BYTES);
    current().spawn(async move {
        if server.read(&mut [0; REQUEST_BYTES]).await.is_ok_and(|length| length > 0) {
            server.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.ok();
        }
    });
    Box::new(client)
}
