//! The connections of one holder: each waits until an instance accepts a connection, and is then forwarded byte for byte.
//!
//! Nothing is read from a waiting connection. Its request stays in the kernel and the proxy, whatever the size of its body.

use base::{backoff::Backoff, supervise::Signal};
use futures_util::future::BoxFuture;
use model::assignment::holders::{HELD_MAX, HOLD_TIMEOUT, Holder};
use std::{
    io,
    net::SocketAddrV4,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncWriteExt as _, copy, copy_bidirectional, sink},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use wire::transport::Connection;

/// The number of connections that a holder opens at once, so that it does not overflow the backlog of a program that has just
/// started.
const DIALS_MAX: usize = 4;
/// How long an instance may take to accept a connection before the next is tried. It allows for one repeated SYN.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The initial and maximum delay after a failed attempt. An instance without a health check is ready before it listens.
const DIAL_BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));
/// How long the rest of a refused request is discarded. Closing a socket with unread data resets the connection, and the proxy
/// might then not see the response.
const LINGER: Duration = Duration::from_secs(1);
/// The response to an HTTP request that cannot wait any longer.
const UNAVAILABLE: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 5\r\nContent-Type: text/plain\r\n\
    Content-Length: 29\r\nConnection: close\r\n\r\nThe service has not started.\n";

/// Opens a connection to an instance.
pub type Dial = Box<dyn Fn(SocketAddrV4) -> BoxFuture<'static, io::Result<Connection>> + Send + Sync>;

pub struct Queue {
    /// The holder's desired state. The channel closes with the holder.
    desired: watch::Receiver<Holder>,
    dial: Dial,
    /// Limits the connections of all holders of the server.
    connections: Arc<Semaphore>,
    /// Limits the waiting connections of this holder.
    places: Semaphore,
    dials: Semaphore,
    /// The number of attempts so far, which selects the next instance.
    attempts: AtomicUsize,
    /// Signalled when [`Self::waiting`] may have changed.
    changes: Signal,
}

impl Queue {
    pub fn new(desired: watch::Receiver<Holder>, dial: Dial, connections: &Arc<Semaphore>, changes: &Signal) -> Self {
        Self {
            desired,
            dial,
            connections: Arc::clone(connections),
            places: Semaphore::new(HELD_MAX),
            dials: Semaphore::new(DIALS_MAX),
            attempts: AtomicUsize::new(0),
            changes: changes.clone(),
        }
    }

    /// Returns the number of connections that wait because the job has no ready instance.
    pub fn waiting(&self) -> usize {
        if self.desired.borrow().targets.is_empty() { HELD_MAX - self.places.available_permits() } else { 0 }
    }

    /// Resolves once the holder has been closed.
    pub async fn closed(&self) {
        let mut desired = self.desired.clone();
        while desired.changed().await.is_ok() {}
    }

    /// Handles one connection from the proxy to its end. A forwarded connection outlives the holder.
    pub async fn serve(self: Arc<Self>, mut client: Connection) {
        let (Ok(_open), Ok(place)) = (Arc::clone(&self.connections).try_acquire_owned(), self.places.try_acquire()) else {
            return self.refuse(&mut client).await;
        };
        self.changes.wake();
        let instance = timeout(HOLD_TIMEOUT.duration(), self.connect()).await;
        drop(place);
        self.changes.wake();
        if let Ok(Some(mut instance)) = instance {
            // Either side's failure closes both connections, which is how the other side learns of it.
            let _ = copy_bidirectional(&mut client, &mut instance).await;
        } else {
            self.refuse(&mut client).await;
            let _ = timeout(LINGER, copy(&mut client, &mut sink())).await;
        }
    }

    /// Connects to the job's ready instances in turn, until one accepts. Returns `None` once the holder has been closed.
    async fn connect(&self) -> Option<Connection> {
        let _turn = self.dials.acquire().await.ok()?;
        let (mut desired, mut backoff) = (self.desired.clone(), Backoff::new(DIAL_BACKOFF.0, DIAL_BACKOFF.1));
        loop {
            let target = {
                let holder = desired.wait_for(|holder| !holder.targets.is_empty()).await.ok()?;
                holder.targets[self.attempts.fetch_add(1, Ordering::Relaxed) % holder.targets.len()]
            };
            if let Ok(Ok(instance)) = timeout(DIAL_TIMEOUT, (self.dial)(target)).await {
                return Some(instance);
            }
            desired.has_changed().ok()?;
            sleep(backoff.next_delay()).await;
        }
    }

    async fn refuse(&self, client: &mut Connection) {
        let is_http = self.desired.borrow().http;
        if is_http {
            let _ = client.write_all(UNAVAILABLE).await;
        }
        let _ = client.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::name;
    use base::supervise::Scope;
    use futures_util::FutureExt as _;
    use model::InstanceId;
    use tokio::io::{AsyncReadExt as _, DuplexStream, duplex, split};

    const BUFFER_BYTES: usize = 4_096;
    /// The port on which the instances of these tests send back what they receive. All other ports refuse connections.
    const ECHO_PORT: u16 = 7;

    struct Bench {
        scope: Scope,
        queue: Arc<Queue>,
        desired: watch::Sender<Holder>,
    }

    fn bench(http: bool, connections: usize) -> Bench {
        let listen = "127.1.2.3:8406".parse().unwrap();
        let (desired, watched) =
            watch::channel(Holder { proxy: InstanceId(1), listen, job: name("web"), http, targets: Vec::new() });
        let scope = Scope::new();
        let own = scope.clone();
        let dial: Dial = Box::new(move |target| {
            let (near, far) = duplex(BUFFER_BYTES);
            own.job(async move {
                let (mut from, mut to) = split(far);
                let _ = copy(&mut from, &mut to).await;
            });
            let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
            std::future::ready(if target.port() == ECHO_PORT { Ok(Box::new(near) as Connection) } else { Err(refused) }).boxed()
        });
        let queue = Arc::new(Queue::new(watched, dial, &Arc::new(Semaphore::new(connections)), &Signal::new()));
        Bench { scope, queue, desired }
    }

    impl Bench {
        async fn open(&self) -> DuplexStream {
            let (near, far) = duplex(BUFFER_BYTES);
            self.scope.job(Arc::clone(&self.queue).serve(Box::new(far)));
            sleep(Duration::from_millis(1)).await;
            near
        }

        fn set_ports(&self, ports: &[u16]) {
            let targets = ports.iter().map(|port| SocketAddrV4::new([10, 0, 1, 2].into(), *port)).collect();
            self.desired.send_modify(|holder| holder.targets = targets);
        }
    }

    /// Sends a request, closes the sending side and returns the whole response.
    async fn exchange(stream: DuplexStream, request: &[u8]) -> Vec<u8> {
        let ((mut from, mut to), mut response) = (split(stream), Vec::new());
        let send = async {
            let _ = to.write_all(request).await;
            let _ = to.shutdown().await;
        };
        tokio::join!(send, from.read_to_end(&mut response)).1.unwrap();
        response
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_waits_until_an_instance_accepts_it() {
        let (bench, body) = (bench(true, 10), vec![b'x'; 100 * BUFFER_BYTES]);
        let client = bench.open().await;
        let start = async {
            sleep(Duration::from_secs(20)).await;
            assert_eq!(bench.queue.waiting(), 1);
            // The first instance is ready, but does not listen.
            bench.set_ports(&[80]);
            sleep(Duration::from_secs(20)).await;
            assert_eq!(bench.queue.waiting(), 0);
            bench.set_ports(&[80, ECHO_PORT]);
        };
        assert!(tokio::join!(exchange(client, &body), start).0 == body);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_refused_at_the_deadline_and_frees_its_place() {
        for (http, expected) in [(true, UNAVAILABLE), (false, b"".as_slice())] {
            let (bench, began) = (bench(http, 10), base::env::timer());
            assert_eq!(exchange(bench.open().await, b"request").await, expected);
            assert_eq!((began.elapsed().as_secs(), bench.queue.waiting()), (60, 0));
        }
        let (head, body) = std::str::from_utf8(UNAVAILABLE).unwrap().split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("\r\nContent-Length: {}\r\n", body.len())));
    }

    #[tokio::test(start_paused = true)]
    async fn connections_beyond_either_limit_are_refused_at_once() {
        for (of_server, held) in [(3, 3), (2 * HELD_MAX, HELD_MAX)] {
            let (bench, mut clients) = (bench(true, of_server), Vec::new());
            for _ in 0..held {
                clients.push(bench.open().await);
            }
            assert_eq!(exchange(bench.open().await, b"late").await, UNAVAILABLE);
            assert_eq!(bench.queue.waiting(), held);
            bench.set_ports(&[ECHO_PORT]);
            for client in clients {
                assert_eq!(exchange(client, b"early").await, b"early");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn closing_a_holder_refuses_waiting_connections_and_keeps_forwarded_ones() {
        for ports in [&[][..], &[80]] {
            let (bench, began) = (bench(true, 10), base::env::timer());
            bench.set_ports(&[ECHO_PORT]);
            let forwarded = bench.open().await;
            bench.set_ports(ports);
            let waiting = bench.open().await;
            drop(bench.desired);
            assert_eq!(exchange(waiting, b"waiting").await, UNAVAILABLE);
            assert_eq!(exchange(forwarded, b"forwarded").await, b"forwarded");
            assert!(began.elapsed() < LINGER);
        }
    }
}
