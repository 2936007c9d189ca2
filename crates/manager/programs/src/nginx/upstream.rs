//! Generates Nginx `upstream` blocks. Nginx reaches a backend either directly, or through a relay: a local `server` block that
//! resolves the backend's host name.

use super::{
    Pool, block, fingerprint,
    headers::{self, Module},
    visitors::STICKY_METHOD,
};
use crate::proxy::{Member, Role, ca_file};
use api::{
    Name,
    network::request_counters::nginx_counter_file,
    resource::frontend::proxy::{HttpOptions, IDLE_TIMEOUT_MAX},
};
use std::collections::BTreeSet;

/// The log format of a job's request counter. Each request is an empty line, so the log's length is the number of requests.
pub const COUNTER_FORMAT: &str = "log_format counter '';\n";
/// The directives that keep connections to backends open. The timeout is shorter than the 2 s of Gunicorn and the 5 s of Node, so
/// that no backend closes a connection while a request is in flight.
pub const KEEP_ALIVE: &str = "keepalive 128;\nkeepalive_timeout 1s;\n";
/// The maximum number of intermediate certificates in a backend's chain. Nginx's default is one.
const CHAIN_DEPTH_MAX: u8 = 10;
/// The value of [`HttpOptions::backend_ca`] that stands for the public CAs of the image. Validation keeps users from giving it.
pub const PUBLIC_CAS: &str = "public";
/// The directive that verifies a backend with those CAs. In an image without them, `control.sh` makes it refuse each request.
const INCLUDE_PUBLIC_CAS: &str = "include /dev/shm/routes.authorities;\n";

/// A variable that is not empty if a request counts, and the `map` block that defines it unless it is one of Nginx's own.
type Condition = (String, Option<String>);

/// A pool of backends together with the HTTP options of one route.
pub struct Upstream<'a> {
    pool: &'a Pool,
    options: &'a HttpOptions,
    host: &'a str,
    /// Whether every backend is reached through a relay (a local `server` block). TLS is a setting of the whole upstream, so if a
    /// relay handles TLS for one backend, relays must handle it for all.
    relays_all: bool,
}

impl<'a> Upstream<'a> {
    pub fn new(pool: &'a Pool, options: &'a HttpOptions, host: &'a str) -> Self {
        let relays_all = pool.scheme.is_tls() && pool.members.iter().any(|member| member.address().is_none());
        Self { pool, options, host, relays_all }
    }

    const fn module(&self) -> Module {
        self.pool.module()
    }

    /// Generates the directives that pass a request to the upstream `name`, which may be a variable. A non-empty `uri` replaces the
    /// request's URI.
    pub fn pass(&self, name: &str, uri: &str) -> String {
        let (scheme, tls) = if self.relays_all {
            (if self.pool.scheme.is_grpc() { "grpc" } else { "http" }, String::new())
        } else {
            (self.pool.scheme.as_str(), self.tls(None))
        };
        format!("{tls}{}_pass {scheme}://{name}{uri};\n", self.module().directive_prefix())
    }

    /// Generates the `upstream` block. Identical blocks get identical names.
    pub fn block(&self, mode: Option<&str>) -> String {
        // The method `ip_hash` allows no backup servers.
        let members = self.members(mode != Some("ip_hash"));
        let mode = mode.map(|mode| format!("{mode};\n")).unwrap_or_default();
        block(&format!("upstream {}", self.name()), &format!("{mode}{members}{KEEP_ALIVE}"))
    }

    /// Returns the name of the upstream for sticky sessions without Lua.
    pub fn sticky_name(&self) -> String {
        format!("sticky.{}", self.name())
    }

    /// Generates that upstream. Its method allows no backup servers.
    pub fn sticky_block(&self) -> String {
        block(&format!("upstream {}", self.sticky_name()), &format!("{STICKY_METHOD};\n{}{KEEP_ALIVE}", self.members(false)))
    }

    /// Generates the `upstream` block, the `server` blocks of its relays, and the variables of its counters.
    pub fn blocks(&self, mode: Option<&str>) -> Vec<String> {
        let relays = self.pool.members.iter().filter_map(|member| self.relay(member)).map(|body| {
            let http2 = if self.pool.scheme.is_grpc() { " http2" } else { "" };
            block("server", &format!("listen {}{http2};\n{body}", socket(&body)))
        });
        relays.chain([self.block(mode)]).chain(self.conditions().into_iter().filter_map(|(_, (_, map))| map)).collect()
    }

    /// Generates the directives that count the requests which the pool passes to jobs with an autoscaling rule or in a guard's
    /// trial. A request that Nginx answers itself is not counted.
    pub fn counters(&self) -> String {
        let line = |(counter, (variable, _))| {
            format!("access_log {} counter buffer=4k flush=50ms if={variable};\n", nginx_counter_file(counter))
        };
        self.conditions().into_iter().map(line).collect()
    }

    /// Returns the name of each of the pool's counters, with the condition under which a request counts.
    fn conditions(&self) -> Vec<(&'a Name, Condition)> {
        let jobs: BTreeSet<&Name> = self.pool.members.iter().filter_map(|member| member.counted_for.as_ref()).collect();
        let trials: BTreeSet<_> = self.pool.members.iter().filter_map(|member| member.trial.as_ref()).collect();
        let of_job = |job: &'a Name| {
            let is_own = |member: &Member| member.counted_for.as_ref() == Some(job);
            match self.pool.members.iter().all(is_own) {
                true => (job, ("$upstream_addr".to_owned(), None)),
                false => (job, self.condition(&is_own, "$upstream_addr", "")),
            }
        };
        let mut all: Vec<_> = jobs.into_iter().map(of_job).collect();
        for trial in trials {
            let is_own = |member: &Member| member.trial.as_ref() == Some(trial);
            all.push((&trial.responses, self.condition(&is_own, "$upstream_addr", "")));
            all.push((&trial.errors, self.condition(&is_own, "$upstream_addr=$status", "=(?:5..|499)")));
        }
        all
    }

    /// Returns the condition that `source` ends with the address of one of these members, followed by the pattern `suffix`. Of
    /// several addresses that were tried, the last has answered.
    fn condition(&self, is_own: &dyn Fn(&Member) -> bool, source: &str, suffix: &str) -> Condition {
        let pattern = |member: &Member| format!("\"~(?:^| ){}{suffix}$\" 1;\n", self.address(member).replace('.', "[.]"));
        let patterns: BTreeSet<String> = self.pool.members.iter().filter(|member| is_own(member)).map(pattern).collect();
        let body: String = patterns.into_iter().collect();
        let variable = format!("$counted_{:016x}", fingerprint(body.as_bytes()));
        let map = block(&format!("map {source} {variable}"), &body);
        (variable, Some(map))
    }

    /// Returns the scheme and the TLS settings as one text.
    pub fn protocol(&self) -> String {
        format!("{}{}", self.pool.scheme.as_str(), self.tls(None))
    }

    /// Returns the upstream's name. Routes with the same upstream name share open connections, so the name depends on the
    /// protocol and on the TLS verification settings.
    pub fn name(&self) -> String {
        let identity = self.protocol() + &self.members(true);
        format!("pool{:016x}", fingerprint(identity.as_bytes()))
    }

    /// Generates the `server` lines of the upstream. A backend address without a healthy container is marked as down. If no
    /// address has one, none is marked, because trying them costs nothing.
    ///
    /// A holder that is an ordinary member is no backup as well, or a request that it has refused would wait there again.
    fn members(&self, with_backups: bool) -> String {
        let all = &self.pool.members;
        let any = all.iter().any(|member| !member.vacant);
        let is_ordinary = |backup: &Member| all.iter().any(|other| other.role == Role::Holder && other.target == backup.target);
        let line = |member: &Member| {
            let options = match member.role {
                Role::Direct if member.vacant && any => "max_fails=3 fail_timeout=3s down",
                Role::Direct => "max_fails=3 fail_timeout=3s",
                Role::Holder => "max_fails=0",
                Role::Backup if with_backups && !is_ordinary(member) => "max_fails=0 backup",
                Role::Backup | Role::Former => return None,
            };
            Some(format!("server {} weight={} {options};\n", self.address(member), member.weight))
        };
        all.iter().filter_map(line).collect()
    }

    /// Returns the address at which the upstream reaches a member: its own, or that of its relay.
    fn address(&self, member: &Member) -> String {
        self.relay(member).map_or_else(|| member.target.clone(), |body| socket(&body))
    }

    fn tls(&self, dns_name: Option<&str>) -> String {
        if !self.pool.scheme.is_tls() {
            return String::new();
        }
        let mut lines = Vec::new();
        if let Some(name) = self.options.server_name(dns_name, Some(self.host)) {
            lines.extend(["server_name on".to_owned(), format!("name {name}")]);
        }
        let ca = self.options.backend_ca.as_deref();
        if let Some(ca) = ca.filter(|ca| *ca != PUBLIC_CAS) {
            lines.extend(["verify on".to_owned(), format!("verify_depth {CHAIN_DEPTH_MAX}")]);
            lines.push(format!("trusted_certificate {}", ca_file(ca)));
        }
        let text: String = lines.iter().map(|line| format!("{}_ssl_{line};\n", self.module().directive_prefix())).collect();
        text + if ca == Some(PUBLIC_CAS) { INCLUDE_PUBLIC_CAS } else { "" }
    }

    /// Generates the body of the local `server` block that relays requests to this backend, if the backend needs one.
    ///
    /// An upstream resolves a host name only once, and Nginx does not start if that fails. Each host name therefore gets a relay,
    /// which resolves the name for each request. On failure the relay closes the connection, so that the next backend is tried.
    /// The route's idle timeout applies in front of the relay, so the relay itself uses the maximum timeout.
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
