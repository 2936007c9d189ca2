//! The relay's process: `roost ipv6-relay <socket>`.
//!
//! Like a pod's shim it runs detached, so stopping or upgrading the agent ends no connection. It stores nothing. If it is killed,
//! the agent starts and configures it again.

use super::{
    config::{Config, Request},
    sockets, tcp, udp,
};
use crate::identifiers::{RELAY_PORT, RELAY_PROCESS};
use base::supervise::Scope;
use model::spec::Protocol;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ffi::OsString,
    fs,
    io::{self, Write as _},
    net::{Ipv4Addr, Ipv6Addr},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

/// The maximum number of TCP connections. Each takes two descriptors and 32 KiB of buffers.
const CONNECTIONS_MAX: u64 = 65_536;
/// The maximum number of UDP flows. Each takes one descriptor.
const FLOWS_MAX: u64 = 16_384;
/// The maximum size of a request in bytes.
const REQUEST_MAX: u64 = 256 << 20;
/// The maximum number of ports that an answer names as not opened.
const PROBLEMS_MAX: usize = 5;
/// The maximum number of threads that copy data.
const THREADS_MAX: usize = 4;
/// The delay after the control socket has failed to accept.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Starts a detached relay that runs until it receives a stop request. The command itself exits at once. Its exit code shows
/// whether the relay started, and any error is printed to standard error.
pub fn main(arguments: &[OsString]) -> ExitCode {
    let ended = match arguments {
        [socket] => run(Path::new(socket)),
        _ => Err(io::Error::other("usage: ipv6-relay <socket>")),
    };
    let Err(error) = ended else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "{error}");
    ExitCode::FAILURE
}

fn run(socket: &Path) -> io::Result<()> {
    // A killed relay leaves its socket behind. If the file cannot be removed, the bind reports that.
    let _ = fs::remove_file(socket);
    let control = std::os::unix::net::UnixListener::bind(socket)?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o600))?;
    control.set_nonblocking(true)?;
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    nix::sys::prctl::set_name(RELAY_PROCESS)?;
    // The caller waits only for the parent process. Forking is safe because there is still only one thread.
    nix::unistd::daemon(false, false)?;
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(THREADS_MAX));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    runtime.block_on(async {
        let (control, mut relay) = (UnixListener::from_std(control)?, Relay::new(files));
        loop {
            let Ok((stream, _)) = control.accept().await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            if relay.answer(stream).await.is_ok_and(|is_stopped| is_stopped) {
                return Ok(());
            }
        }
    })
}

/// A socket on which the relay listens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Listener {
    Published(u16, Protocol),
    /// The socket for the relays of other servers, at this address.
    Relays(Ipv4Addr),
}

struct Relay {
    config: watch::Sender<Arc<Config>>,
    connections: tcp::Connections,
    flows: Arc<Semaphore>,
    /// The tasks of each open socket. TCP connections are not among them, so they outlive their port.
    open: BTreeMap<Listener, Scope>,
}

impl Relay {
    /// Creates a relay without ports, for a process that may have `files` descriptors.
    fn new(files: u64) -> Self {
        let limit = |most: u64| Arc::new(Semaphore::new(usize::try_from(most.min(files / 4)).unwrap_or(0)));
        let (config, watched) = watch::channel(Arc::default());
        let connections = tcp::Connections { config: watched, places: limit(CONNECTIONS_MAX), scope: Scope::new() };
        Self { config, connections, flows: limit(FLOWS_MAX), open: BTreeMap::new() }
    }

    /// Handles one request, and returns whether it was the one to stop. The agent's check that the relay runs sends nothing.
    async fn answer(&mut self, mut stream: UnixStream) -> io::Result<bool> {
        let mut text = String::new();
        timeout(super::REQUEST_TIMEOUT, (&mut stream).take(REQUEST_MAX).read_to_string(&mut text)).await??;
        let (config, is_stopped) = match model::json::from_str::<Request>(&text)? {
            Request::Configure(config) => (config, false),
            Request::Stop => (Config::default(), true),
        };
        let problems = serde_json::to_string(&self.configure(config).await)?;
        // An agent that misses the answer repeats its request.
        let _ = stream.write_all(problems.as_bytes()).await;
        Ok(is_stopped)
    }

    /// Opens and closes sockets to match `config`. Returns a message for each that could not be opened.
    async fn configure(&mut self, config: Config) -> Vec<String> {
        let published = config.ports.iter().map(|port| Listener::Published(port.number, port.protocol));
        let wanted: BTreeSet<Listener> = published.chain(config.gateway.map(Listener::Relays)).collect();
        self.config.send_replace(Arc::new(config));
        let unwanted: Vec<Listener> = self.open.keys().filter(|listener| !wanted.contains(*listener)).copied().collect();
        for listener in unwanted {
            let Some(scope) = self.open.remove(&listener) else { continue };
            scope.stop();
            // The socket is closed once its tasks have ended. They report no failures.
            let _ = scope.join().await;
        }
        let mut problems = Vec::new();
        for listener in wanted {
            let Entry::Vacant(free) = self.open.entry(listener) else { continue };
            match listen(listener, &self.connections, &self.flows) {
                Ok(scope) => {
                    free.insert(scope);
                }
                Err(error) => problems.push(match listener {
                    Listener::Published(port, protocol) => format!("port {} is not open: {error}", protocol.format_port(port)),
                    Listener::Relays(_) => format!("port {RELAY_PORT} is not open for other servers: {error}"),
                }),
            }
        }
        problems.truncate(PROBLEMS_MAX);
        problems
    }
}

/// Opens a socket, and returns the scope of the tasks that serve it.
fn listen(listener: Listener, connections: &tcp::Connections, flows: &Arc<Semaphore>) -> io::Result<Scope> {
    let scope = Scope::new();
    match listener {
        Listener::Published(port, Protocol::Udp) => {
            let (socket, namespace) = (Arc::new(sockets::bind_udp(port)?), connections.config.borrow().namespace.clone());
            scope.job(udp::Flows::new(socket, namespace, Arc::clone(flows), scope.clone()).serve(port));
        }
        Listener::Published(port, Protocol::Tcp) => {
            scope.job(connections.clone().accept(sockets::listen_tcp((Ipv6Addr::UNSPECIFIED, port).into())?, port));
        }
        Listener::Relays(address) => {
            scope.job(connections.clone().accept(sockets::listen_tcp((address, RELAY_PORT).into())?, RELAY_PORT));
        }
    }
    Ok(scope)
}
