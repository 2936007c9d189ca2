//! Tests webhooks, and provides an HTTP receiver on the simulated network.

use super::harness::{advance, ok, run_with_stdin, up};
use futures_util::FutureExt as _;
use serde_json::Value;
use sim::os::{self, Machine, Process, network};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    rc::Rc,
    time::Duration,
};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use wire::transport::Connection;

/// The simulated machine of all receivers. It is no server, so a server that is cut off from the others still reaches it.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 253);

/// A request that a [`Receiver`] got.
#[derive(Clone, Debug)]
pub struct Request {
    /// The simulated time since the test began.
    pub at: Duration,
    /// The method, the URL and the version.
    pub line: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    async fn read(stream: &mut BufReader<Connection>) -> Option<Self> {
        let (mut lines, mut headers) = (stream.lines(), BTreeMap::new());
        let line = lines.next_line().await.ok()??;
        while let Some((name, value)) = lines.next_line().await.ok()??.split_once(": ") {
            headers.insert(name.to_owned(), value.to_owned());
        }
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await.ok()?;
        Some(Self { at: os::elapsed(), line, headers, body: String::from_utf8(body).unwrap() })
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(self.body.as_bytes()).unwrap()
    }
}

/// An HTTP server that records the requests which it accepts. It works in blocking and in asynchronous tests.
pub struct Receiver {
    pub url: String,
    accepted: Rc<RefCell<Vec<Request>>>,
}

impl Receiver {
    /// Starts a receiver that accepts every request.
    pub fn start() -> Self {
        Self::refusing(|_| None)
    }

    /// Starts a receiver that refuses a request if `refusal` returns a response, without its leading `HTTP/1.1`.
    pub fn refusing(mut refusal: impl FnMut(&Request) -> Option<&'static str> + 'static) -> Self {
        network::set_powered(ADDRESS, true);
        let process = Process::new("receiver", &Machine::new(ADDRESS));
        let bind = |port| wire::server::bind(SocketAddr::from((ADDRESS, port))).now_or_never()?.ok();
        let listener = process.enter(|| (8_000..8_100).find_map(bind)).unwrap();
        let receiver = Self { url: format!("http://{}/in", listener.local_addr().unwrap()), accepted: Rc::default() };
        let accepted = Rc::clone(&receiver.accepted);
        process.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                let read = tokio::time::timeout(Duration::from_secs(5), Request::read(&mut stream)).await;
                let Ok(Some(request)) = read else { continue };
                let refused = refusal(&request);
                accepted.borrow_mut().extend(refused.is_none().then_some(request));
                let response = format!("HTTP/1.1 {}", refused.unwrap_or("204 No Content\r\n\r\n"));
                // The manager may have been killed.
                stream.write_all(response.as_bytes()).await.ok();
                stream.shutdown().await.ok();
            }
        });
        receiver
    }

    pub fn requests(&self) -> Vec<Request> {
        self.accepted.borrow().clone()
    }

    /// Returns the JSON bodies of the accepted requests, oldest first.
    pub fn messages(&self) -> Vec<Value> {
        self.accepted.borrow().iter().map(Request::json).collect()
    }
}

#[test]
fn a_webhook_for_alerts_gets_no_events_and_another_gets_them_after_the_requested_delay() {
    up(1, |lab| {
        let mut refusals = ["429 Too Many Requests\r\nretry-after: 20\r\n\r\n"].into_iter();
        let (alerts, events) = (Receiver::start(), Receiver::refusing(move |_| refusals.next()));
        ok(lab, &format!("webhook add alerts {} --event alert", alerts.url));
        ok(lab, &format!("webhook add events {} --event config", events.url));
        let began = os::elapsed();
        run_with_stdin(lab, "config add a", "x").assert_code(0);
        advance(Duration::from_secs(25));
        let [request] = events.requests().try_into().unwrap();
        assert!(request.line.starts_with("POST ") && request.headers["webhook-signature"].starts_with("v1,"));
        assert!(request.at - began >= Duration::from_secs(20) && alerts.messages().is_empty());
    });
}

#[test]
fn invalid_webhooks_are_rejected() {
    up(1, |lab| {
        ok(lab, "webhook add ops http://127.0.0.1:9/in?token=t0 --event config");
        for (line, code, said) in [
            ("add x ftp://a.example", 2, "http:// or https://"),
            ("add x http://a.example:99999/", 2, "invalid port"),
            ("add x http://a.example --event jobs", 2, "selects no events"),
            ("add x http://a.example --secret-file -", 2, "24 to 64 bytes"),
            ("set ops --url http://other.example/***", 2, "is missing"),
            ("add ops http://a.example", 4, "already"),
            ("test x", 3, "no webhook x"),
        ] {
            let out = run_with_stdin(lab, &format!("webhook {line}"), "whsec_c2hvcnQ=").assert_code(code);
            assert!(out.stderr.contains(said) && out.stdout.is_empty(), "{out}");
        }
    });
}
