//! Questions that others must answer: passed on as they are to the server's own resolvers, in the order they are listed.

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

/// Questions at once that wait for others. One more is answered by "server failure" at once.
const OUTSTANDING_MAX: usize = 512;
/// How long an answer may take: less than the two seconds after which our containers ask again (resolv.conf(5), `timeout`).
const FORWARD_TIMEOUT: Duration = Duration::from_millis(1800);
/// The same while all resolvers are silent, as on a network without a way out.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_millis(200);
/// A resolver that is silent for so long is not the only one asked any more.
const HEAD_START: Duration = Duration::from_millis(300);
/// Resolvers that are asked (resolv.conf(5), `MAXNS`).
const RESOLVERS_MAX: usize = 3;
/// Longest file of resolvers that is read, in bytes.
const FILE_MAX: u64 = 64 * 1024;
/// The file is looked at for changes this often at most.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The port of DNS (RFC 1035).
const PORT: u16 = 53;
/// Longest answer taken by UDP.
const ANSWER_MAX: usize = 65_535;
/// Datagrams that are not the answer (late or forged) before a resolver is given up.
const STRAY_MAX: usize = 16;

/// Who is asked.
#[derive(Clone, Debug)]
pub enum Upstreams {
    /// Those listed in a file like `/etc/resolv.conf`, which is read again when it has changed.
    File(PathBuf),
    /// These.
    Fixed(Vec<SocketAddr>),
}

/// Passes questions on.
pub struct Forwarder {
    upstreams: Upstreams,
    /// Our own addresses: never asked, or a question would go in circles.
    own: Vec<SocketAddr>,
    /// Who answers for some domains instead of the resolvers.
    domains: RwLock<Vec<Domain>>,
    /// Addresses that are removed from the answers for those domains.
    withheld: RwLock<BTreeSet<Ipv4Addr>>,
    permits: Arc<Semaphore>,
    resolver_cache: Mutex<ResolverCache>,
    health: Mutex<ResolverHealth>,
}

/// A domain with servers of its own.
struct Domain {
    /// As at the end of a question's name: a length before each part, and a zero.
    suffix: Vec<u8>,
    servers: Arc<[SocketAddr]>,
}

impl Domain {
    /// Whether a question is about it, or about something in it.
    fn matches(&self, question: &[u8]) -> bool {
        let Some(end) = question_end(question) else { return false };
        let mut name = &question[HEADER_LEN..end - KIND_AND_CLASS];
        while name.len() > self.suffix.len() {
            name = &name[1 + usize::from(name[0])..];
        }
        name.eq_ignore_ascii_case(&self.suffix)
    }
}

/// What was last read.
#[derive(Default)]
struct ResolverCache {
    last_checked: Option<Instant>,
    stamp: Option<(SystemTime, u64)>,
    resolvers: Arc<[SocketAddr]>,
}

impl Forwarder {
    /// A forwarder for a server that listens on `own`.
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

    /// From now on, questions about these domains are passed on to these addresses.
    pub fn set_domains(&self, domains: &BTreeMap<String, Vec<Ipv4Addr>>) {
        let domain = |(name, servers): (&String, &Vec<Ipv4Addr>)| {
            let mut suffix: Vec<u8> = name.split('.').flat_map(|part| [&[part.len() as u8], part.as_bytes()].concat()).collect();
            suffix.push(0);
            Domain { suffix, servers: servers.iter().map(|server| SocketAddr::new((*server).into(), PORT)).collect() }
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

    /// Who can answer this question.
    fn servers_for(&self, question: &[u8]) -> Arc<[SocketAddr]> {
        let domains = self.domains.read().ignore_poison();
        match domains.iter().find(|domain| domain.matches(question)) {
            Some(domain) => Arc::clone(&domain.servers),
            None => self.resolvers(),
        }
    }

    /// Leave to wait for others; None if too many do already.
    pub fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    /// The first answer that is one, else "server failure"; "refused" if there is no resolver at all. A name without dots that nobody
    /// knows does not exist, and so is not asked for again and again.
    pub async fn forward(&self, question: &[u8], transport: Transport) -> Vec<u8> {
        let resolvers = self.servers_for(question);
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

    /// Asks one resolver after the other: the next when those before it refuse or have been silent for [`HEAD_START`], whose answers
    /// are taken all the same.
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
        // Who was not given the time has not been silent.
        let silent = open.into_iter().filter(|(_, since)| !lost && now.saturating_duration_since(*since) >= HEAD_START);
        silent.for_each(|(resolver, _)| self.lock_health().record_timeout(resolver, now));
        found.or(refused)
    }

    fn lock_health(&self) -> MutexGuard<'_, ResolverHealth> {
        self.health.lock().ignore_poison()
    }

    /// Who is asked now. Looks at the file at most every [`LOOK_EVERY`], reads it if its time or length is another.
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

/// Whether what is sent to `address` arrives at a socket bound to `own`.
fn is_same(own: SocketAddr, address: SocketAddr) -> bool {
    own.port() == address.port() && (own.ip() == address.ip() || (own.ip().is_unspecified() && address.ip().is_loopback()))
}

fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

/// A file that cannot be read, or is absurdly long, names nobody.
fn read_resolver_file(path: &Path) -> String {
    let short = fs::metadata(path).is_ok_and(|metadata| metadata.len() <= FILE_MAX);
    if short { fs::read_to_string(path).unwrap_or_default() } else { String::new() }
}

/// The `nameserver` lines. A link-local address with its interface (`fe80::1%eth0`) cannot be asked from here and is passed over.
fn parse(text: &str) -> Vec<SocketAddr> {
    let servers = text.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        (words.next() == Some("nameserver")).then(|| words.next()?.parse::<IpAddr>().ok()).flatten()
    });
    servers.map(|address| SocketAddr::new(address, PORT)).collect()
}

/// Whether another resolver need not be asked: its code is neither "server failure" (2) nor "refused" (5).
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

/// The answer with the question's id and the question itself, letter by letter: clients may check both.
fn restore_question(answer: &[u8], question: &[u8]) -> Vec<u8> {
    match (question_end(question), question_end(answer)) {
        (Some(end), Some(_)) => [&question[..2], &answer[2..HEADER_LEN], &question[HEADER_LEN..end], &answer[end..]].concat(),
        _ => error_reply(question, ResponseCode::from(0, answer[3] & 0x0f)),
    }
}

/// Asks from a port of its own with an id of its own, so that answers are hard to forge (RFC 5452).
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
    Err(io::Error::other("too many datagrams that are no answers"))
}

async fn query_tcp(resolver: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    let asked = with_id(question, base::env::random_bytes());
    write_message(&mut stream, &asked).await?;
    let answer = read_message(&mut stream).await?;
    if !is_response_to(&asked, &answer) {
        return Err(io::Error::other("not an answer to what was asked"));
    }
    Ok(answer)
}

fn with_id(message: &[u8], id: [u8; 2]) -> Vec<u8> {
    let mut message = message.to_vec();
    message[..2].copy_from_slice(&id);
    message
}

/// Whether a message answers a question: same id, marked as answer, and, unless it is only a code, the same name asked for.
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
    fn domains_have_servers_of_their_own() {
        let forwarder = Forwarder::new(Upstreams::Fixed(vec!["192.0.2.1:53".parse().unwrap()]), Vec::new());
        forwarder.set_domains(&[("consul".to_owned(), vec![Ipv4Addr::new(10, 0, 4, 10)])].into());
        let asked = |name: &[u8]| {
            let question = [b"\x01\x02\x01\0\0\x01\0\0\0\0\0\0", name, b"\0\0\x01\0\x01"].concat();
            forwarder.servers_for(&question)[0].ip().to_string()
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
