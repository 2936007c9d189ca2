//! Published ports for IPv6 clients. A detached process, the *relay*, listens on them at all IPv6 addresses of the server, and
//! passes each connection on in one of two ways:
//!
//! - *Directly:* the relay of the backend's server connects inside the pod's namespace, from the client's own address. That needs
//!   a program that listens on IPv6, and a pod that does not restrict its clients.
//! - *With a stand-in:* the relay connects to the same published port over IPv4, from a namespace of its own and an address that
//!   stands in for the client's. The firewall treats that like any other outside client.
//!
//! Neither way needs IPv6 between the servers or IPv6 forwarding. This module keeps the relay's namespace and process.

mod config;
mod process;
mod sockets;
mod tcp;
mod udp;

pub use process::main;

use crate::{
    KernelNetwork, State,
    build_network::set_up_request,
    error::{Error, Result},
    identifiers::{RELAY_LINK, STAND_INS},
    kernel::{
        requests::{Change, address_request, path_request, remove_link_request},
        sysctl,
    },
    links::{
        repairs::DEFAULT_MTU,
        routing::{MAIN_TABLE, Path},
    },
    optional_feature::{FeatureActions, OptionalFeature},
    pods::namespace,
};
use config::{Config, Request};
use model::network::{dataplane::Dataplane, ipv6::TRANSIT};
use std::{
    io::{self, Read as _, Write as _},
    net::{IpAddr, Ipv4Addr, Shutdown},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

/// The subcommand of `roost` that runs [`main`].
pub const SUBCOMMAND: &str = "ipv6-relay";
/// The server's address on the link to the relay's namespace. The relay connects to the published ports there.
const SERVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 191, 1);
/// The namespace's address on that link.
const NAMESPACE_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 191, 2);
/// The interface index of `lo` in every namespace.
const LOOPBACK: u32 = 1;
/// The timeout for a request to the relay. A healthy one responds within milliseconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What the driver remembers about the relay between two checks.
#[derive(Default)]
pub(crate) struct Status {
    pub feature: OptionalFeature,
    /// The configuration that the running relay has applied completely.
    applied: Option<Config>,
}

impl KernelNetwork {
    /// Runs the relay while the cluster has public IPv6 and the server has an IPv6 address. Returns the number of changes.
    pub(crate) fn apply_relay(&self, state: &mut State, dataplane: &Dataplane) -> usize {
        let is_wanted = dataplane.public_ipv6.is_some() && self.has_ipv6_address(dataplane);
        let (mtu, Status { feature, applied }) = (state.mtu.unwrap_or(DEFAULT_MTU), &mut state.relay);
        let ensure = || -> Result<usize> {
            let config = Config::new(dataplane, &self.options.netns_dir, self.relay_namespace());
            Ok(self.ensure_relay_link(mtu)? + self.configure_relay(config, applied)?)
        };
        feature.reconcile("public IPv6", is_wanted, FeatureActions { ensure, remove: || self.stop_relay() })
    }

    /// Stops the relay, which ends its connections, and removes its namespace. Succeeds if there is none.
    pub(crate) fn stop_relay(&self) -> Result<usize> {
        let stopped = UnixStream::connect(self.relay_socket()).ok().map(|stream| send(stream, &Request::Stop)).transpose();
        let stopped = stopped.map_err(|error| Error::kernel("stop the relay", error))?;
        // The file is missing unless a relay has run.
        let _ = std::fs::remove_file(self.relay_socket());
        self.netlink.batch(vec![remove_link_request(RELAY_LINK)])?;
        namespace::remove(&self.relay_namespace())?;
        Ok(usize::from(stopped.is_some()))
    }

    /// Whether outside clients may reach the server over IPv6. If the kernel does not answer, that is assumed, because stopping
    /// the relay would end their connections.
    fn has_ipv6_address(&self, dataplane: &Dataplane) -> bool {
        let own: Vec<_> = dataplane.prefixes().map(|(_, prefix)| prefix).chain([TRANSIT]).collect();
        let is_public = |address: &IpAddr| match address {
            IpAddr::V6(address) => config::is_routable(*address) && own.iter().all(|prefix| prefix.ipv4(*address).is_none()),
            IpAddr::V4(_) => false,
        };
        self.netlink.addresses().ok().is_none_or(|all| all.iter().any(|(_, address, _)| is_public(address)))
    }

    fn relay_socket(&self) -> PathBuf {
        self.options.netns_dir.with_file_name("ipv6-relay.sock")
    }

    /// Returns the file of the relay's namespace, which is beside those of the builds.
    fn relay_namespace(&self) -> PathBuf {
        self.options.netns_dir.with_file_name("ways").join("relay")
    }

    /// Creates or repairs the relay's namespace, which owns all stand-in addresses, and the server's route to them.
    fn ensure_relay_link(&self, mtu: u32) -> Result<usize> {
        let route = Path { table: MAIN_TABLE, to: STAND_INS, via: NAMESPACE_ADDRESS };
        if let Some(link) = self.netlink.link(RELAY_LINK)?.filter(|link| link.up && link.mtu == mtu)
            && self.netlink.paths(link.index)?.contains(&route)
            && namespace::open(&self.relay_namespace())?.is_some()
        {
            return Ok(0);
        }
        self.netlink.batch(vec![remove_link_request(RELAY_LINK)])?;
        let namespace = namespace::ensure(&self.relay_namespace(), &self.parent_ns)?;
        // An address on `lo` makes its whole subnet local.
        let all =
            address_request(Change::Add, LOOPBACK, Ipv4Addr::from(u32::from(STAND_INS.network()) + 1), STAND_INS.prefix_len());
        namespace.netlink.batch(vec![set_up_request("lo", LOOPBACK), all])?;
        let index = self.connect_namespace(RELAY_LINK, &namespace, [SERVER_ADDRESS, NAMESPACE_ADDRESS], mtu)?;
        sysctl::ensure(&format!("net/ipv4/conf/{RELAY_LINK}/forwarding"), 1)?;
        self.netlink.batch(vec![path_request(Change::Add, index, route)])?;
        Ok(1)
    }

    /// Starts the relay if it is not running, and sends it the configuration unless it has that already.
    fn configure_relay(&self, config: Config, applied: &mut Option<Config>) -> Result<usize> {
        let failed = |error: io::Error| Error::kernel("configure the relay", error);
        let running = UnixStream::connect(self.relay_socket()).ok();
        if running.is_some() && applied.as_ref() == Some(&config) {
            return Ok(0);
        }
        *applied = None;
        let stream = running.map_or_else(|| self.start_relay(), Ok).map_err(|error| Error::kernel("start the relay", error))?;
        let problems = send(stream, &Request::Configure(config.clone())).map_err(failed)?;
        if !problems.is_empty() {
            return Err(Error::BadLink(problems.join("; ")));
        }
        *applied = Some(config);
        Ok(1)
    }

    /// Starts the relay and connects to it. The command forks a detached process, and exits once the socket is open.
    fn start_relay(&self) -> io::Result<UnixStream> {
        let (program, arguments) =
            self.options.relay_program.split_first().ok_or_else(|| io::Error::other("there is no program"))?;
        let ended =
            Command::new(program).args(arguments).arg(self.relay_socket()).stdin(Stdio::null()).stdout(Stdio::null()).output()?;
        if !ended.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&ended.stderr).trim().to_owned()));
        }
        UnixStream::connect(self.relay_socket())
    }
}

/// Sends a request to the relay, and returns its messages about the ports that it could not open.
fn send(mut stream: UnixStream, request: &Request) -> io::Result<Vec<String>> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(serde_json::to_string(request)?.as_bytes())?;
    stream.shutdown(Shutdown::Write)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(model::json::from_str(&answer)?)
}
