//! Fetches image blobs by digest from the agents of other servers. When an image is needed, the manager is asked which servers
//! hold it, so no server has to be notified when an image arrives elsewhere. If the manager is unreachable or lists no holder,
//! all servers are tried.

use crate::{Options, engine::context::BlobSourceFactory, manager::leader::ManagerLocation};
use base::supervise::block_on;
use base::sync::IgnorePoison as _;
use driver::{DriverError, image::BlobSource};
use model::{
    assignment::NetworkAssignment,
    collections::Order as _,
    path::{AGENT_HOLDERS, AGENT_PORT, BLOBS, segment},
    primitives::name::Name,
};
use std::{
    collections::BTreeMap,
    io::{self, Read},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    runtime::Handle,
    time::timeout,
};
use wire::{client::Client, identity::LiveIdentity};

/// The maximum number of servers to try for one blob when it is unknown which servers have it.
const MAX_PEERS: usize = 32;
/// The timeout for asking the manager which servers hold an image. It is short because the lookup is cheap.
const HOLDERS_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a peer to start sending a blob.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for each further read from a peer.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a function that creates a blob source from the latest assignment.
pub fn sources(options: &Options, manager: Arc<ManagerLocation>, handle: Handle) -> BlobSourceFactory {
    let identity = manager.identity.clone();
    let port = if options.listen.port() == 0 { AGENT_PORT } else { options.listen.port() };
    Arc::new(move |assignment| {
        Arc::new(Peers {
            manager: Arc::clone(&manager),
            network: assignment.network.clone(),
            port,
            holders: Mutex::default(),
            identity: identity.clone(),
            handle: handle.clone(),
        })
    })
}

/// Another server that may have a blob. The manager's server has no name if it is not among the assignment's peers.
#[derive(Clone, Debug)]
struct Peer {
    name: Option<Name>,
    ip: IpAddr,
    /// Whether the server accepts no inbound connections, so that the manager must relay requests to it.
    relayed: bool,
}

/// Lists all other servers in the order in which they are tried when it is unknown which have an image. The manager's server
/// comes first, because most images arrive there. The rest follow by server number, starting after this server's, which spreads
/// the load.
fn peers(network: &NetworkAssignment, manager: IpAddr) -> Vec<Peer> {
    let mut others: Vec<_> = network.peers.iter().collect();
    others.order_by_key(|peer| (peer.underlay != manager, peer.number < network.number, peer.number));
    let closed = &network.mesh.outbound_only;
    let mut list: Vec<_> = others
        .into_iter()
        .map(|peer| Peer { name: Some(peer.name.clone()), ip: peer.underlay, relayed: closed.contains(&peer.name) })
        .collect();
    if manager != network.underlay && !list.iter().any(|peer| peer.ip == manager) {
        list.insert(0, Peer { name: None, ip: manager, relayed: false });
    }
    list
}

/// Returns the servers to try: the `peers` that are named in `holders`, in the order of `holders`. If there are none, returns the
/// first [`MAX_PEERS`] peers.
fn candidates<'a>(peers: &'a [Peer], holders: &[Name]) -> Vec<&'a Peer> {
    let known = |holder: &Name| peers.iter().find(|peer| peer.name.as_ref() == Some(holder));
    let holders: Vec<_> = holders.iter().filter_map(known).collect();
    if holders.is_empty() { peers.iter().take(MAX_PEERS).collect() } else { holders }
}

struct Peers {
    manager: Arc<ManagerLocation>,
    /// The servers are listed from this only when a blob is fetched, because most sources are never used.
    network: NetworkAssignment,
    port: u16,
    /// A cache of the servers that have each image, as reported by the manager.
    holders: Mutex<BTreeMap<String, Arc<[Name]>>>,
    identity: LiveIdentity,
    handle: Handle,
}

impl BlobSource for Peers {
    fn open(&self, image: &str, digest: &str) -> driver::Result<Box<dyn Read + Send>> {
        let mut answers = Vec::new();
        for peer in candidates(&peers(&self.network, self.manager.link().address.ip()), &self.holders(image)) {
            match block_on(&self.handle, self.download(peer, digest)) {
                Ok(stream) => return Ok(Box::new(BlockingReader { stream, handle: self.handle.clone() })),
                Err(why) => answers.push(format!("{}: {why}", peer.name.as_ref().map_or("the manager", Name::as_str))),
            }
        }
        // The cached servers are gone or no longer have the blob. Clear the entry, so that a retry asks the manager again.
        self.holders.lock().ignore_poison().remove(image);
        Err(DriverError::retryable(match answers.is_empty() {
            true => format!("{digest} is not on this server, and there is no other server to ask"),
            false => format!("{digest} is not on this server, and no other server provided it: {}", answers.join("; ")),
        }))
    }
}

impl Peers {
    /// Returns the servers that have an image, asking the manager only once. The list is empty if the manager does not reply.
    fn holders(&self, image: &str) -> Arc<[Name]> {
        let known = self.holders.lock().ignore_poison().get(image).cloned();
        known.unwrap_or_else(|| {
            let path = format!("{AGENT_HOLDERS}/{}", segment(image));
            let manager = self.manager.link().client.with_timeout(HOLDERS_TIMEOUT);
            let holders: Arc<[Name]> = block_on(&self.handle, manager.get::<Vec<Name>>(&path)).unwrap_or_default().into();
            self.holders.lock().ignore_poison().insert(image.to_owned(), Arc::clone(&holders));
            holders
        })
    }

    async fn download(&self, peer: &Peer, digest: &str) -> Result<Pin<Box<dyn AsyncRead + Send>>, String> {
        let address = SocketAddr::new(peer.ip, self.port);
        let client = match &peer.name {
            Some(name) if peer.relayed => self.manager.link().client.relayed_to(address, &self.identity, name),
            Some(name) => Client::tls_to(address, &self.identity, name),
            None => Client::tls(address, &self.identity),
        };
        let client = client.map_err(|error| error.message)?;
        let path = format!("{BLOBS}/{}", segment(digest));
        let asked = timeout(OPEN_TIMEOUT, client.download(&path)).await;
        let stream = asked.map_err(|_| "no answer in time".to_owned())?.map_err(|error| error.message)?;
        Ok(Box::pin(stream))
    }
}

/// Adapts an async stream to [`Read`] for use on a blocking thread.
struct BlockingReader {
    stream: Pin<Box<dyn AsyncRead + Send>>,
    handle: Handle,
}

impl Read for BlockingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let stream = &mut self.stream;
        // The timer must be created inside the Tokio runtime.
        block_on(&self.handle, async { timeout(READ_TIMEOUT, stream.read(buffer)).await })
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn order(own: u16, manager: &str) -> Vec<String> {
        let mut assignment = testing::assignment(1);
        assignment.network.number = own;
        assignment.network.underlay = format!("192.0.2.{own}").parse().unwrap();
        assignment.network.peers = (1..=4).filter(|n| *n != own).map(testing::peer).collect();
        peers(&assignment.network, manager.parse().unwrap()).iter().map(label).collect()
    }

    fn label(peer: &Peer) -> String {
        peer.name.as_ref().map_or(peer.ip.to_string(), Name::to_string)
    }

    #[test]
    fn the_managers_server_is_asked_first_then_those_after_us() {
        assert_eq!(order(2, "192.0.2.1"), ["s1", "s3", "s4"]);
        assert_eq!(order(3, "192.0.2.1"), ["s1", "s4", "s2"]);
        assert_eq!(order(1, "192.0.2.1"), ["s2", "s3", "s4"]);
        assert_eq!(order(4, "198.51.100.1"), ["198.51.100.1", "s1", "s2", "s3"]);
    }

    #[test]
    fn only_holders_are_tried_wherever_they_are_in_the_list() {
        let mut assignment = testing::assignment(1);
        assignment.network.peers = (2..=100).map(testing::peer).collect();
        let all = peers(&assignment.network, "192.0.2.2".parse().unwrap());
        let ask = |holders: &[&str]| {
            let holders: Vec<_> = holders.iter().map(|name| testing::name(name)).collect();
            candidates(&all, &holders).into_iter().map(label).collect::<Vec<_>>()
        };
        assert_eq!(ask(&["s90", "s3"]), ["s90", "s3"]);
        assert_eq!(ask(&["s3", "unheard-of"]), ["s3"]);
        assert_eq!((ask(&[]).len(), ask(&["unheard-of"]).len()), (MAX_PEERS, MAX_PEERS));
    }
}
