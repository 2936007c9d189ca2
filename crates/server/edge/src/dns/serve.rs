//! The UDP and TCP server loops for DNS. Local answers are built in the receive loop, and only forwarded and held queries
//! spawn a task.

use super::{
    cname,
    forward::Forwarder,
    hold::Hold,
    question::{HEADER_LEN, Transport, Uncovered, Verdict, error_reply},
    reply::NXDOMAIN,
    tcp_framing::{read_message, write_message},
    udp_batch::{Batch, Socket},
};
use base::supervise::{Scope, block_for};
use futures_util::FutureExt as _;
use hickory_proto::op::ResponseCode;
use model::project::ProjectId;
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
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
/// How long a stopping scope waits for the thread of a UDP socket to release the socket.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// The logic that decides how a DNS server answers queries.
pub trait QueryHandler: Send + Sync + 'static {
    /// Decides whether to answer, forward or ignore a query from the client at `from`.
    fn handle(&self, question: &[u8], how: Transport, from: IpAddr) -> Verdict;

    /// Asks for the key of a [`Verdict::Hold`], and returns the query's permit to wait for it, if it may wait.
    fn hold(&self, _uncovered: &Uncovered, _from: IpAddr) -> Option<Hold> {
        None
    }

    /// Returns the project of the client at `from`, which selects the servers of delegated domains.
    fn project_of(&self, _from: IpAddr) -> ProjectId {
        ProjectId::DEFAULT
    }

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
    let (socket, guard) = Socket::new(udp)?;
    let tcp = TcpListener::from_std(tcp)?;
    let server = Arc::new(UdpServer { socket, handler: Arc::clone(shared), scope: scope.clone() });
    // Simulations run no DNS server, so this work may block on its socket.
    let thread = Scope::blocking(move || server.run()).shared();
    scope.graceful_job(STOP_GRACE, thread.clone().map(drop));
    scope.component("dns over udp", async move {
        let _guard = guard;
        thread.await
    });
    scope.component("dns over tcp", serve_tcp(tcp, Arc::clone(shared), scope.clone()));
    Ok(())
}

/// The server of one UDP socket. Its methods for a query return the reply to send at once, or `None` if there is none or a task
/// sends it later.
struct UdpServer<A> {
    socket: Arc<Socket>,
    handler: Arc<A>,
    scope: Scope,
}

impl<A: QueryHandler> UdpServer<A> {
    /// Answers queries on the calling thread until the socket is shut down.
    fn run(self: Arc<Self>) {
        let mut batch = Batch::default();
        while self.socket.is_open() {
            let judge = |question: &[u8], from: SocketAddr| match self.handler.handle(question, Transport::Udp, from.ip()) {
                Verdict::Hold(uncovered) => self.hold(uncovered, question, from),
                verdict => self.carry_out(verdict, question, from),
            };
            if let Err(error) = batch.serve(&self.socket, judge) {
                tracing::debug!(%error, "receive questions");
                block_for(ERROR_PAUSE);
            }
        }
    }

    fn hold(self: &Arc<Self>, uncovered: Uncovered, question: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
        let Some(hold) = self.handler.hold(&uncovered, from.ip()) else {
            return self.carry_out(Verdict::Hold(uncovered), question, from);
        };
        let (server, question) = (Arc::clone(self), question.to_vec());
        self.scope.job(async move {
            let verdict = wait_until_covered(hold, || server.handler.handle(&question, Transport::Udp, from.ip())).await;
            if let Some(reply) = server.carry_out(verdict, &question, from) {
                server.socket.send_reply(&reply, from);
            }
        });
        None
    }

    /// Carries out the verdict on a query that cannot be held any longer.
    fn carry_out(self: &Arc<Self>, verdict: Verdict, question: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
        match verdict {
            Verdict::Reply(reply) => Some(reply),
            Verdict::Hold(Uncovered { may_be_external: false, .. }) => Some(error_reply(question, ResponseCode::ServFail)),
            Verdict::Forward | Verdict::Hold(_) => self.forward(verdict, question, from),
            Verdict::Alias(reply) => self.complete(reply, from),
            Verdict::Ignore => None,
        }
    }

    /// Spawns a task that forwards a query. The reply is an immediate `SERVFAIL` instead if too many queries are in flight.
    fn forward(self: &Arc<Self>, verdict: Verdict, question: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
        let Some(turn) = self.handler.forwarder().try_acquire() else {
            return Some(error_reply(question, ResponseCode::ServFail));
        };
        let (server, question) = (Arc::clone(self), question.to_vec());
        self.scope.job(async move {
            let project = server.handler.project_of(from.ip());
            let reply =
                final_reply(&verdict, &question, server.handler.forwarder().forward(&question, Transport::Udp, project).await);
            drop(turn);
            server.handler.on_forwarded(&question, &reply);
            server.socket.send_reply(&reply, from);
        });
        None
    }

    fn complete(self: &Arc<Self>, reply: Vec<u8>, from: SocketAddr) -> Option<Vec<u8>> {
        let Some(turn) = self.handler.forwarder().try_acquire() else { return Some(reply) };
        let server = Arc::clone(self);
        self.scope.job(async move {
            let project = server.handler.project_of(from.ip());
            server.socket.send_reply(&cname::complete(server.handler.forwarder(), reply, Transport::Udp, project).await, from);
            drop(turn);
        });
        None
    }
}

/// Handles a held query again with each new name table. The result is still a [`Verdict::Hold`] if the time has run out.
async fn wait_until_covered(mut hold: Hold, handle: impl Fn() -> Verdict) -> Verdict {
    loop {
        let verdict = handle();
        if !matches!(verdict, Verdict::Hold(_)) || !hold.next_table().await {
            return verdict;
        }
    }
}

/// Returns the reply to a forwarded query. For an uncovered name, `NXDOMAIN` becomes `SERVFAIL`, because the cluster may have it.
fn final_reply(verdict: &Verdict, question: &[u8], reply: Vec<u8>) -> Vec<u8> {
    let is_denied = reply.get(3).is_some_and(|flags| flags & 0x0f == NXDOMAIN);
    if is_denied && matches!(verdict, Verdict::Hold(_)) { error_reply(question, ResponseCode::ServFail) } else { reply }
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
        let handle = || shared.handle(&question, Transport::Tcp, from);
        let mut verdict = handle();
        if let Verdict::Hold(uncovered) = &verdict
            && let Some(hold) = shared.hold(uncovered, from)
        {
            verdict = wait_until_covered(hold, handle).await;
        }
        let reply = match verdict {
            Verdict::Reply(reply) => reply,
            Verdict::Alias(reply) => cname::complete(shared.forwarder(), reply, Transport::Tcp, shared.project_of(from)).await,
            Verdict::Ignore => return Ok(()),
            Verdict::Hold(Uncovered { may_be_external: false, .. }) => error_reply(&question, ResponseCode::ServFail),
            Verdict::Forward | Verdict::Hold(_) => match shared.forwarder().try_acquire() {
                Some(_turn) => {
                    let reply = shared.forwarder().forward(&question, Transport::Tcp, shared.project_of(from)).await;
                    final_reply(&verdict, &question, reply)
                }
                None => error_reply(&question, ResponseCode::ServFail),
            },
        };
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &reply)).await??;
    }
    Ok(())
}
