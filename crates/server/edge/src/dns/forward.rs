//! Forwards queries that the cluster cannot answer to the host's upstream resolvers, in the order in which those are listed.

use super::{
    answer::is_single_label,
    dead_backends,
    question::{HEADER_LEN, KIND_AND_CLASS, Question, Transport, error_reply, question_end},
    resolver_health::ResolverHealth,
    tcp_framing::{read_message, write_message},
};
use base::sync::IgnorePoison as _;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hickory_proto::op::ResponseCode;
use model::project::ProjectId;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, RwLock},
    time::{Duration, Instant, SystemTime},
};
use tokio::{
    net::{TcpStream, UdpSocket},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{sleep, sleep_until},
};

/// The maximum number of forwarded queries in flight. Further ones get `SERVFAIL` immediately.
const OUTSTANDING_MAX: usize = 512;
/// The timeout for a forwarded query. It is less than the two seconds after which Roost's containers retry (`timeout` in
/// resolv.conf(5)).
const FORWARD_TIMEOUT: Duration = Duration::from_millis(1800);
/// The timeout for a forwarded query while all resolvers are unresponsive, as on a network without internet access.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_millis(200);
/// The time to wait for one resolver before also querying the next.
const HEAD_START: Duration = Duration::from_millis(300);
/// The maximum number of upstream resolvers that are used (`MAXNS` in resolv.conf(5)).
const RESOLVERS_MAX: usize = 3;
/// The maximum size of the resolver file in bytes. A larger file is treated as empty.
const FILE_MAX: u64 = 64 * 1024;
/// The minimum interval between checks of the resolver file for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The standard DNS port (RFC 1035).
const PORT: u16 = 53;
/// The maximum size of an upstream answer over UDP, in bytes.
const ANSWER_MAX: usize = 65_535;
/// The number of unrelated datagrams, late or forged, after which a query to a resolver fails.
const STRAY_MAX: usize = 16;

/// The source of the upstream resolvers' addresses.
#[derive(Clone, Debug)]
pub enum Upstreams {
    /// The resolvers listed in a file such as `/etc/resolv.conf`, which is read again when it changes.
    File(PathBuf),
    /// A fixed list of resolver addresses.
    Fixed(Vec<SocketAddr>),
}

/// Forwards DNS queries to upstream resolvers.
pub struct Forwarder {
    upstreams: Upstreams,
    /// This server's own addresses. They are never used as upstreams, because queries would loop.
    own: Vec<SocketAddr>,
    /// The domains that are forwarded to their own servers instead of the upstream resolvers.
    domains: RwLock<Vec<Domain>>,
    /// The addresses of dead backends, which are removed from the answers for `domains`.
    withheld: RwLock<BTreeSet<Ipv4Addr>>,
    permits: Arc<Semaphore>,
    resolver_cache: Mutex<ResolverCache>,
    health: Mutex<ResolverHealth>,
}

/// A domain whose queries are forwarded to dedicated servers.
struct Domain {
    /// The project whose clients use these servers.
    project: ProjectId,
    /// The domain in DNS wire format: each label preceded by its length, then a zero byte.
    suffix: Vec<u8>,
    servers: Arc<[SocketAddr]>,
}

impl Domain {
    /// Whether a query asks for this domain or a name below it.
    fn matches(&self, question: &[u8]) -> bool {
        let Some(end) = question_end(question) else { return false };
        let mut name = &question[HEADER_LEN..end - KIND_AND_CLASS];
        while name.len() > self.suffix.len() {
            name = &name[1 + usize::from(name[0])..];
        }
        name.eq_ignore_ascii_case(&self.suffix)
    }
}

/// The upstream resolvers as they were last loaded, with the data needed to detect a change of their file.
#[derive(Default)]
struct ResolverCache {
    last_checked: Option<Instant>,
    stamp: Option<(SystemTime, u64)>,
    resolvers: Arc<[SocketAddr]>,
}

impl Forwarder {
    /// Creates a forwarder for a DNS server that listens on the addresses `own`.
    pub fn new(upstreams: Upstreams, own: Vec<SocketAddr>) -> Self {
        Self {
            upstreams,
            own,
            domains: RwLock::default(),
            withheld: RwLock::default(),
            permits: Arc::new(Semaphore::new(OUTSTANDING_MAX)),
            resolver_cache: Mutex::default(),
            health: Mutex::default(),
        }
    }

    /// Sets the domains whose queries are forwarded to dedicated servers, each with the addresses of those servers.
    pub fn set_domains(&self, domains: &BTreeMap<String, Vec<Ipv4Addr>>) {
        let domain = |(name, servers): (&String, &Vec<Ipv4Addr>)| {
            let (project, name) = ProjectId::split(name);
            let mut suffix: Vec<u8> = name.split('.').flat_map(|part| [&[part.len() as u8], part.as_bytes()].concat()).collect();
            suffix.push(0);
            Domain { project, suffix, servers: servers.iter().map(|server| SocketAddr::new((*server).into(), PORT)).collect() }
        };
        *self.domains.write().ignore_poison() = domains.iter().map(domain).collect();
    }

    /// Removes these addresses from later answers for the domains of [`Forwarder::set_domains`].
    pub fn set_withheld(&self, addresses: &BTreeSet<Ipv4Addr>) {
        self.withheld.write().ignore_poison().clone_from(addresses);
    }

    fn without_withheld(&self, question: &[u8], answer: Vec<u8>) -> Vec<u8> {
        let withheld = self.withheld.read().ignore_poison();
        let is_ours = || self.domains.read().ignore_poison().iter().any(|domain| domain.matches(question));
        if withheld.is_empty() || !is_ours() {
            return answer;
        }
        dead_backends::remove(&answer, &withheld).unwrap_or(answer)
    }

    /// Returns the servers to forward this query to: those of its domain, or else the upstream resolvers.
    fn servers_for(&self, question: &[u8], project: ProjectId) -> Arc<[SocketAddr]> {
        let domains = self.domains.read().ignore_poison();
        match domains.iter().find(|domain| domain.project == project && domain.matches(question)) {
            Some(domain) => Arc::clone(&domain.servers),
            None => self.resolvers(),
        }
    }

    /// Acquires a permit to forward one query. Returns `None` if too many are already in flight.
    pub fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    /// Forwards a query and returns the first usable answer. If none arrives, the reply is `SERVFAIL`, or `REFUSED` if there are
    /// no resolvers. An unanswered single-label name gets `NXDOMAIN` instead, so that the client does not keep retrying it.
    pub async fn forward(&self, question: &[u8], transport: Transport, project: ProjectId) -> Vec<u8> {
        let resolvers = self.servers_for(question, project);
        if let Some(answer) = self.query_in_order(&resolvers, question, transport).await {
            return self.without_withheld(question, answer);
        }
        let code = match resolvers.is_empty() {
            _ if Question::parse(question).is_ok_and(|question| is_single_label(&question)) => ResponseCode::NXDomain,
            true => ResponseCode::Refused,
            false => ResponseCode::ServFail,
        };
        error_reply(question, code)
    }

    /// Queries the resolvers in order. The next one is queried when an earlier one fails or has not answered within
    /// [`HEAD_START`]. A late answer from an earlier one is still accepted.
    async fn query_in_order(&self, resolvers: &[SocketAddr], question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let begun = base::env::timer();
        let (order, lost) = self.lock_health().order(resolvers, begun);
        let end = begun + if lost { UNRESPONSIVE_TIMEOUT } else { FORWARD_TIMEOUT };
        let (mut next, mut asked, mut refused) = (order.iter(), FuturesUnordered::new(), None);
        let mut open = Vec::new();
        let found = loop {
            if let Some(resolver) = next.next() {
                asked.push(query_resolver(*resolver, question, transport));
                open.push((*resolver, base::env::timer()));
            }
            tokio::select! {
                answer = asked.next() => {
                    let Some((resolver, answer)) = answer else { break None };
                    open.retain(|(other, _)| *other != resolver);
                    self.lock_health().record_response(resolver);
                    match answer {
                        Ok(answer) if is_final(&answer) => break Some(answer),
                        Ok(answer) => refused = Some(answer),
                        Err(error) => tracing::debug!(%resolver, %error, "resolver cannot be asked"),
                    }
                }
                () = sleep(HEAD_START), if !next.as_slice().is_empty() => {}
                () = sleep_until(end) => break None,
            }
        };
        let now = base::env::timer();
        // Count a timeout only against resolvers that had at least `HEAD_START` to answer.
        let silent = open.into_iter().filter(|(_, since)| !lost && now.saturating_duration_since(*since) >= HEAD_START);
        silent.for_each(|(resolver, _)| self.lock_health().record_timeout(resolver, now));
        found.or(refused)
    }

    fn lock_health(&self) -> MutexGuard<'_, ResolverHealth> {
        self.health.lock().ignore_poison()
    }

    /// Returns the current upstream resolvers. The file is checked at most once per [`RELOAD_INTERVAL`], and read again if its
    /// modification time or size has changed.
    fn resolvers(&self) -> Arc<[SocketAddr]> {
        let mut read = self.resolver_cache.lock().ignore_poison();
        let now = base::env::instant();
        if read.last_checked.is_some_and(|looked| now.duration_since(looked) < RELOAD_INTERVAL) {
            return Arc::clone(&read.resolvers);
        }
        read.last_checked = Some(now);
        match &self.upstreams {
            Upstreams::Fixed(addresses) => read.resolvers = self.usable_resolvers(addresses.clone()),
            Upstreams::File(path) => {
                let stamp = stamp(path);
                if read.stamp != stamp {
                    read.stamp = stamp;
                    read.resolvers = self.usable_resolvers(parse(&read_resolver_file(path)));
                }
            }
        }
        Arc::clone(&read.resolvers)
    }

    fn usable_resolvers(&self, mut addresses: Vec<SocketAddr>) -> Arc<[SocketAddr]> {
        addresses.retain(|address| !self.own.iter().any(|own| is_same(*own, *address)));
        addresses.truncate(RESOLVERS_MAX);
        addresses.into()
    }
}

/// Whether a packet sent to `address` would arrive at a socket that is bound to `own`.
fn is_same(own: SocketAddr, address: SocketAddr) -> bool {
    own.port() == address.port() && (own.ip() == address.ip() || (own.ip().is_unspecified() && address.ip().is_loopback()))
}

fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

/// Reads the resolver file. A file that is unreadable or too large is treated as empty.
fn read_resolver_file(path: &Path) -> String {
    let short = fs::metadata(path).is_ok_and(|metadata| metadata.len() <= FILE_MAX);
    if short { fs::read_to_string(path).unwrap_or_default() } else { String::new() }
}

/// Parses the `nameserver` lines of a resolver file. A link-local address with an interface, such as `fe80::1%eth0`, cannot be
/// used here and is skipped.
fn parse(text: &str) -> Vec<SocketAddr> {
    let servers = text.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        (words.next() == Some("nameserver")).then(|| words.next()?.parse::<IpAddr>().ok()).flatten()
    });
    servers.map(|address| SocketAddr::new(address, PORT)).collect()
}

/// Whether an answer makes it unnecessary to try another resolver: its code is neither `SERVFAIL` (2) nor `REFUSED` (5).
fn is_final(answer: &[u8]) -> bool {
    answer.get(3).is_some_and(|byte| !matches!(byte & 0x0f, 2 | 5))
}

async fn query_resolver(resolver: SocketAddr, question: &[u8], transport: Transport) -> (SocketAddr, io::Result<Vec<u8>>) {
    let answer = match transport {
        Transport::Udp => query_udp(resolver, question).await,
        Transport::Tcp => query_tcp(resolver, question).await,
    };
    (resolver, answer.map(|answer| restore_question(&answer, question)))
}

/// Rewrites an upstream answer to have the client's query id and its exact question, including case, because clients may check
/// both.
fn restore_question(answer: &[u8], question: &[u8]) -> Vec<u8> {
    match (question_end(question), question_end(answer)) {
        (Some(end), Some(_)) => [&question[..2], &answer[2..HEADER_LEN], &question[HEADER_LEN..end], &answer[end..]].concat(),
        _ => error_reply(question, ResponseCode::from(0, answer[3] & 0x0f)),
    }
}

/// Sends a query over UDP from a fresh port and with a random id, so that answers are hard to forge (RFC 5452).
async fn query_udp(resolver: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    let asked = with_id(question, base::env::random_bytes());
    socket.send(&asked).await?;
    let mut buffer = vec![0; ANSWER_MAX];
    for _ in 0..STRAY_MAX {
        let length = socket.recv(&mut buffer).await?;
        if is_response_to(&asked, &buffer[..length]) {
            return Ok(buffer[..length].to_vec());
        }
    }
    Err(io::Error::other("too many datagrams that do not match the query"))
}

async fn query_tcp(resolver: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    let asked = with_id(question, base::env::random_bytes());
    write_message(&mut stream, &asked).await?;
    let answer = read_message(&mut stream).await?;
    if !is_response_to(&asked, &answer) {
        return Err(io::Error::other("the response does not match the query"));
    }
    Ok(answer)
}

fn with_id(message: &[u8], id: [u8; 2]) -> Vec<u8> {
    let mut message = message.to_vec();
    message[..2].copy_from_slice(&id);
    message
}

/// Whether a message is the response to a query. It must have the same id and the response flag, and the same question unless it
/// has none.
fn is_response_to(question: &[u8], answer: &[u8]) -> bool {
    if answer.len() < HEADER_LEN || answer[..2] != question[..2] || answer[2] & 0x80 == 0 {
        return false;
    }
    let uncounted = answer[4..6] == [0, 0];
    let end = question_end(question).unwrap_or(HEADER_LEN);
    uncounted || answer.get(HEADER_LEN..end).is_some_and(|asked| asked.eq_ignore_ascii_case(&question[HEADER_LEN..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolvers_are_read_as_the_c_library_reads_them() {
        let text = "# nameserver 1.1.1.1\nsearch example\nnameserver 10.0.0.1\n nameserver\t10.0.0.2 # two\nnameserver fd00::3\nnameserver fe80::1%eth0\nnameserver x\n";
        let expected: Vec<SocketAddr> = ["10.0.0.1:53", "10.0.0.2:53", "[fd00::3]:53"].map(|a| a.parse().unwrap()).to_vec();
        assert_eq!(parse(text), expected);
    }

    #[test]
    fn own_addresses_are_not_used_as_resolvers() {
        let own = vec!["10.88.1.1:53".parse().unwrap(), "0.0.0.0:5353".parse().unwrap()];
        let fixed = ["10.88.1.1:53", "127.0.0.1:5353", "127.0.0.53:53"].map(|a| a.parse().unwrap()).to_vec();
        let forwarder = Forwarder::new(Upstreams::Fixed(fixed), own);
        assert_eq!(forwarder.resolvers()[..], ["127.0.0.53:53".parse().unwrap()]);
    }

    #[test]
    fn each_project_has_its_own_servers_for_a_domain() {
        let forwarder = Forwarder::new(Upstreams::Fixed(Vec::new()), Vec::new());
        forwarder.set_domains(&[("0p000001--consul".to_owned(), vec![Ipv4Addr::new(10, 0, 4, 10)])].into());
        let question = b"\x01\x02\x01\0\0\x01\0\0\0\0\0\0\x06consul\0\0\x01\0\x01";
        assert_eq!(forwarder.servers_for(question, ProjectId::from_random([0, 0, 1])).len(), 1);
        assert!(forwarder.servers_for(question, ProjectId::DEFAULT).is_empty());
    }

    #[test]
    fn domains_have_servers_of_their_own() {
        let forwarder = Forwarder::new(Upstreams::Fixed(vec!["192.0.2.1:53".parse().unwrap()]), Vec::new());
        forwarder.set_domains(&[("consul".to_owned(), vec![Ipv4Addr::new(10, 0, 4, 10)])].into());
        let asked = |name: &[u8]| {
            let question = [b"\x01\x02\x01\0\0\x01\0\0\0\0\0\0", name, b"\0\0\x01\0\x01"].concat();
            forwarder.servers_for(&question, ProjectId::DEFAULT)[0].ip().to_string()
        };
        for (name, server) in [
            (&b"\x04blog\x06consul"[..], "10.0.4.10"),
            (b"\x04blog\x07service\x06CONSUL", "10.0.4.10"),
            (b"\x06consul", "10.0.4.10"),
            (b"\x07xconsul", "192.0.2.1"),
            (b"\x06consul\x07example", "192.0.2.1"),
            (b"\x01a", "192.0.2.1"),
            (b"", "192.0.2.1"),
        ] {
            assert_eq!(asked(name), server, "{name:?}");
        }
    }

    #[test]
    fn an_answer_has_the_question_in_it() {
        let question = b"\x01\x02\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x01\0\x01".to_vec();
        let mut answer = question.clone();
        assert!(!is_response_to(&question, &answer));
        answer[2] = 0x81;
        assert!(is_response_to(&question, &answer));
        answer[13] = b'A';
        assert!(is_response_to(&question, &answer));
        answer[13] = b'b';
        assert!(!is_response_to(&question, &answer));
        answer[0] = 9;
        assert!(!is_response_to(&question, &answer));
        assert!(!is_response_to(&question, &answer[..5]));
    }
}
