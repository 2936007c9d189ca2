//! HTTP and DNS clients that run on a test thread, in the network namespace of a server or of the external client.

use crate::Netns;
use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

/// The timeout for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before each request of [`Requests::start`]. BusyBox's web server starts a process for each request, so a loop without
/// a pause would occupy a processor. The long forms do not pause, so that they notice the shortest gaps.
const REQUEST_PAUSE: Duration = Duration::from_millis(5);
/// The maximum number of failure messages to record. Further failures are only counted.
const MAX_RECORDED_FAILURES: usize = 20;

/// A minimal HTTP and DNS client that uses the calling thread's network namespace.
pub struct Client;

impl Client {
    /// Sends one GET request on a new connection and returns the body. Any status other than 200 is an error.
    pub fn get(to: SocketAddr) -> io::Result<String> {
        Self::get_with_host(to, &to.to_string())
    }

    /// Like [`Client::get`], with `host` as the `Host` header.
    pub fn get_with_host(to: SocketAddr, host: &str) -> io::Result<String> {
        Self::exchange(TcpStream::connect_timeout(&to, REQUEST_TIMEOUT)?, &format!("GET / HTTP/1.0\r\nHost: {host}\r\n\r\n"))
    }

    /// Sends a whole HTTP/1.0 request, and returns the response's body. Any status other than 200 is an error.
    pub fn exchange(mut stream: TcpStream, request: &str) -> io::Result<String> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        let (head, body) =
            text.split_once("\r\n\r\n").ok_or_else(|| io::Error::other(format!("truncated response: {text:?}")))?;
        if head.split(' ').nth(1) != Some("200") {
            return Err(io::Error::other(format!("unexpected response: {head:?}")));
        }
        Ok(body.to_owned())
    }

    /// Queries a DNS server for the A records of `name` (RFC 1035). Returns an empty list if the name does not exist.
    pub fn resolve(server: Ipv4Addr, name: &str) -> io::Result<Vec<Ipv4Addr>> {
        Ok(Self::query::<4>(server, name, TYPE_A)?.into_iter().map(Ipv4Addr::from).collect())
    }

    /// Like [`Self::resolve`], for AAAA records.
    pub fn resolve_ipv6(server: Ipv4Addr, name: &str) -> io::Result<Vec<Ipv6Addr>> {
        Ok(Self::query::<16>(server, name, TYPE_AAAA)?.into_iter().map(Ipv6Addr::from).collect())
    }

    fn query<const N: usize>(server: Ipv4Addr, name: &str, kind: u8) -> io::Result<Vec<[u8; N]>> {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        socket.send_to(&encode_query(name, kind), (server, 53))?;
        let mut buffer = [0; 1232];
        let (count, _) = socket.recv_from(&mut buffer)?;
        parse_addresses(&buffer[..count], kind).ok_or_else(|| io::Error::other("malformed DNS response"))
    }
}

const TYPE_A: u8 = 1;
const TYPE_AAAA: u8 = 28;

/// Encodes a DNS query for one type of records of `name`, with recursion desired.
fn encode_query(name: &str, kind: u8) -> Vec<u8> {
    let [a, b] = base::env::random_bytes::<2>();
    let mut out = vec![a, b, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.trim_end_matches('.').split('.') {
        out.push(u8::try_from(label.len()).unwrap_or_else(|_| panic!("{name} is not a valid DNS name")));
        out.extend_from_slice(label.as_bytes());
    }
    out.extend_from_slice(&[0, 0, kind, 0, 1]);
    out
}

fn skip_name(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *bytes.get(at)? {
            0 => return Some(at + 1),
            length if length & 0xc0 == 0xc0 => return Some(at + 2),
            length => at += 1 + usize::from(length),
        }
    }
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

/// Returns the addresses of one record type in the answer section of a DNS response.
fn parse_addresses<const N: usize>(bytes: &[u8], wanted: u8) -> Option<Vec<[u8; N]>> {
    let mut at = skip_name(bytes, 12)? + 4;
    let mut found = Vec::new();
    for _ in 0..read_u16(bytes, 6)? {
        at = skip_name(bytes, at)?;
        let (kind, length) = (read_u16(bytes, at)?, usize::from(read_u16(bytes, at + 8)?));
        let data = bytes.get(at + 10..at + 10 + length)?;
        if kind == u16::from(wanted) {
            found.extend(<[u8; N]>::try_from(data).ok());
        }
        at += 10 + length;
    }
    Some(found)
}

/// The results of a request loop.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The number of successful requests.
    pub good: u64,
    /// The number of requests that failed or got a wrong response.
    pub bad: u64,
    /// The messages of the first failures.
    pub failures: Vec<String>,
    /// The distinct response bodies.
    pub bodies: std::collections::BTreeSet<String>,
}

/// A thread that sends requests continuously until it is stopped.
pub struct RequestLoop {
    stop: Arc<AtomicBool>,
    counted: Arc<AtomicU64>,
    thread: Option<JoinHandle<Requests>>,
}

impl Requests {
    /// Starts a loop of GET requests from a network namespace. It cycles through `targets` and opens a new connection for each
    /// request.
    pub fn start(netns: &Netns, targets: Vec<SocketAddr>) -> RequestLoop {
        Self::start_with(netns, move |n| {
            if !crate::is_long() {
                std::thread::sleep(REQUEST_PAUSE);
            }
            let to = targets[usize::try_from(n).unwrap_or(0) % targets.len()];
            Client::get(to).map(Some).map_err(|error| format!("{to}: {error}"))
        })
    }

    /// Starts a loop that calls `work` in a network namespace. `work` returns a response body, `None` for an attempt that does
    /// not count, or an error message.
    pub fn start_with(
        netns: &Netns,
        mut work: impl FnMut(u64) -> Result<Option<String>, String> + Send + 'static,
    ) -> RequestLoop {
        let (stop, counted) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (netns, stopped, progress) = (netns.clone(), Arc::clone(&stop), Arc::clone(&counted));
        let thread = std::thread::spawn(move || {
            netns.enter();
            let mut all = Self::default();
            let mut number = 0;
            while !stopped.load(Ordering::Relaxed) {
                all.count(work(number));
                progress.store(all.good + all.bad, Ordering::Relaxed);
                number += 1;
            }
            all
        });
        RequestLoop { stop, counted, thread: Some(thread) }
    }

    fn count(&mut self, outcome: Result<Option<String>, String>) {
        match outcome {
            Ok(None) => {}
            Ok(Some(body)) => {
                self.good += 1;
                self.bodies.insert(body);
            }
            Err(why) => {
                self.bad += 1;
                if self.failures.len() < MAX_RECORDED_FAILURES {
                    self.failures.push(format!("{} {why}", base::env::now_millis()));
                }
            }
        }
    }

    /// Asserts that no request failed and that at least `least` succeeded.
    #[track_caller]
    pub fn assert_none_lost(&self, least: u64) {
        eprintln!("{} of {} requests lost", self.bad, self.good + self.bad);
        assert!(self.bad == 0, "{} of {} requests lost: {:#?}", self.bad, self.good + self.bad, self.failures);
        assert!(self.good >= least, "only {} requests", self.good);
    }
}

impl RequestLoop {
    /// Returns the number of requests that have succeeded or failed so far. A test that needs a certain number waits for it,
    /// because the rate depends on the machine.
    pub fn count(&self) -> u64 {
        self.counted.load(Ordering::Relaxed)
    }

    /// Stops the loop and returns its results.
    pub fn stop(mut self) -> Requests {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().map(JoinHandle::join);
        thread.and_then(Result::ok).unwrap_or_else(|| panic!("the client died"))
    }
}

impl Drop for RequestLoop {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_messages_follow_rfc_1035() {
        let asked = encode_query("web.internal", TYPE_A);
        assert_eq!(&asked[12..], b"\x03web\x08internal\0\0\x01\0\x01");
        let mut answer = asked.clone();
        answer[7] = 2;
        for last in [7, 8] {
            answer.extend_from_slice(&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4, 10, 0, 1, last]);
        }
        assert_eq!(parse_addresses::<4>(&answer, TYPE_A).unwrap(), [[10, 0, 1, 7], [10, 0, 1, 8]]);
        assert!(parse_addresses::<4>(&asked, TYPE_A).unwrap().is_empty());
        assert!(parse_addresses::<4>(&answer[..answer.len() - 1], TYPE_A).is_none());
    }
}
