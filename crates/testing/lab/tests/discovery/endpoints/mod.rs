//! Tests the discovery endpoint's Consul-compatible HTTP API and DNS server.

mod checks;
mod routes;

use lab::{Background, Client, Lab, Netns, Requests, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for one request, including blocking queries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the result of a health check with a one-second interval to appear in all responses. That normally takes two
/// seconds; the rest is a margin for load.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A discovery endpoint that runs on s1, on its own address.
struct Endpoint {
    process: Background,
    netns: Netns,
    address: String,
}

/// An HTTP response with its `X-Consul-Index`.
struct Response {
    status: u16,
    index: u64,
    text: String,
}

impl Response {
    #[track_caller]
    fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {:?}", self.text))
    }
}

impl Endpoint {
    fn start(lab: &Lab, at: &str) -> Self {
        let words = ["endpoint-serve", "--address", at, "--node", "agent", "--clients", "10.0.0.0/8"];
        let process = lab.command_on("s1", &words).start();
        let endpoint = Self { process, netns: lab.netns("s1"), address: at.to_owned() };
        eventually(TIMEOUT, "the endpoint has connected to the manager", || {
            endpoint.try_request("GET", "/v1/status/leader", "").is_some_and(|answer| answer.text.len() > 4)
        });
        endpoint
    }

    fn try_request(&self, method: &str, path: &str, body: &str) -> Option<Response> {
        let head = format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
        let text = self.netns.run(|| {
            let mut stream = TcpStream::connect((self.address.as_str(), 8500)).ok()?;
            stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
            stream.write_all(format!("{head}{body}").as_bytes()).ok()?;
            let mut text = String::new();
            stream.read_to_string(&mut text).ok()?;
            Some(text)
        })?;
        let (head, body) = text.split_once("\r\n\r\n")?;
        let index = head.lines().find_map(|line| line.strip_prefix("x-consul-index: ")?.parse().ok());
        Some(Response { status: head.split(' ').nth(1)?.parse().ok()?, index: index.unwrap_or(0), text: body.to_owned() })
    }

    #[track_caller]
    fn request(&self, method: &str, path: &str, body: &str) -> Response {
        self.try_request(method, path, body).unwrap_or_else(|| panic!("{method} {path} is not answered"))
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.request("GET", path, "").json()
    }

    #[track_caller]
    fn put(&self, path: &str, body: &Value) -> Response {
        let answer = self.request("PUT", path, &if body.is_null() { String::new() } else { body.to_string() });
        assert_eq!(answer.status, 200, "{path}: {}", answer.text);
        answer
    }

    /// Queries this endpoint with `dig` and returns the output.
    fn dig(&self, lab: &Lab, words: &[&str]) -> String {
        let server = format!("@{}", self.address);
        lab.exec_on("s1", &[&["dig", server.as_str(), "+time=2", "+tries=2"], words].concat()).run().assert_code(0).stdout
    }
}

#[test]
fn a_registered_service_is_found_over_http_and_dns_and_outlives_endpoint_and_manager() {
    let lab = Lab::up(1);
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    let web = |n: u8| json!({"ID": format!("web{n}"), "Name": "web", "Port": 80, "Address": format!("10.9.0.{n}"), "Tags": [format!("v{n}")]});
    endpoint.put("/v1/agent/service/register", &web(1));
    endpoint.put("/v1/agent/service/register", &web(2));
    assert_eq!(endpoint.get("/v1/catalog/services"), json!({"web": ["v1", "v2"]}));
    check_dns_records(&lab, &endpoint);
    let other = Endpoint::start(&lab, "127.0.0.3");
    assert_eq!(other.get("/v1/agent/services"), endpoint.get("/v1/agent/services"), "any endpoint is the same agent");
    endpoint.process.signal(Signal::SIGTERM);
    endpoint.process.wait(TIMEOUT);
    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGKILL);
    // Reads continue without a manager. Writes resume when it has restarted.
    assert_eq!(other.get("/v1/health/service/web?passing").as_array().unwrap().len(), 2);
    eventually(TIMEOUT, "a write after the manager's death", || {
        other.try_request("PUT", "/v1/agent/service/deregister/web1", "").is_some_and(|answer| answer.status == 200)
    });
    let left = other.get("/v1/catalog/service/web");
    assert_eq!((left.as_array().unwrap().len(), &left[0]["ServiceID"]), (1, &json!("web2")));
    other.put("/v1/agent/service/deregister/web2", &Value::Null);
    assert!(other.dig(&lab, &["web.service.consul"]).contains("status: NXDOMAIN"));
}

#[test]
fn an_endpoint_keeps_answering_when_the_others_are_killed() {
    let lab = Lab::up(1);
    let [first, second, last] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"].map(|at| Endpoint::start(&lab, at));
    first.put("/v1/agent/service/register", &json!({"Name": "web", "Address": "10.9.0.1"}));
    eventually(TIMEOUT, "the last endpoint has the service", || last.get("/v1/catalog/service/web") != json!([]));
    let asked = Requests::start_with(&last.netns, |number| finds_web(Ipv4Addr::new(127, 0, 0, 4), number));
    for endpoint in [first, second] {
        endpoint.process.signal(Signal::SIGKILL);
        endpoint.process.wait(TIMEOUT);
        last.put("/v1/agent/service/register", &json!({"Name": "later"}));
    }
    let (before, killed) = (asked.count(), base::env::instant());
    eventually(TIMEOUT, "a hundred requests in at least half a second", || {
        asked.count() >= before + 100 && killed.elapsed() >= Duration::from_millis(500)
    });
    asked.stop().assert_none_lost(100);
}

/// Looks up the service `web`, alternating between DNS and HTTP by request number.
fn finds_web(at: Ipv4Addr, number: u64) -> Result<Option<String>, String> {
    let found = match number % 2 {
        0 => Client::resolve(at, "web.consul").map(|all| all.len() == 1),
        _ => Client::get((at, 8500).into()).map(|page| page.contains("<h2>web</h2>")),
    };
    match found {
        Ok(true) => Ok(Some("found".to_owned())),
        Ok(false) => Err("web is not found".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn check_dns_records(lab: &Lab, endpoint: &Endpoint) {
    for (words, want) in [
        (&["+short", "web.consul"][..], &["10.9.0.1", "10.9.0.2"][..]),
        (&["+short", "Web.service.consul", "+tcp"], &["10.9.0.1", "10.9.0.2"]),
        (&["+short", "v2.web.service.consul", "-p", "8600"], &["10.9.0.2"]),
        (&["+short", "agent.node.consul"], &["127.0.0.2"]),
        (&["+short", "-x", "10.9.0.1"], &["web.service.consul."]),
        (&["web.service.consul", "SRV"], &["1 1 80 0a090001.addr.dc1.consul.", "\tA\t10.9.0.2"]),
        (&["_web._tcp.service.consul", "SRV"], &["ANSWER: 2", "ADDITIONAL: 3"]),
        (&["web.service.consul", "AAAA"], &["status: NOERROR", "ANSWER: 0, AUTHORITY: 1", "SOA\tns.consul."]),
        (&["none.service.consul"], &["status: NXDOMAIN", "ANSWER: 0, AUTHORITY: 1", ";none.service.consul.\t"]),
    ] {
        let said = endpoint.dig(lab, words);
        assert!(want.iter().all(|part| said.contains(part)), "{words:?}: {said}");
    }
    let first = || endpoint.dig(lab, &["+short", "web.consul"]).lines().next().map(str::to_owned);
    assert_ne!(first(), first(), "the answers rotate");
}

#[test]
fn checks_filter_results_and_wake_blocking_queries() {
    let lab = Lab::up(1);
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    let check = json!({"TCP": "127.0.0.1:7443", "Interval": "200ms"});
    endpoint.put("/v1/agent/service/register", &json!({"Name": "api", "Port": 7443, "Address": "127.0.0.1", "Check": check}));
    let passing = || endpoint.request("GET", "/v1/health/service/api?passing", "");
    eventually(TIMEOUT, "the manager's own port answers", || passing().json() != json!([]));
    let waits = format!("/v1/health/service/api?passing&wait=20s&index={}", passing().index);
    std::thread::scope(|scope| {
        let news = scope.spawn(|| endpoint.request("GET", &waits, ""));
        std::thread::sleep(Duration::from_millis(200));
        endpoint.put("/v1/agent/service/maintenance/api?enable=true&reason=work", &Value::Null);
        let news = news.join().unwrap();
        assert_eq!(news.json(), json!([]));
    });
    assert_eq!(endpoint.dig(&lab, &["+short", "api.consul"]), "");
    endpoint.put("/v1/agent/service/maintenance/api?enable=false", &Value::Null);
    assert_eq!(endpoint.dig(&lab, &["+short", "api.consul"]), "127.0.0.1\n");
    check_ttl_expiry(&endpoint);
    let page = endpoint.request("GET", "/ui", "").text;
    assert!(page.contains("<h2>api</h2>") && page.contains("passing"), "{page}");
}

fn check_ttl_expiry(endpoint: &Endpoint) {
    endpoint.put("/v1/agent/service/register", &json!({"Name": "beat", "Check": {"TTL": "1s"}}));
    let state = || endpoint.get("/v1/health/checks/beat")[0]["Status"].clone();
    assert_eq!(state(), "critical");
    endpoint.put("/v1/agent/check/pass/service:beat", &Value::Null);
    assert_eq!(state(), "passing");
    eventually(TIMEOUT, "it is critical after the TTL expires", || state() == "critical");
}

/// Waits until both DNS and HTTP return the service (or both omit it), and returns how long that took.
fn wait_for_visibility(endpoint: &Endpoint, service: &str, is_found: bool) -> Duration {
    let (began, at) = (base::env::instant(), endpoint.address.parse().unwrap());
    let (name, passing) = (format!("{service}.consul"), format!("/v1/health/service/{service}?passing"));
    eventually(PROPAGATION_TIMEOUT, &format!("{service} is found: {is_found}"), || {
        let named = endpoint.netns.run(|| Client::resolve(at, &name)).unwrap();
        [!named.is_empty(), endpoint.get(&passing) != json!([])] == [is_found; 2]
    });
    began.elapsed()
}

#[test]
fn a_failing_service_quickly_leaves_and_rejoins_all_answers() {
    let lab = Lab::with_tiny(1);
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    // The service `inside` is health-checked by its server's agent, and the service `beside` by the discovery endpoint.
    lab.ok(&["run", "-d", "--name", "c1", "tiny", "/bin/httpd", "-f", "-p", "80", "-h", "/srv"]);
    let page = |script: &str| lab.ok(&["exec", "c1", "/bin/sh", "-c", script]);
    page("echo well >/srv/index.html");
    lab.ok(&["addservice", "c1", "inside", "80"]);
    lab.ok(&["addcheck", "c1", "page", "http", "/", "--interval", "1s"]);
    let listen = || endpoint.netns.run(|| TcpListener::bind("127.0.0.1:7000").unwrap());
    let check = json!({"TCP": "127.0.0.1:7000", "Interval": "1s"});
    let mut open = Some(listen());
    endpoint.put("/v1/agent/service/register", &json!({"Name": "beside", "Address": "127.0.0.1", "Check": check}));
    wait_for_visibility(&endpoint, "inside", true);
    wait_for_visibility(&endpoint, "beside", true);
    for turn in 1..=3 {
        page("rm /srv/index.html");
        let gone = wait_for_visibility(&endpoint, "inside", false);
        page("echo well >/srv/index.html");
        let back = wait_for_visibility(&endpoint, "inside", true);
        open.take();
        let closed = wait_for_visibility(&endpoint, "beside", false);
        open = Some(listen());
        let opened = wait_for_visibility(&endpoint, "beside", true);
        eprintln!("turn {turn}: in a container gone after {gone:?}, back after {back:?}; elsewhere {closed:?}, {opened:?}");
    }
}

#[test]
fn keys_locks_and_transactions_are_as_in_consul() {
    let lab = Lab::up(1);
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    let put = |path: &str, body: &str| endpoint.request("PUT", path, body).json();
    assert_eq!(put("/v1/kv/a/b?flags=7", "hello"), json!(true));
    let pair = endpoint.get("/v1/kv/a/b")[0].clone();
    assert_eq!((&pair["Value"], &pair["Flags"], &pair["LockIndex"]), (&json!("aGVsbG8="), &json!(7), &json!(0)));
    assert_eq!(endpoint.request("GET", "/v1/kv/a/b?raw", "").text, "hello");
    assert_eq!(put("/v1/kv/a/b?cas=1", "no"), json!(false));
    assert_eq!(put(&format!("/v1/kv/a/b?cas={}", pair["ModifyIndex"]), "yes"), json!(true));
    assert_eq!(put("/v1/kv/a/c/d", ""), json!(true));
    assert_eq!(endpoint.get("/v1/kv/a/?keys&separator=/"), json!(["a/b", "a/c/"]));
    assert_eq!(endpoint.get("/v1/kv/a?recurse").as_array().unwrap().len(), 2);
    let session = put("/v1/session/create", r#"{"LockDelay": "0s", "TTL": "10s"}"#)["ID"].as_str().unwrap().to_owned();
    let other = put("/v1/session/create", "")["ID"].as_str().unwrap().to_owned();
    assert_eq!(put(&format!("/v1/kv/lock?acquire={session}"), "me"), json!(true));
    assert_eq!(put(&format!("/v1/kv/lock?acquire={other}"), "you"), json!(false));
    assert_eq!(put(&format!("/v1/session/destroy/{session}"), ""), json!(true));
    assert_eq!(put(&format!("/v1/kv/lock?acquire={other}"), "you"), json!(true));
    let parts = json!([{"KV": {"Verb": "set", "Key": "t", "Value": "eA=="}}, {"KV": {"Verb": "get", "Key": "none"}}]);
    let refused = endpoint.request("PUT", "/v1/txn", &parts.to_string());
    assert!(refused.status == 409 && refused.text.contains("\"OpIndex\":1"), "{}", refused.text);
    assert_eq!(endpoint.request("GET", "/v1/kv/t", "").status, 404);
    assert_eq!(endpoint.request("DELETE", "/v1/kv/a?recurse", "").json(), json!(true));
    assert_eq!(endpoint.request("GET", "/v1/kv/a?recurse", "").status, 404);
    assert_eq!(endpoint.get("/v1/kv/lock")[0]["Session"], json!(other));
    assert_eq!(endpoint.get("/v1/agent/self")["Config"]["SessionTTLMin"], json!(10_000_000_000_u64));
    check_error_responses(&endpoint);
}

fn check_error_responses(endpoint: &Endpoint) {
    for (method, path, body, status, why) in [
        ("PUT", "/v1/agent/service/register", "{", 400, "not JSON"),
        ("PUT", "/v1/agent/service/register", "{}", 400, "name of the service is empty"),
        ("PUT", "/v1/agent/check/register", r#"{"Name": "x", "Args": ["true"]}"#, 400, "runs a program"),
        ("PUT", "/v1/agent/check/pass/none", "", 404, "no check none"),
        ("PUT", "/v1/kv/x?acquire=none", "", 500, "invalid session"),
        ("PUT", "/v1/session/create", r#"{"TTL": "7.5s"}"#, 500, "Invalid Session TTL"),
        ("GET", "/v1/catalog/nodes?filter=x", "", 400, "filter"),
        ("GET", "/v1/acl/tokens", "", 501, "no /v1/acl"),
        ("GET", "/v2/nothing", "", 404, "there is no GET /v2/nothing"),
    ] {
        let answer = endpoint.request(method, path, body);
        assert!(answer.status == status && answer.text.contains(why), "{method} {path}: {} {}", answer.status, answer.text);
    }
}
