//! Tests a pull through a proxy that repeatedly cuts the connection and counts the forwarded bytes.

use crate::{fixtures::*, registry::Registry};
use driver::Images as _;
use model::view::PullRequest;
use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

/// A TCP proxy that closes each connection after a fixed number of response bytes.
struct Proxy {
    address: String,
    passed: Arc<AtomicU64>,
    cuts: Arc<AtomicUsize>,
}

impl Proxy {
    /// Starts a proxy in front of `registry`. Its threads are not joined, and end with the test process.
    fn start(registry: &str, cut_after: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self { address: listener.local_addr().unwrap().to_string(), passed: Arc::default(), cuts: Arc::default() };
        let (registry, passed, cuts) = (registry.to_owned(), Arc::clone(&proxy.passed), Arc::clone(&proxy.cuts));
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let server = TcpStream::connect(&registry).unwrap();
                let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
                let (passed, cuts) = (Arc::clone(&passed), Arc::clone(&cuts));
                std::thread::spawn(move || relay((server, client), cut_after, (&passed, &cuts)));
            }
        });
        proxy
    }
}

fn relay((mut from, mut to): (TcpStream, TcpStream), cut_after: u64, (passed, cuts): (&AtomicU64, &AtomicUsize)) {
    let (mut left, mut piece) = (cut_after, [0; 16 << 10]);
    while let Ok(n) = from.read(&mut piece) {
        let n = n.min(usize::try_from(left).unwrap());
        if n == 0 || to.write_all(&piece[..n]).is_err() {
            break;
        }
        passed.fetch_add(n as u64, Ordering::Relaxed);
        left -= n as u64;
        if left == 0 {
            cuts.fetch_add(1, Ordering::Relaxed);
            break;
        }
    }
    for end in [&from, &to] {
        let _ = end.shutdown(Shutdown::Both);
    }
}

#[test]
fn an_interrupted_pull_resumes_at_its_offset() {
    /// The size of each of the two incompressible layers.
    const LAYER: usize = 24 << 20;
    let registry = Registry::start();
    let noise = || -> Vec<u8> { std::iter::repeat_with(base::env::random_bytes::<1024>).take(LAYER / 1024).flatten().collect() };
    let layers: Vec<_> = ["one", "two"].iter().map(|name| Tar::new().file(name, &noise()).finish()).collect();
    let digest = registry.push("web:1", &layers);
    let proxy = Proxy::start(&registry.address, 3 << 20);
    let store = test_store();
    let request = PullRequest::new(&format!("{}/web:1", proxy.address));
    let image = store.store.pull(&request, &no_progress).unwrap();
    assert_eq!(image.digest, digest);
    let (passed, cuts) = (proxy.passed.load(Ordering::Relaxed), proxy.cuts.load(Ordering::Relaxed));
    // The layers need about sixteen connections of 3 MiB each. A pull that restarted from zero each time would never finish.
    assert!(cuts >= 14, "{cuts} cuts");
    assert!(passed < 2 * LAYER as u64 + (8 << 20), "{passed} bytes for {} bytes of layers", 2 * LAYER);
}
