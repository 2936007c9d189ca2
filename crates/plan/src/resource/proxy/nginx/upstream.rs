//! How Nginx reaches the members of a pool: directly, or through a relay that resolves a name.

use super::{
    Pool, block, fingerprint,
    headers::{self, Module},
};
use crate::resource::{config_dir::ca_file, proxy::backends::Member};
use api::resource::frontend::proxy::{HttpOptions, IDLE_TIMEOUT_MAX};

/// The most intermediate certificates in the chain of a backend. Nginx's default is one.
const CHAIN_DEPTH_MAX: u8 = 10;

/// A pool with the options of one route.
pub struct Upstream<'a> {
    pool: &'a Pool,
    options: &'a HttpOptions,
    host: &'a str,
    /// TLS is a setting of the whole pool. So if a relay speaks it for one member, relays speak it for all.
    relays_all: bool,
}

impl<'a> Upstream<'a> {
    pub fn new(pool: &'a Pool, options: &'a HttpOptions, host: &'a str) -> Self {
        let relays_all = pool.scheme.is_tls() && pool.members.iter().any(|member| member.address().is_none());
        Self { pool, options, host, relays_all }
    }

    /// The module that speaks the pool's protocol.
    pub const fn module(&self) -> Module {
        if self.pool.scheme.is_grpc() { Module::Grpc } else { Module::Proxy }
    }

    /// The directives that send a request to the pool, with this URI instead of its own unless that is empty.
    pub fn pass(&self, uri: &str) -> String {
        let (scheme, tls) = if self.relays_all {
            (if self.pool.scheme.is_grpc() { "grpc" } else { "http" }, String::new())
        } else {
            (self.pool.scheme.as_str(), self.tls(None))
        };
        format!("{tls}{}_pass {scheme}://{}{uri};\n", self.module().directive_prefix(), self.name())
    }

    /// The `upstream` block and those of its relays. Equal blocks have equal names.
    pub fn blocks(&self, mode: Option<&str>) -> Vec<String> {
        let mode = mode.map(|mode| format!("{mode};\n")).unwrap_or_default();
        // Shorter than the 5 s of Apache and Node, so that no backend closes a connection while a request is on its way.
        let own = block(
            &format!("upstream {}", self.name()),
            &format!("{mode}{}keepalive 128;\nkeepalive_timeout 4s;\n", self.members()),
        );
        let relays = self.pool.members.iter().filter_map(|member| self.relay(member)).map(|body| {
            let http2 = if self.pool.scheme.is_grpc() { " http2" } else { "" };
            block("server", &format!("listen {}{http2};\n{body}", socket(&body)))
        });
        relays.chain([own]).collect()
    }

    /// Routes with the same name share open connections. So the name depends on the protocol and on how a connection was verified.
    fn name(&self) -> String {
        let identity = format!("{}{}{}", self.pool.scheme.as_str(), self.tls(None), self.members());
        format!("pool{:016x}", fingerprint(identity.as_bytes()))
    }

    /// Vacant members are marked as down, unless all are: then trying them costs nothing.
    fn members(&self) -> String {
        let any = self.pool.members.iter().any(|member| !member.vacant);
        let line = |member: &Member| {
            let at = self.relay(member).map_or_else(|| member.target.clone(), |body| socket(&body));
            let down = if member.vacant && any { " down" } else { "" };
            format!("server {at} weight={} max_fails=3 fail_timeout=3s{down};\n", member.weight)
        };
        self.pool.members.iter().map(line).collect()
    }

    fn tls(&self, dns_name: Option<&str>) -> String {
        if !self.pool.scheme.is_tls() {
            return String::new();
        }
        let mut lines = Vec::new();
        if let Some(name) = self.options.server_name(dns_name, Some(self.host)) {
            lines.extend(["server_name on".to_owned(), format!("name {name}")]);
        }
        if let Some(ca) = &self.options.backend_ca {
            lines.extend(["verify on".to_owned(), format!("verify_depth {CHAIN_DEPTH_MAX}")]);
            lines.push(format!("trusted_certificate {}", ca_file(ca)));
        }
        lines.iter().map(|line| format!("{}_ssl_{line};\n", self.module().directive_prefix())).collect()
    }

    /// The body of a member's relay server, if it needs one.
    ///
    /// An upstream resolves a name once, and keeps Nginx from starting when that fails. So a name has a server of its own, which resolves
    /// it for each request, and closes the connection on failure, so that the next member is tried. The route's idle timeout applies in
    /// front of the relay, which therefore has the longest one.
    fn relay(&self, member: &Member) -> Option<String> {
        if member.address().is_some() && !self.relays_all {
            return None;
        }
        let module = self.module().directive_prefix();
        let mut location = format!("set $backend {};\n{module}_set_header Host $host$asked_port;\n", member.target);
        if self.module() == Module::Proxy {
            location += "proxy_set_header Upgrade $asked_upgrade;\nproxy_set_header Connection $connection_upgrade;\n";
        }
        location += &format!("{}{module}_pass {}://$backend;\n", self.tls(member.dns_name()), self.pool.scheme.as_str());
        let timeouts = HttpOptions {
            idle_timeout: Some(IDLE_TIMEOUT_MAX),
            connect_timeout: self.options.connect_timeout,
            ..HttpOptions::default()
        };
        Some(format!(
            "access_log off;\nkeepalive_timeout 0;\n{}error_page 502 504 = @failed;\n{}{}",
            headers::timeouts(&timeouts),
            block("location @failed", "return 444;\n"),
            block("location /", &location)
        ))
    }
}

fn socket(relay: &str) -> String {
    format!("unix:/dev/shm/relay.{:016x}", fingerprint(relay.as_bytes()))
}
