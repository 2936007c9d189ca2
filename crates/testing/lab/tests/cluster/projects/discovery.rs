//! Runs a real discovery endpoint in each of two projects, with equal keys and service names.

use api::view::ContainerView;
use lab::{
    Client, Lab, Netns,
    command_line::{ok, words},
    eventually,
};
use nix::sys::signal::Signal;
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The reads that show something of the endpoint's project, for which `@` stands.
const READS: &str = "ui v1/kv/?recurse v1/kv/?keys v1/kv/@ v1/event/list v1/session/list \
    v1/agent/services v1/agent/checks v1/agent/service/@ v1/agent/health/service/name/@ v1/agent/health/service/id/@ \
    v1/catalog/nodes v1/catalog/services v1/catalog/service/@ v1/catalog/node/@ v1/catalog/node-services/@ \
    v1/health/service/@ v1/health/checks/@ v1/health/node/@ v1/health/state/any";

/// A project's container that offers the service `web`, and the project's endpoint.
struct Tenant {
    project: &'static str,
    address: Ipv4Addr,
    netns: Netns,
    endpoint: Ipv4Addr,
}

impl Tenant {
    fn start(lab: &Lab, project: &'static str, number: u8) -> Self {
        let endpoint = Ipv4Addr::new(10, 0, 1, number);
        ok(lab, &format!("--project {project} run -d --name c1 --stop-timeout 300ms tiny -- /bin/sleep 6{number}"));
        let all: Vec<ContainerView> = lab.get(&words(&format!("--project {project} ls")));
        ok(lab, &format!("--project {project} service add c1 web 80"));
        ok(lab, &format!("--project {project} endpoint add s1 {endpoint}"));
        let netns = lab.container_netns("s1", &["/bin/sleep", &format!("6{number}")]);
        Self { project, address: all[0].address.unwrap(), netns, endpoint }
    }

    /// Sends a request from the container, and returns the body of the response.
    fn request(&self, endpoint: Ipv4Addr, line: &str, body: &str) -> Option<String> {
        self.netns.run(|| {
            let mut stream = TcpStream::connect_timeout(&(endpoint, 8500).into(), Duration::from_secs(1)).ok()?;
            stream.set_read_timeout(Some(TIMEOUT)).ok()?;
            write!(stream, "{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                .ok()?;
            let mut text = String::new();
            stream.read_to_string(&mut text).ok()?;
            Some(text.split_once("\r\n\r\n")?.1.trim().to_owned())
        })
    }

    fn write_key(&self) {
        let put = || self.request(self.endpoint, "PUT /v1/kv/owner", self.project);
        eventually(TIMEOUT, "the key is written", || put().as_deref() == Some("true"));
    }

    /// Creates one of everything that an endpoint stores, with a marked name.
    fn plant(&self) {
        for (path, body) in [
            ("kv/@", "x"),
            ("event/fire/@", "x"),
            ("session/create", r#"{"Name":"@"}"#),
            ("agent/service/register", r#"{"Name":"@","Port":80,"Check":{"TTL":"1h"}}"#),
            ("catalog/register", r#"{"Node":"@","Address":"192.0.2.9","Service":{"Service":"@"},"Check":{"Name":"@"}}"#),
        ] {
            self.request(self.endpoint, &self.marked(&format!("PUT /v1/{path}")), &self.marked(body)).unwrap();
        }
    }

    fn marked(&self, text: &str) -> String {
        text.replace('@', &format!("zq{}", self.project))
    }

    fn assert_reads_exclude(&self, other: &Self) {
        let read = |path: String| self.request(self.endpoint, &format!("GET /{path}"), "").unwrap();
        for path in READS.split(' ') {
            let own = read(self.marked(path));
            assert!(own.contains(&self.marked("@")) && !own.contains(&other.marked("@")), "{path}: {own}");
            // An error may repeat the name, but only an object has it as the value of a field.
            let foreign = read(other.marked(path));
            assert!(!foreign.contains(&other.marked(":\"@")), "{path}: {foreign}");
        }
    }

    fn assert_sees_only_its_own(&self, lab: &Lab) {
        assert_eq!(self.request(self.endpoint, "GET /v1/kv/owner?raw", "").unwrap(), self.project);
        let resolver = lab.resolver("s1");
        let resolve = || self.netns.run(|| Client::resolve(resolver, "web.service.consul")).unwrap_or_default();
        eventually(TIMEOUT, "the service resolves", || resolve() == [self.address]);
        let health = self.request(self.endpoint, "GET /v1/health/service/web", "").unwrap();
        assert!(health.contains("\"c1:web\"") && !health.contains("0p"), "{health}");
    }
}

#[test]
#[ignore = "long: each project imports Roost's binary as an image"]
fn an_endpoint_serves_only_its_project() {
    let lab = &Lab::with_tiny(1);
    ok(lab, "image share tiny");
    ok(lab, "project add shop");
    let (default, shop) = (Tenant::start(lab, "default", 200), Tenant::start(lab, "shop", 201));
    default.write_key();
    shop.write_key();
    default.plant();
    shop.plant();
    for (own, other) in [(&default, &shop), (&shop, &default)] {
        own.assert_sees_only_its_own(lab);
        own.assert_reads_exclude(other);
        assert_eq!(own.request(other.endpoint, "GET /v1/kv/owner?raw", ""), None);
    }
    // The next agent serves the project's socket again.
    lab.roost_process("s1", "agent").unwrap().signal(Signal::SIGKILL);
    shop.write_key();
    ok(lab, "project delete shop --force");
    default.assert_sees_only_its_own(lab);
}
