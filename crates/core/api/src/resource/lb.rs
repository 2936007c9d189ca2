//! Load balancers: one port in front of many backends.

pub use model::path::STATISTICS_PORT;

use super::{
    Acme, Backend, Resource, Secret, Tls, Vip,
    frontend::{
        backend::{Scheme, is_path, is_plain},
        https::Frontend,
        proxy::{HttpOptions, ProxyContext},
    },
};
use crate::{
    Name,
    reader::content,
    spec::{ImageRef, PublishedPort},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// The ports that a load balancer uses itself: the statistics port, followed by HAProxy's runtime API port and peer port, which
/// are on the container's loopback.
const RESERVED_PORTS: std::ops::RangeInclusive<u16> = STATISTICS_PORT..=STATISTICS_PORT + 2;
/// The maximum number of backends. HAProxy's round robin supports 4,095 servers.
const BACKENDS_MAX: usize = 4_000;
/// The maximum number of workers. HAProxy supports up to 64 threads in a group.
const WORKERS_MAX: u8 = 64;

/// A load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Lb {
    /// The load-balancing engine.
    pub engine: Engine,
    /// The servers that the load balancer runs on. If empty, it runs on any server and moves when that server is lost, and its
    /// ports are published on every server.
    pub servers: Vec<Name>,
    /// The engine's image. The kernel engine needs none. Default: built from Debian's packages.
    pub image: Option<ImageRef>,
    /// The kind of traffic to balance.
    pub protocol: Traffic,
    /// The listening port, at least 1. HTTPS always uses 443.
    pub port: u16,
    /// The host name that the load balancer serves.
    pub url: Option<String>,
    /// How a backend is chosen: one of the engine's modes. Default: round robin.
    pub mode: Option<String>,
    /// The backends: `[name:]host:port`, `service:name[:port]` or `job:name[:port]`, each with an optional `=weight`. All may
    /// start with `https://`, `grpc://` or `grpcs://`.
    #[schemars(with = "Vec<String>")]
    pub backends: Vec<Backend>,
    /// For HAProxy: a path that backends must answer with 200 to 399. Default: they must accept a connection.
    #[serde(serialize_with = "content::url")]
    pub check: Option<String>,
    /// For HAProxy: send the client's address to backends with version 2 of the PROXY protocol.
    pub proxy_protocol: bool,
    /// The load balancer's certificate and key.
    pub tls: Option<Tls>,
    /// A new certificate whose key has not been supplied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_certificate: Option<Arc<str>>,
    /// A new key whose certificate has not been supplied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_key: Option<Secret>,
    /// The ACME CA that issues the certificate.
    pub acme: Option<Acme>,
    /// Worker processes or threads, 1 to 64. Default: one for each core.
    pub workers: Option<u8>,
    /// DNS servers for backends outside the cluster. Default: the server's.
    pub resolvers: Vec<Ipv4Addr>,
    /// Write a log line for each request.
    pub log: bool,
    /// The ports that are published on the load balancer's servers.
    pub publish: Vec<PublishedPort>,
    /// A floating IP in front of the load balancer's servers.
    pub vip: Option<Vip>,
    /// Headers, timeouts, trusted proxies and TLS to the backends.
    #[serde(skip_serializing_if = "HttpOptions::is_empty")]
    pub http: HttpOptions,
    /// A path prefix, such as `/api`, that is removed from the requests that start with it. Other requests pass unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strip_prefix: Option<String>,
}

/// A load-balancing engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LbEngine")]
pub enum Engine {
    /// HAProxy: HTTP or TCP.
    #[default]
    Haproxy,
    /// Nginx: HTTP.
    Nginx,
    /// The kernel of each server: TCP or UDP.
    L4,
}

/// The kind of traffic that a load balancer distributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Traffic {
    /// HTTP requests.
    #[default]
    Http,
    /// TCP connections.
    Tcp,
    /// UDP flows.
    Udp,
}

impl Engine {
    /// Returns the name that users type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
            Self::L4 => "l4",
        }
    }

    /// Returns the engine's balancing modes, the default first.
    pub const fn modes(self) -> &'static [&'static str] {
        match self {
            Self::Haproxy => &["roundrobin", "leastconn", "source"],
            Self::Nginx => &["default", "ip_hash", "least_conn"],
            Self::L4 => &["roundrobin", "source"],
        }
    }
}

impl Lb {
    /// Returns the configured balancing mode, or the engine's default.
    pub fn mode(&self) -> &str {
        self.mode.as_deref().unwrap_or(self.engine.modes()[0])
    }

    /// Returns the host name with its certificate settings.
    pub fn frontend(&self) -> Frontend<'_> {
        Frontend { host: self.url.as_deref(), tls: self.tls.as_ref(), acme: self.acme.as_ref() }
    }

    /// Whether the load balancer has a certificate, or will have one.
    pub const fn is_secure(&self) -> bool {
        self.tls.is_some() || self.acme.is_some() || self.next_certificate.is_some() || self.next_key.is_some()
    }

    /// Publishes the load balancer's ports under their own numbers, unless it publishes some already or runs in the kernel.
    pub fn publish_ports(&mut self) {
        if self.engine != Engine::L4 && self.publish.is_empty() {
            self.publish_port(self.port);
            self.publish_https();
        }
    }

    /// Publishes port 443 if the load balancer uses HTTPS and its HTTP port is published, because HTTP is redirected to 443.
    pub fn publish_https(&mut self) {
        let has = |port| self.publish.iter().any(|own| own.container == port);
        if self.is_secure() && self.protocol == Traffic::Http && has(self.port) && !has(443) {
            self.publish_port(443);
        }
    }

    fn publish_port(&mut self, port: u16) {
        self.publish.push(PublishedPort {
            host: port,
            container: port,
            count: 1,
            protocol: crate::spec::Protocol::Tcp,
            address: None,
        });
    }

    /// Returns the protocol of the backends, which is the same for all of them.
    pub fn scheme(&self) -> Scheme {
        self.backends.first().map(|backend| backend.scheme).unwrap_or_default()
    }

    /// Returns the validation errors in the HTTP options and in the backends' schemes and paths.
    fn validate_http(&self) -> Vec<String> {
        let (scheme, http) = (self.scheme(), &self.http);
        let timeouts =
            HttpOptions { idle_timeout: http.idle_timeout, connect_timeout: http.connect_timeout, ..Default::default() };
        let needs_http = *http != timeouts || self.strip_prefix.is_some() || scheme != Scheme::Http;
        let table = [
            (self.engine == Engine::L4 && !timeouts.is_empty(), "l4 runs in the kernel and has no timeouts: use haproxy"),
            (
                self.protocol != Traffic::Http && needs_http,
                "a tcp or udp balancer passes bytes unchanged: it takes no headers, prefix, trusted proxies or protocol of backends",
            ),
            (
                self.backends.iter().any(|backend| backend.scheme != scheme),
                "all backends of a balancer speak one protocol: give each the same one of http://, https://, grpc:// and grpcs://",
            ),
            (
                self.backends.iter().any(|backend| backend.path.as_ref().is_some_and(|path| path != "/")),
                "a backend of a balancer takes no path: use --strip-prefix, or a site of a web server",
            ),
            (
                self.strip_prefix.is_some() && scheme.is_grpc(),
                "the path of a gRPC call names its method, so no prefix can be removed",
            ),
        ];
        let mut out: Vec<String> = table.into_iter().filter(|(is, _)| *is).map(|(_, why)| why.to_owned()).collect();
        let prefix = self.strip_prefix.iter().filter(|prefix| !is_path(prefix));
        out.extend(prefix.map(|prefix| format!("{prefix:?} is not a path: use letters, digits and -._~, as in /api/v1")));
        let scheme = self.backends.first().map(|backend| backend.scheme);
        out.extend(http.validate(ProxyContext { host: self.url.as_deref(), scheme, nginx: self.engine == Engine::Nginx }));
        out
    }

    /// Returns an error message for each setting that the engine does not support.
    fn unsupported_settings(&self) -> impl Iterator<Item = &'static str> {
        let (haproxy, nginx, l4) = (self.engine == Engine::Haproxy, self.engine == Engine::Nginx, self.engine == Engine::L4);
        let http = self.protocol == Traffic::Http;
        let tuned = self.workers.is_some() || !self.resolvers.is_empty() || self.log;
        let table = [
            (nginx && self.url.is_none(), "an nginx balancer needs a host name: add -u example.org"),
            (nginx && !http, "nginx balances http: use haproxy for tcp, and l4 for udp"),
            (haproxy && self.protocol == Traffic::Udp, "haproxy balances http and tcp: use l4 for udp"),
            (l4 && http, "l4 balances tcp and udp: use haproxy or nginx for http"),
            (l4 && self.is_secure(), "l4 passes TLS through and takes no certificate: use haproxy or nginx"),
            (l4 && (tuned || self.image.is_some()), "l4 runs in the kernel: it has no image, workers, resolvers or log"),
            (l4 && !self.publish.is_empty(), "l4 listens on its servers themselves: choose the port with --port"),
            (!l4 && self.image.is_none(), "haproxy and nginx need an image"),
            (!l4 && RESERVED_PORTS.contains(&self.port), "ports 8404 to 8406 are the balancer's own: choose another"),
            (!haproxy && self.check.is_some(), "only haproxy checks a path: give the backends a check with roost check add"),
            (!haproxy && self.proxy_protocol, "only haproxy speaks the PROXY protocol"),
            (http && self.is_secure() && self.port == 443, "port 443 is for HTTPS: choose another for plain HTTP"),
            (
                !http && self.acme.as_ref().is_some_and(|acme| !acme.uses_dns()),
                "a tcp balancer cannot answer an HTTP challenge: add --acme-dns",
            ),
            (self.port == 0, "a port is a number from 1 to 65535"),
            (self.vip.as_ref().is_some_and(|vip| vip.servers != self.servers), "its floating IP must be on its own servers"),
        ];
        table.into_iter().filter(|(is, _)| *is).map(|(_, why)| why)
    }
}

fn first_duplicate<T: Ord + Copy>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = BTreeSet::new();
    all.find(|one| !seen.insert(*one))
}

impl Resource for Lb {
    fn validate(&self) -> Vec<String> {
        let mut out: Vec<String> = self.unsupported_settings().map(str::to_owned).chain(self.frontend().validate()).collect();
        let (engine, modes) = (self.engine.as_str(), self.engine.modes());
        if !modes.contains(&self.mode()) {
            out.push(format!("{engine} has no mode {:?}: use one of {}", self.mode(), modes.join(", ")));
        }
        if self.workers.is_some_and(|workers| !(1..=WORKERS_MAX).contains(&workers)) {
            out.push(format!("a balancer has 1 to {WORKERS_MAX} workers"));
        }
        if self.backends.len() > BACKENDS_MAX {
            out.push(format!("a balancer has at most {BACKENDS_MAX} backends"));
        }
        let check = self.check.iter().filter(|path| !path.starts_with('/') || !is_plain(path, "?=&"));
        out.extend(check.map(|path| format!("{path:?} is not a path to check: write it as in /health")));
        out.extend(first_duplicate(self.servers.iter()).map(|server| format!("server {server} is named twice")));
        out.extend(
            first_duplicate(self.backends.iter().map(|one| &one.place)).map(|place| format!("backend {place} is named twice")),
        );
        let labels = self.backends.iter().filter_map(|one| one.label.as_ref());
        out.extend(first_duplicate(labels).map(|label| format!("two backends are called {label}: choose another name")));
        out.extend(self.vip.iter().flat_map(Vip::validate));
        out.extend(self.validate_http());
        out
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let key = self.tls.iter_mut().map(|tls| ("the key".to_owned(), &mut tls.key));
        let next = self.next_key.iter_mut().map(|key| ("the next key".to_owned(), key));
        let eab = self.acme.as_mut().and_then(|acme| acme.secret("the load balancer"));
        key.chain(next).chain(eab).chain(self.vip.iter_mut().flat_map(Vip::secrets)).collect()
    }

    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        Some(&mut self.publish)
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        self.image.iter_mut().chain(self.vip.iter_mut().flat_map(Vip::images)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_with_a_query_is_hidden() {
        for (path, shown) in [("/health", "/health"), ("/health?key=hunter2", "(hidden)")] {
            let lb = Lb { check: Some(path.to_owned()), ..Lb::default() };
            assert_eq!(crate::reader::Reader::RESTRICTED.to_value(&lb).unwrap()["check"], shown);
        }
    }

    #[test]
    fn settings_that_an_engine_lacks_are_refused() {
        for (fields, says) in [
            (r#""mode": "leastconn""#, ""),
            (r#""mode": "ip_hash""#, "use one of roundrobin, leastconn, source"),
            (r#""engine": "nginx""#, "needs a host name"),
            (r#""protocol": "udp""#, "use l4"),
            (r#""check": "/a\n  bind :1""#, "is not a path"),
            (r#""workers": 0"#, "1 to 64"),
            (r#""backends": ["https://a:1", "b:1"]"#, "speak one protocol"),
            (r#""backends": ["a:1/v1"]"#, "takes no path"),
            (r#""backends": ["grpc://a:1"], "strip_prefix": "/a""#, "names its method"),
            (r#""strip_prefix": "/a b""#, "is not a path"),
            (r#""protocol": "tcp", "http": {"idle_timeout": 5000}"#, ""),
            (r#""protocol": "tcp", "backends": ["https://a:1"]"#, "passes bytes unchanged"),
            (r#""http": {"response_headers": {"Server": null}}"#, ""),
            (r#""backends": ["a:10.0.0.1:1", "a:10.0.0.2:1"]"#, "two backends are called a"),
            (r#""acme": {"email": "a@b.example", "url": "https://ca"}"#, "needs a host name"),
        ] {
            let lb: Lb = crate::json::from_str(&format!(r#"{{"port": 80, "image": {{"name": "a"}}, {fields}}}"#)).unwrap();
            let said = lb.validate();
            assert!(said.len() == usize::from(!says.is_empty()) && said.concat().contains(says), "{fields}: {said:?}");
        }
    }

    #[test]
    fn the_hmac_key_is_sealed_hidden_and_kept_only_for_its_key_identifier() {
        let lb = |key_id: &str, key: Option<&str>| {
            let hmac_key = Secret { value: key.map(str::to_owned), sealed: None };
            let eab = Some(crate::resource::frontend::https::ExternalAccount { key_id: key_id.to_owned(), hmac_key });
            let acme = Acme {
                email: "a@b.example".into(),
                url: "https://ca".into(),
                ca: None,
                dns: false,
                dns_provider: None,
                attempt: 0,
                eab,
            };
            Lb { acme: Some(acme), ..Lb::default() }
        };
        let key = |lb: Lb| lb.acme.unwrap().eab.unwrap().hmac_key;
        let stored = lb("one", Some("aHVudGVyMjI=")).sealed(&|_| "sealed".to_owned());
        assert_eq!(key(stored.clone()), Secret { value: None, sealed: Some("sealed".into()) });
        assert_eq!(key(stored.redacted()), Secret::default());
        assert_eq!(stored.redacted().inherit_secrets(&stored), stored);
        assert_eq!(key(lb("two", None).inherit_secrets(&stored)), Secret::default());
    }
}
