//! Tests the HTTP behaviour that sites, Nginx load balancers and HAProxy load balancers have in common.

mod common;
pub mod interim_responses;
mod site;
mod sleeping;
mod visitors;

use crate::{TIMEOUT, balancers::external_address, certificate, cluster, file, ok, words};
use lab::{Background, Lab, OUTSIDE, Output, TestCommand, eventually};
use serde_json::Value;
use std::cell::RefCell;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/managed/proxying");
/// The path of Debian's Python, which has the gRPC module.
const PYTHON: &str = "/usr/bin/python3";

/// A cluster, and the backends of `backends.py` running on the external client.
struct Setup {
    _backends: Background,
    lab: Lab,
    /// The external client's address, which both the backends and the test clients use.
    outside: String,
    /// The paths of the certificate and key for `app.example`.
    certificate: [String; 2],
}

impl Setup {
    fn new() -> Self {
        let lab = cluster(1, &["nginx", "haproxy"]);
        let (outside, [chain, key]) = (external_address(&lab), backend_certificate(&lab));
        let backends = lab.exec_on(OUTSIDE, &[PYTHON, &format!("{SCRIPTS}/backends.py"), &outside, &chain, &key]).start();
        eventually(TIMEOUT, "the backends listen", || backends.stdout().contains("ready"));
        Self { _backends: backends, certificate: certificate(&lab, "app", "DNS:app.example"), lab, outside }
    }

    /// Publishes `app.example` with a certificate on a web server and on a load balancer of each engine.
    fn start_frontends(&self) -> [Frontend<'_>; 3] {
        let ([certificate, key], backend) = (&self.certificate, format!("{}:8000", self.outside));
        let tls = format!("-c {certificate} -k {key}");
        ok(&self.lab, "webserver add s1 -n site -p 1080:80 -p 1443:443");
        ok(&self.lab, &format!("site add site app.example {backend} {tls}"));
        for (engine, number) in [("nginx", 2), ("haproxy", 3)] {
            let ports = format!("-p {number}080:80 -p {number}443:443");
            ok(&self.lab, &format!("lb add {engine} s1 -n {engine} -u app.example -b {backend} {ports} {tls}"));
        }
        [("site", 1_000), ("nginx", 2_000), ("haproxy", 3_000)].map(|(name, base)| Frontend {
            setup: self,
            name,
            http: base + 80,
            https: base + 443,
            backend: RefCell::new(backend.clone()),
        })
    }

    /// Runs curl on the external client, connecting to s1 for every host name.
    fn curl(&self, args: &[&str]) -> Output {
        let common = words("curl -sSk --max-time 20 --path-as-is --connect-to ::10.200.0.1:");
        self.lab.exec_on(OUTSIDE, &[&common[..], args].concat()).run()
    }

    /// Sends a request and returns the backend's JSON description of what it received.
    #[track_caller]
    fn echo(&self, args: &[&str]) -> Value {
        let out = self.curl(args);
        serde_json::from_str(&out.stdout).unwrap_or_else(|_| panic!("{args:?}: {out}"))
    }

    /// Sends a request and returns the response's status, followed by its `Location` header if it has one.
    fn status(&self, args: &[&str]) -> String {
        let format = ["-o", "/dev/null", "-w", "%{http_code} %header{location}"];
        self.curl(&[&format[..], args].concat()).stdout.trim().to_owned()
    }

    /// Builds a command that runs one of the clients in `client.py`. `root` is the CA certificate to trust, or `-` for no TLS.
    fn client(&self, client: &str, port: u16, root: &str, pause: u64) -> TestCommand {
        let line = format!("{PYTHON} {SCRIPTS}/client.py {client} 10.200.0.1 {port} {root} {pause}");
        self.lab.exec_on(OUTSIDE, &words(&line)).timeout(TIMEOUT * 2)
    }
}

/// Creates `root.crt`, two intermediates and a certificate for `backend.example` and `box.internal`. Returns the paths of the
/// chain and the key.
fn backend_certificate(lab: &Lab) -> [String; 2] {
    let at = |name: &str, end: &str| file(lab, &format!("{name}.{end}"));
    let leaf = "-addext subjectAltName=DNS:backend.example,DNS:box.internal -addext basicConstraints=CA:FALSE";
    let (mut chain, mut issuer) = (String::new(), String::new());
    for (name, extensions) in [("root", ""), ("first", ""), ("second", ""), ("leaf", leaf)] {
        let (certificate, key) = (at(name, "crt"), at(name, "key"));
        let line = format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 9 -subj /CN={name} \
             -keyout {key} -out {certificate} {issuer} {extensions}"
        );
        lab.exec_on(OUTSIDE, &words(&line)).run().assert_code(0);
        issuer = format!("-CA {certificate} -CAkey {key}");
        chain.insert_str(0, &std::fs::read_to_string(certificate).unwrap());
    }
    std::fs::write(at("chain", "crt"), chain).unwrap();
    [at("chain", "crt"), at("leaf", "key")]
}

/// A site or load balancer that serves `app.example`.
struct Frontend<'a> {
    setup: &'a Setup,
    name: &'static str,
    http: u16,
    https: u16,
    backend: RefCell<String>,
}

impl Frontend<'_> {
    fn url(&self, path: &str) -> String {
        format!("https://app.example:{}{path}", self.https)
    }

    fn plain_url(&self, path: &str) -> String {
        format!("http://app.example:{}{path}", self.http)
    }

    /// Runs the command that changes this frontend's HTTP options, without checking its exit code.
    fn try_set(&self, flags: &[&str]) -> Output {
        let line = match self.name {
            "site" => format!("site add site app.example {} --replace", self.backend.borrow()),
            name => format!("lb set {name}"),
        };
        self.setup.lab.command(&[&words(&line)[..], flags].concat()).timeout(TIMEOUT).run()
    }

    #[track_caller]
    fn set(&self, flags: &str) {
        self.try_set(&words(flags)).assert_code(0);
    }

    /// Replaces this frontend's backend.
    #[track_caller]
    fn set_backend(&self, backend: &str) {
        let (before, lab, name) = (self.backend.replace(backend.to_owned()), &self.setup.lab, self.name);
        if name == "site" {
            return self.set("");
        }
        // Delete the old backend first, because the new one may use another scheme and all backends of a load balancer must share
        // one.
        ok(lab, &format!("lb backends delete {name} {before}"));
        ok(lab, &format!("lb backends add {name} {backend}"));
    }

    fn client(&self, client: &str, pause: u64) -> TestCommand {
        self.setup.client(client, self.https, &self.setup.certificate[0], pause)
    }
}

#[test]
#[ignore = "long: sends every kind of request through each proxy"]
fn sites_and_balancers_pass_http_alike() {
    let setup = Setup::new();
    let fronts = setup.start_frontends();
    let forward =
        format!("nc -ll -p 8001 -e nc {0} 8001 & nc -ll -p 8002 -e nc {0} 8002 & nc -ll -p 8003 -e nc {0} 8003", setup.outside);
    // The alias exists only in DNS, so Nginx reaches it through a local relay server that resolves the name.
    setup
        .lab
        .ok(&[&words("run -d --name forward --network-alias box --stop-timeout 0 tiny /bin/sh -c")[..], &[&forward]].concat());
    std::thread::scope(|scope| {
        for front in fronts {
            let thread = std::thread::Builder::new().name(front.name.to_owned());
            thread.spawn_scoped(scope, move || common::check_all(&front)).unwrap();
        }
    });
    site::check_all(&setup);
}

#[test]
#[ignore = "long: waits for longer than the 60 s that are Nginx's default timeout"]
fn uploads_streams_and_websockets_may_pause_for_more_than_a_minute() {
    const PAUSE: u64 = 70;
    let setup = Setup::new();
    let fronts = setup.start_frontends();
    let mut clients: Vec<Background> =
        fronts.iter().flat_map(|front| ["upload", "websocket"].map(|client| front.client(client, PAUSE).start())).collect();
    // Let the clients start first, so that their paused requests must also survive the reload below.
    std::thread::sleep(std::time::Duration::from_secs(5));
    for front in &fronts {
        front.set_backend(&format!("grpc://{}:8002", setup.outside));
        clients.push(front.client("grpc", PAUSE).start());
    }
    for client in clients {
        client.wait(TIMEOUT * 2).assert_code(0);
    }
}
