//! Generates the routes of a web server's router: a second Nginx in its container, which passes requests on to instances.
//!
//! A reload closes the idle connections of all clients, and a client that sends just then loses its request. Only the router
//! therefore knows the addresses of instances. The front Nginx opens a new connection to it for each request, so the router can
//! reload at any time.

use super::{
    Host, Pool, block, fingerprint,
    headers::{self, Module},
    upstream::Upstream,
};
use std::collections::BTreeSet;

/// The directive with which the front serves the routes itself, in a container that an earlier release has started without a router.
pub const INLINE_ROUTES: &str = "include /dev/shm/inline*.conf;\n";

/// The socket at which the router takes the requests of one route. Its name does not depend on the route's backend.
pub struct Entrance {
    name: String,
    module: Module,
}

impl Entrance {
    pub fn new(host: &Host<'_>, path: &str, pool: &Pool) -> Self {
        let module = pool.module();
        let identity = format!("{} {path} {}", host.name, module.directive_prefix());
        Self { name: format!("route.{:032x}", fingerprint(identity.as_bytes())), module }
    }

    /// Generates the front's `upstream` block.
    pub fn upstream(&self) -> String {
        block(&format!("upstream {}", self.name), &format!("server unix:/dev/shm/{};\n", self.name))
    }

    /// Generates the front's directive that passes a request to the router. A non-empty `uri` replaces the request's URI.
    pub fn pass(&self, uri: &str) -> String {
        let scheme = if self.module == Module::Grpc { "grpc" } else { "http" };
        format!("{}_pass {scheme}://{}{uri};\n", self.module.directive_prefix(), self.name)
    }

    /// Generates the router's `server` block. A Unix socket refuses connections beyond its backlog, so that is as long as the
    /// kernel allows.
    fn server(&self, location: &str) -> String {
        let http2 = if self.module == Module::Grpc { " http2" } else { "" };
        block("server", &format!("listen unix:/dev/shm/{} backlog=8192{http2};\n{}", self.name, block("location /", location)))
    }
}

/// Generates `routes.conf`. Each block is one line that its first four words identify, so that `control.sh` can merge two files.
pub fn routes(hosts: &[Host<'_>]) -> String {
    let mut blocks = BTreeSet::new();
    for host in hosts {
        for (path, pool) in host.pools().filter(|(_, pool)| pool.is_routed) {
            let options = host.options(path);
            let upstream = Upstream::new(pool, &options, host.name);
            let location = if pool.members.is_empty() {
                "return 503;\n".to_owned()
            } else {
                blocks.extend(upstream.blocks(None));
                headers::timeouts(&options) + &upstream.counters() + &upstream.pass("")
            };
            blocks.insert(Entrance::new(host, path, pool).server(&location));
        }
    }
    blocks.iter().map(|block| block.lines().map(str::trim).collect::<Vec<_>>().join(" ") + "\n").collect()
}
