//! Simulated UDP sockets. Datagrams may be lost, repeated and reordered.

use super::{address_of, latency, quality, resolve, unreachable_since};
use crate::os::{choose, current};
use base::{env, sync::IgnorePoison as _};
use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    io::{self, ErrorKind},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    pin::Pin,
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, Waker},
};
use tokio::{
    io::ReadBuf,
    time::{Instant, Sleep, sleep_until},
};
use wire::transport::simulation::Datagrams;

/// The first port that a socket gets if it asks for none.
const FIRST_FREE_PORT: u16 = 32_768;
/// The number of datagrams that a socket holds. Further ones are dropped.
const MAX_QUEUED: usize = 256;

/// A bound socket: the id of its process, and its inbox.
type Bound = (u32, Weak<Mutex<Inbox>>);

thread_local! {
    static SOCKETS: RefCell<BTreeMap<SocketAddrV4, Bound>> = RefCell::default();
}

#[derive(Default)]
struct Inbox {
    /// The datagrams with their senders, ordered by their time of arrival.
    queue: VecDeque<(Instant, SocketAddr, Vec<u8>)>,
    reader: Option<Waker>,
    timer: Option<Pin<Box<Sleep>>>,
}

struct Socket {
    address: SocketAddrV4,
    inbox: Arc<Mutex<Inbox>>,
}

fn find(address: SocketAddrV4) -> Option<Arc<Mutex<Inbox>>> {
    SOCKETS.with_borrow(|sockets| sockets.get(&address)?.1.upgrade())
}

pub fn bind(address: SocketAddr) -> io::Result<Box<dyn Datagrams>> {
    let ip = resolve(address.ip())?;
    let ports = if address.port() == 0 { FIRST_FREE_PORT..=u16::MAX } else { address.port()..=address.port() };
    let address = ports.map(|port| SocketAddrV4::new(ip, port)).find(|free| find(*free).is_none()).ok_or(ErrorKind::AddrInUse)?;
    let inbox = Arc::default();
    SOCKETS.with_borrow_mut(|sockets| sockets.insert(address, (current().id, Arc::downgrade(&inbox))));
    Ok(Box::new(Socket { address, inbox }))
}

pub fn close(process: u32) {
    SOCKETS.with_borrow_mut(|sockets| sockets.retain(|_, (owner, _)| *owner != process));
}

/// Returns how many copies of a datagram arrive.
fn copies(from: Ipv4Addr, to: Ipv4Addr) -> usize {
    match quality() {
        _ if from == to => 1,
        quality if unreachable_since(from, to).is_some() || choose(|random| random.chance(quality.lost_percent)) => 0,
        quality => 1 + usize::from(choose(|random| random.chance(quality.repeated_percent))),
    }
}

impl Datagrams for Socket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address.into())
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        let (from, to) = (*self.address.ip(), SocketAddrV4::new(resolve(to.ip())?, to.port()));
        let Some(inbox) = find(to) else { return Ok(datagram.len()) };
        let mut inbox = inbox.lock().ignore_poison();
        for _ in 0..copies(from, *to.ip()).min(MAX_QUEUED - inbox.queue.len()) {
            let arrival = env::timer() + latency(from, *to.ip());
            let place = inbox.queue.partition_point(|(earlier, ..)| *earlier <= arrival);
            inbox.queue.insert(place, (arrival, (address_of(from), self.address.port()).into(), datagram.to_vec()));
            inbox.reader.take().into_iter().for_each(Waker::wake);
        }
        Ok(datagram.len())
    }

    fn poll_recv_from(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<SocketAddr>> {
        let mut inbox = self.inbox.lock().ignore_poison();
        let arrival = inbox.queue.front().map(|(arrival, ..)| *arrival);
        if arrival.is_some_and(|arrival| arrival <= env::timer())
            && let Some((_, sender, datagram)) = inbox.queue.pop_front()
        {
            buffer.put_slice(&datagram[..datagram.len().min(buffer.remaining())]);
            return Poll::Ready(Ok(sender));
        }
        inbox.reader = Some(cx.waker().clone());
        inbox.timer = arrival.map(|at| Box::pin(sleep_until(at)));
        if inbox.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
