//! Content from other servers: their agents hand out blobs by digest. The manager says who has an image when it is needed, and they alone are
//! asked; so nothing has to be told whenever an image arrives somewhere. While the manager cannot be asked, or knows of nobody, all are.

use crate::{Options, engine::context::BlobSourceFactory};
use api::{
    assignment::Assignment,
    path::{AGENT_HOLDERS, AGENT_PORT, BLOBS, segment},
    primitives::name::Name,
};
use base::sync::IgnorePoison as _;
use driver::{DriverError, image::BlobSource};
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
use wire::{client::Client, identity::Identity};

/// Servers asked for one blob when it is not known who has it.
const MAX_PEERS: usize = 32;
/// The manager has so long to say who has an image: it need not look far.
const HOLDERS_TIMEOUT: Duration = Duration::from_secs(2);
/// One of them has so long to begin its answer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// And so long for each further piece.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Where missing content comes from, given the latest assignment.
pub fn sources(options: &Options, handle: Handle) -> BlobSourceFactory {
    let (identity, address) = (options.identity.clone(), options.manager.ip());
    let port = if options.listen.port() == 0 { AGENT_PORT } else { options.listen.port() };
    let manager = Client::tls(options.manager, &identity).map(|client| client.with_timeout(HOLDERS_TIMEOUT));
    Arc::new(move |assignment| {
        Arc::new(Peers {
            manager: manager.clone().ok(),
            peers: peers(assignment, address),
            port,
            holders: Mutex::default(),
            identity: identity.clone(),
            handle: handle.clone(),
        })
    })
}

/// Another server. The manager's may be nameless.
#[derive(Clone, Debug)]
struct Peer {
    name: Option<Name>,
    ip: IpAddr,
    /// It accepts no inbound connection, so the manager relays.
    relayed: bool,
}

/// All others, in the order in which they are asked when nobody is known to have something: the manager's server first, where most images
/// come in, then those after this one, so that not everybody asks the same one.
fn peers(assignment: &Assignment, manager: IpAddr) -> Vec<Peer> {
    let mut others: Vec<_> = assignment.network.peers.iter().collect();
    others.sort_by_key(|peer| (peer.underlay != manager, peer.number < assignment.network.number, peer.number));
    let closed = &assignment.network.mesh.outbound_only;
    let mut list: Vec<_> = others
        .into_iter()
        .map(|peer| Peer { name: Some(peer.name.clone()), ip: peer.underlay, relayed: closed.contains(&peer.name) })
        .collect();
    if manager != assignment.network.underlay && !list.iter().any(|peer| peer.ip == manager) {
        list.insert(0, Peer { name: None, ip: manager, relayed: false });
    }
    list
}

/// Whom to ask: the holders that are known here, in their order, and only if there are none whoever there is.
fn candidates<'a>(peers: &'a [Peer], holders: &[Name]) -> Vec<&'a Peer> {
    let known = |holder: &Name| peers.iter().find(|peer| peer.name.as_ref() == Some(holder));
    let holders: Vec<_> = holders.iter().filter_map(known).collect();
    if holders.is_empty() { peers.iter().take(MAX_PEERS).collect() } else { holders }
}

struct Peers {
    manager: Option<Client>,
    peers: Vec<Peer>,
    port: u16,
    /// Who has which image, as the manager said.
    holders: Mutex<BTreeMap<String, Arc<[Name]>>>,
    identity: Identity,
    handle: Handle,
}

impl BlobSource for Peers {
    fn open(&self, image: &str, digest: &str) -> driver::Result<Box<dyn Read + Send>> {
        let mut answers = Vec::new();
        for peer in candidates(&self.peers, &self.holders(image)) {
            match self.handle.block_on(self.download(peer, digest)) {
                Ok(stream) => return Ok(Box::new(BlockingReader { stream, handle: self.handle.clone() })),
                Err(why) => answers.push(format!("{}: {why}", peer.name.as_ref().map_or("the manager", Name::as_str))),
            }
        }
        // They are gone, or have it no more: whoever tries again asks who has it now.
        self.holders.lock().ignore_poison().remove(image);
        Err(DriverError::retryable(match answers.is_empty() {
            true => format!("{digest} is not here, and there is no other server to ask"),
            false => format!("{digest} is not here, and nobody else gave it: {}", answers.join("; ")),
        }))
    }
}

impl Peers {
    /// Who has an image, asked once. Nobody, if the manager does not say.
    fn holders(&self, image: &str) -> Arc<[Name]> {
        let known = self.holders.lock().ignore_poison().get(image).cloned();
        known.unwrap_or_else(|| {
            let path = format!("{AGENT_HOLDERS}/{}", segment(image));
            let asked = self.manager.as_ref().map(|manager| self.handle.block_on(manager.get::<Vec<Name>>(&path)));
            let holders: Arc<[Name]> = asked.and_then(Result::ok).unwrap_or_default().into();
            self.holders.lock().ignore_poison().insert(image.to_owned(), Arc::clone(&holders));
            holders
        })
    }

    async fn download(&self, peer: &Peer, digest: &str) -> Result<Pin<Box<dyn AsyncRead + Send>>, String> {
        let address = SocketAddr::new(peer.ip, self.port);
        let client = match (&peer.name, &self.manager) {
            (Some(name), Some(manager)) if peer.relayed => manager.relayed_to(address, &self.identity, name),
            (Some(name), _) => Client::tls_to(address, &self.identity, name),
            (None, _) => Client::tls(address, &self.identity),
        };
        let client = client.map_err(|error| error.message)?;
        let path = format!("{BLOBS}/{}", segment(digest));
        let asked = timeout(OPEN_TIMEOUT, client.download(&path)).await;
        let stream = asked.map_err(|_| "no answer in time".to_owned())?.map_err(|error| error.message)?;
        Ok(Box::pin(stream))
    }
}

/// A reader for threads that may block.
struct BlockingReader {
    stream: Pin<Box<dyn AsyncRead + Send>>,
    handle: Handle,
}

impl Read for BlockingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let stream = &mut self.stream;
        // The timer has to be made inside the runtime.
        self.handle
            .block_on(async { timeout(READ_TIMEOUT, stream.read(buffer)).await })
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
        peers(&assignment, manager.parse().unwrap()).iter().map(label).collect()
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
        let all = peers(&assignment, "192.0.2.2".parse().unwrap());
        let ask = |holders: &[&str]| {
            let holders: Vec<_> = holders.iter().map(|name| testing::name(name)).collect();
            candidates(&all, &holders).into_iter().map(label).collect::<Vec<_>>()
        };
        assert_eq!(ask(&["s90", "s3"]), ["s90", "s3"]);
        assert_eq!(ask(&["s3", "unheard-of"]), ["s3"]);
        assert_eq!((ask(&[]).len(), ask(&["unheard-of"]).len()), (MAX_PEERS, MAX_PEERS));
    }
}
