//! The UDP and TCP server loops for DNS. Local answers are built in the receive loop, and only forwarded queries spawn a task.

use super::{
    cname,
    forward::Forwarder,
    question::{HEADER_LEN, Transport, Verdict, error_reply},
    tcp_framing::{read_message, write_message},
    udp_batch::Inbox,
};
use base::supervise::Scope;
use hickory_proto::op::ResponseCode;
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream, UdpSocket},
    sync::Semaphore,
    time::{sleep, timeout},
};

/// The maximum number of concurrent TCP connections for each listening address.
const CONNECTIONS_MAX: usize = 128;
/// The maximum number of concurrent TCP connections from one client (RFC 7766, 6.2.2). Further ones are closed, so that one
/// container cannot use them all.
const CONNECTIONS_PER_CLIENT: usize = 32;
/// The maximum number of queries on one TCP connection, after which it is closed.
const QUESTIONS_PER_CONNECTION: usize = 1000;
/// The idle timeout of a TCP connection (RFC 7766, 6.2.3, recommends a few seconds).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a socket error, so that a persistent error does not cause a busy loop.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The logic that decides how a DNS server answers queries.
pub trait QueryHandler: Send + Sync + 'static {
    /// Decides whether to answer, forward or ignore a query from the client at `from`.
    fn handle(&self, question: &[u8], how: Transport, from: IpAddr) -> Verdict;

    /// Returns the forwarder for queries that cannot be answered locally.
    fn forwarder(&self) -> &Forwarder;

    /// Receives the reply to each query that was forwarded over UDP, for example to cache it.
    fn on_forwarded(&self, _question: &[u8], _reply: &[u8]) {}
}

/// Starts the tasks that serve DNS on one address, over UDP and TCP.
pub fn start<A: QueryHandler>(
    udp: std::net::UdpSocket,
    tcp: std::net::TcpListener,
    shared: &Arc<A>,
    scope: &Scope,
) -> io::Result<()> {
    let udp = Arc::new(UdpSocket::from_std(udp)?);
    let tcp = TcpListener::from_std(tcp)?;
    scope.component("dns over udp", serve_udp(udp, Arc::clone(shared), scope.clone()));
    scope.component("dns over tcp", serve_tcp(tcp, Arc::clone(shared), scope.clone()));
    Ok(())
}

async fn serve_udp<A: QueryHandler>(socket: Arc<UdpSocket>, shared: Arc<A>, scope: Scope) -> Result<(), String> {
    let mut inbox = Inbox::default();
    loop {
        let judged = inbox.serve(&socket, |question, from| match shared.handle(question, Transport::Udp, from.ip()) {
            Verdict::Reply(reply) => Some(reply),
            Verdict::Forward => forward_udp(UdpClient { socket: Arc::clone(&socket), address: from }, &shared, question, &scope),
            Verdict::Alias(reply) => {
                complete_udp(UdpClient { socket: Arc::clone(&socket), address: from }, &shared, reply, &scope)
            }
            Verdict::Ignore => None,
        });
        if let Err(error) = judged.await {
            tracing::debug!(%error, "receive questions");
            sleep(ERROR_PAUSE).await;
        }
    }
}

/// The client of a UDP query, and the socket on which the query arrived.
struct UdpClient {
    socket: Arc<UdpSocket>,
    address: SocketAddr,
}

impl UdpClient {
    /// Sends a reply to the client. A send error is only logged, because the client retries as for any lost datagram.
    async fn send_reply(&self, reply: &[u8]) {
        if let Err(error) = self.socket.send_to(reply, self.address).await {
            tracing::debug!(%error, to = %self.address, "send an answer");
        }
    }
}

/// Spawns a task that forwards a UDP query and replies to the client. Returns an immediate `SERVFAIL` reply instead if too many
/// queries are in flight.
fn forward_udp<A: QueryHandler>(client: UdpClient, shared: &Arc<A>, question: &[u8], scope: &Scope) -> Option<Vec<u8>> {
    let Some(turn) = shared.forwarder().try_acquire() else { return Some(error_reply(question, ResponseCode::ServFail)) };
    let (shared, question) = (Arc::clone(shared), question.to_vec());
    scope.job(async move {
        let reply = shared.forwarder().forward(&question, Transport::Udp).await;
        drop(turn);
        shared.on_forwarded(&question, &reply);
        client.send_reply(&reply).await;
    });
    None
}

fn complete_udp<A: QueryHandler>(client: UdpClient, shared: &Arc<A>, reply: Vec<u8>, scope: &Scope) -> Option<Vec<u8>> {
    let Some(turn) = shared.forwarder().try_acquire() else { return Some(reply) };
    let shared = Arc::clone(shared);
    scope.job(async move {
        client.send_reply(&cname::complete(shared.forwarder(), reply, Transport::Udp).await).await;
        drop(turn);
    });
    None
}

async fn serve_tcp<A: QueryHandler>(listener: TcpListener, shared: Arc<A>, scope: Scope) -> Result<(), String> {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // Each connection holds a clone of its client's `Arc`, so the reference count tracks the client's open connections.
    let mut clients: HashMap<IpAddr, Arc<()>> = HashMap::new();
    loop {
        let place = Arc::clone(&room).acquire_owned().await.map_err(|e| e.to_string())?;
        match listener.accept().await {
            Ok((stream, from)) => {
                clients.retain(|_, entry| Arc::strong_count(entry) > 1);
                let entry = clients.entry(from.ip()).or_default();
                if Arc::strong_count(entry) > CONNECTIONS_PER_CLIENT {
                    continue;
                }
                let (shared, place) = (Arc::clone(&shared), (place, Arc::clone(entry)));
                scope.job(async move {
                    // An error means that the client disconnected or timed out, so it cannot be reported to the client.
                    let _ = serve_connection(stream, from.ip(), &*shared).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "accept a connection");
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

async fn serve_connection(mut stream: TcpStream, from: IpAddr, shared: &impl QueryHandler) -> io::Result<()> {
    for _ in 0..QUESTIONS_PER_CONNECTION {
        let question = timeout(IDLE_TIMEOUT, read_message(&mut stream)).await??;
        if question.len() < HEADER_LEN {
            return Ok(());
        }
        let verdict = shared.handle(&question, Transport::Tcp, from);
        let reply = match verdict {
            Verdict::Reply(reply) => reply,
            Verdict::Alias(reply) => cname::complete(shared.forwarder(), reply, Transport::Tcp).await,
            Verdict::Ignore => return Ok(()),
            Verdict::Forward => match shared.forwarder().try_acquire() {
                Some(_turn) => shared.forwarder().forward(&question, Transport::Tcp).await,
                None => error_reply(&question, ResponseCode::ServFail),
            },
        };
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &reply)).await??;
    }
    Ok(())
}
