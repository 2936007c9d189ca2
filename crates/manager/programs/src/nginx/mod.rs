//! Generates the Nginx configuration for web servers and load balancers. All names and paths have already been validated, so none
//! contains characters that are special to Nginx.

pub mod balancer;
mod forward_auth;
mod headers;
mod listeners;
mod location;
mod sign_in;
mod table;
#[cfg(test)]
mod tests;
mod trusted_proxies;
mod upstream;
mod versions;
mod visitors;

pub use forward_auth::Authenticator;

use crate::{
    ConfigDir,
    proxy::{Https, Member, ca_file, https_port_suffix},
};
use api::report::history::{RESPONSE_LOG, WEBSERVER_FILE};
use api::resource::{
    Backend, Site, Webserver,
    frontend::{backend::Scheme, proxy::HttpOptions, visitors::VisitorOptions},
    webserver::ANY_HOST,
};
use headers::Module;
use ipnet::IpNet;
use listeners::Listener;
use location::{Enclosing, Rewrite};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeSet, net::Ipv4Addr};
use table::TableRoute;
use trusted_proxies::TrustedProxies;
use upstream::Upstream;
use versions::Versions;
use visitors::AddressList;

/// Directives that make Nginx close HTTP/1 keep-alive connections with `Connection: close` ahead of a reload. See `apply` in
/// `control.sh`, and `$tick` in `common.conf`.
const CLOSE_BEFORE_RELOAD: &str = "if (!-d steady/$tick) {\n    set $closing $close_if_http1;\n}\n";
/// The directive that logs each request of a visitor.
const ACCESS_LOG: &str = "access_log /dev/stdout combined buffer=64k flush=1s if=$is_visitor;\n";
/// The directive that loads a web server's sites. `control.sh` makes that file include `lua.conf`, or `plain.conf` in an image
/// without Lua.
const INCLUDE_SITES: &str = "include /dev/shm/routes.sites;\n";

/// The settings from which the configuration of one Nginx is generated.
#[derive(Default)]
pub struct Nginx<'a> {
    /// The port for plain HTTP.
    port: u16,
    /// Whether the public ports are open over IPv6 too.
    ipv6: bool,
    /// Whether the plain port uses HTTP/2 instead of HTTP/1, for gRPC without TLS. Nginx 1.22 cannot serve both on one port.
    plain_http2: bool,
    /// The `:PORT` suffix for redirects to HTTPS, or an empty string for port 443.
    https_port: String,
    /// Whether the first host also serves requests for any other host name.
    any_name: bool,
    /// Whether the members of pools that follow instances come from the table, which needs Lua.
    uses_table: bool,
    /// The directive that selects the load-balancing method. `None` means round robin.
    mode: Option<&'a str>,
    workers: Option<u8>,
    resolvers: &'a [Ipv4Addr],
    log: bool,
    /// The proxies that all hosts trust.
    trusted_proxies: &'a [IpNet],
    /// The balancers that send the PROXY protocol. If there are any, all other senders are refused.
    balancers: &'a [IpNet],
    hosts: Vec<Host<'a>>,
}

/// A virtual host: one host name with its certificate and routes.
pub struct Host<'a> {
    pub name: &'a str,
    pub https: Https<'a>,
    /// The site spec with the host's limits, users and HTTP options.
    pub site: Option<&'a Site>,
    /// The routes by path. The empty path stands for the whole site.
    pub routes: Vec<(&'a str, Route)>,
    /// The authentication services of the site and of its paths.
    pub authenticators: Vec<Authenticator>,
}

/// The handler of a path: a pool of backends, or a redirect.
pub enum Route {
    Pool(Pool),
    Redirect(String),
}

/// The backend addresses that share the requests of a route.
pub struct Pool {
    pub members: Vec<Member>,
    pub scheme: Scheme,
    /// The path that replaces the route's path in requests. With `None`, the path is passed on unchanged.
    pub path: Option<String>,
    /// Whether the members come and go with instances. A web server with Lua then changes them without a reload.
    pub follows_instances: bool,
}

impl<'a> Nginx<'a> {
    /// Creates the settings of a web server. `hosts` are its sites, with their backends resolved.
    pub fn for_webserver(spec: &'a Webserver, hosts: Vec<Host<'a>>, ipv6: bool) -> Self {
        Self {
            port: 80,
            ipv6,
            // Visitors reach HTTPS at the balancer's port.
            https_port: if spec.proxy_protocol_from.is_empty() { https_port_suffix(&spec.publish) } else { String::new() },
            balancers: &spec.proxy_protocol_from,
            log: !spec.quiet,
            trusted_proxies: &spec.trusted_proxies,
            hosts,
            ..Self::default()
        }
    }

    /// Generates the files for this Nginx: its configuration, certificates, password files and control script.
    pub fn config_dir(mut self) -> ConfigDir {
        let mut dir = ConfigDir::new(include_str!("control.sh"));
        let workers = self.workers.map_or("auto".to_owned(), |workers| workers.to_string());
        let (common, plain) = (include_str!("common.conf"), self.sites());
        let sites = if self.any_name { plain.as_str() } else { INCLUDE_SITES };
        dir.add_text("nginx.conf", format!("worker_processes {workers};\n{common}\n{sites}}}\n"));
        if !self.any_name {
            self.uses_table = true;
            dir.add_text("plain.conf", plain);
            dir.add_text("lua.conf", table::SETUP.to_owned() + &self.sites());
            dir.add_text("balancer.lua", include_str!("balancer.lua"));
            dir.add_text("backends.table", table::render(&self.hosts));
            dir.add_text(WEBSERVER_FILE, include_str!("router.conf"));
        }
        self.add_ipv6_listeners(&mut dir);
        for host in &self.hosts {
            host.https.tls.iter().for_each(|tls| dir.add_certificate(&host.file(), tls));
            host.site
                .iter()
                .flat_map(|site| &site.users)
                .for_each(|users| dir.add_shared_secret(&format!("{}.users", host.file()), users));
        }
        let options = self.hosts.iter().filter_map(|host| host.site).flat_map(|site| site.path_http.values().chain([&site.http]));
        let services = self.hosts.iter().flat_map(|host| &host.authenticators).map(|service| &service.options);
        let authorities: BTreeSet<_> = options.chain(services).filter_map(|options| options.backend_ca.clone()).collect();
        authorities.into_iter().filter(|ca| **ca != *upstream::PUBLIC_CAS).for_each(|ca| dir.add_text(&ca_file(&ca), ca));
        let routes = self.hosts.iter().flat_map(|host| host.routes.iter().map(move |(path, _)| host.visitors(path)));
        let pages: BTreeSet<_> = routes.filter_map(|own| visitors::maintenance_page(&own)).collect();
        pages.into_iter().for_each(|(name, page)| dir.add_text(&name, page));
        dir
    }

    /// Generates the part of the `http` block that depends on the settings, as opposed to the fixed `common.conf`.
    pub fn sites(&self) -> String {
        let logs = self.logs();
        let mut text = self.response_format();
        let mut members = self.hosts.iter().flat_map(Host::pools).flat_map(|(_, pool)| &pool.members);
        if self.uses_table || members.any(|member| member.counted_for.is_some() || member.trial.is_some()) {
            text += upstream::COUNTER_FORMAT;
        }
        text += if logs.is_empty() { "access_log off;\n" } else { &logs };
        text += &match self.resolvers.iter().map(|resolver| format!("{resolver} ")).collect::<String>().as_str() {
            "" => "include /dev/shm/resolver.conf;\n".to_owned(),
            resolvers => format!("resolver {resolvers}ipv6=off;\n"),
        };
        let rates: BTreeSet<_> = self.hosts.iter().filter_map(|host| host.site?.rate).collect();
        text.extend(
            rates
                .iter()
                .map(|rate| format!("limit_req_zone $binary_remote_addr$server_name zone=rate{rate}:4m rate={rate}r/s;\n")),
        );
        let trust = TrustedProxies::from_lists(&[self.trusted_proxies]);
        text += &self.shared_directives(&trust);
        if !self.any_name {
            text += &format!("\n{}", block("server", &(self.listen(Listener::DefaultHttp) + "return 404;\n")));
            text += &self.default_https();
        }
        text += &self.upstreams();
        let wildcards: Vec<_> =
            self.hosts.iter().filter(|host| host.name.starts_with("*.") && host.https.tls.is_some()).collect();
        text.extend(self.hosts.iter().map(|host| self.servers(host, &trust, &wildcards)));
        text
    }

    /// Generates the `access_log` directives that apply to every request. Only a web server logs responses for the history.
    fn logs(&self) -> String {
        let responses =
            (!self.any_name).then(|| format!("access_log {RESPONSE_LOG} responses buffer=64k flush=1s if=$is_visitor;\n"));
        let trials = if self.uses_table { table::TRIAL_LOGS } else { "" };
        responses.unwrap_or_default() + trials + if self.log { ACCESS_LOG } else { "" }
    }

    /// Generates the format of a web server's [`RESPONSE_LOG`]. It contains nothing that a client chooses.
    fn response_format(&self) -> String {
        if self.any_name {
            return String::new();
        }
        // Nginx refuses a variable that no block sets.
        let tenant = if self.hosts.iter().any(|host| host.tenant_prefix().is_some()) { "$tenant" } else { "" };
        format!("log_format responses '{tenant}$server_name $status $request_time $upstream_header_time';\n")
    }

    fn balancer_list(&self) -> Option<AddressList> {
        AddressList::admitting("$realip_remote_addr", self.balancers)
    }

    /// Generates the directives that take the visitor's address from the PROXY protocol, and close the connection of any other sender.
    fn proxy_protocol(&self) -> String {
        let Some(list) = self.balancer_list() else { return String::new() };
        let refusal = block(&format!("if ({} = '')", list.variable), "return 444;\n");
        format!("real_ip_header proxy_protocol;\n{refusal}")
    }

    /// Generates the `server` block for TLS clients that send no known host name. A client that connects to an IP address sends
    /// none, so it gets the certificate of the first such site. Its `Host` header then selects the site.
    fn default_https(&self) -> String {
        let listen = self.listen(Listener::DefaultHttps);
        let Some(host) = self.hosts.iter().find(|host| host.name.parse::<Ipv4Addr>().is_ok() && host.https.tls.is_some()) else {
            return reject_https(&listen);
        };
        let body = format!("{listen}ssl_certificate {0}.crt;\nssl_certificate_key {0}.crt.key;\nreturn 404;\n", host.file());
        format!("\n{}", block("server", &body))
    }

    /// Generates the variables and header directives that all hosts share.
    fn shared_directives(&self, trust: &TrustedProxies) -> String {
        let trusts: BTreeSet<TrustedProxies> =
            self.hosts.iter().filter_map(|host| self.own_trust(host)).chain([trust.clone()]).collect();
        let routes = self.hosts.iter().flat_map(|host| &host.routes);
        let rewrites: BTreeSet<_> = routes.filter_map(|(path, route)| Rewrite::for_route(path, route)).collect();
        let mut text: String = trusts.iter().map(|trust| trust.variables(&self.https_port)).collect();
        text.extend(rewrites.into_iter().map(Rewrite::map));
        text += &visitors::definitions(&self.hosts);
        text.extend(self.balancer_list().map(|list| list.definition + &TrustedProxies::from_lists(&[self.balancers]).real_ip()));
        let none = HttpOptions::default();
        text += &headers::request(Module::Proxy, trust, &none.request_headers, None);
        text + &headers::response(&none.response_headers) + &headers::timeouts(&none) + &trust.real_ip()
    }

    /// Returns all proxies that a virtual host trusts, or `None` if it trusts only those that every host trusts.
    fn own_trust(&self, host: &Host<'_>) -> Option<TrustedProxies> {
        let own = &host.site?.http.trusted_proxies;
        (!own.is_empty()).then(|| TrustedProxies::from_lists(&[self.trusted_proxies, own]))
    }

    /// Generates the `upstream` blocks. Sites with the same backend addresses share an upstream, and therefore its open
    /// connections.
    fn upstreams(&self) -> String {
        let mut blocks = BTreeSet::new();
        for host in &self.hosts {
            for (path, pool) in host.pools() {
                if self.uses_table && pool.follows_instances {
                    blocks.insert(TableRoute::new(host, path, pool).upstream());
                } else if !pool.members.is_empty() {
                    let options = host.options(path);
                    blocks.extend(Upstream::new(pool, &options, host.name).blocks(self.mode));
                    blocks.extend(host.is_sticky(path).then(|| Upstream::new(pool, &options, host.name).sticky_block()));
                    blocks.extend(Versions::new(pool, &options, host.name).into_iter().flat_map(|versions| versions.blocks));
                }
            }
        }
        blocks.iter().map(|block| format!("\n{block}")).collect()
    }

    /// Generates the `server` blocks of a host. `wildcards` are the hosts such as `*.example.org` that have a certificate.
    fn servers(&self, host: &Host<'_>, inherited: &TrustedProxies, wildcards: &[&Host<'_>]) -> String {
        let own = self.own_trust(host);
        let trust = own.as_ref().unwrap_or(inherited);
        let (real_ip, challenge) = (own.as_ref().map(TrustedProxies::real_ip), host.https.thumbprint.map(challenge));
        let head = format!(
            "server_name {};\n{}{}{}{CLOSE_BEFORE_RELOAD}{}",
            // Nginx tries regular expressions after all other names.
            if host.name == ANY_HOST { "~^" } else { host.name },
            host.tenant_prefix().map(|prefix| format!("set $tenant {prefix};\n")).unwrap_or_default(),
            real_ip.unwrap_or_default(),
            self.proxy_protocol(),
            challenge.unwrap_or_default()
        );
        let server = |listen: &str, body: &str| format!("\n{}", block("server", &format!("{listen}{head}{body}")));
        let (plain, secure, limits) = (self.listen(Listener::Http), self.listen(Listener::Https), host.limits());
        let https =
            |owner: &Host<'_>| format!("{secure}ssl_certificate {0}.crt;\nssl_certificate_key {0}.crt.key;\n", owner.file());
        let enclosing = Enclosing { trust: inherited, logs: &self.logs(), uses_table: self.uses_table };
        let body = limits + &location::all(host, trust, &enclosing);
        if host.https.tls.is_some() {
            if host.site.is_some_and(|site| site.allow_http) {
                return server(&(plain + &https(host)), &body);
            }
            let redirect = trust.https_redirect(&self.https_port);
            if trust.is_empty() {
                return server(&plain, &(host.response_headers() + &redirect)) + &server(&https(host), &body);
            }
            return server(&(plain + &https(host)), &(host.response_headers() + &redirect + &body));
        }
        // The host needs its own `server` block on port 443, or its HTTPS requests would go to the wildcard's backend.
        let wildcard = wildcards
            .iter()
            .filter(|wildcard| host.name.ends_with(&wildcard.name[1..]))
            .max_by_key(|wildcard| wildcard.name.len());
        match wildcard {
            Some(wildcard) if host.name.split_once('.').is_some_and(|(_, parent)| parent == &wildcard.name[2..]) => {
                server(&(plain + &https(wildcard)), &body)
            }
            Some(_) => server(&plain, &body) + &reject_https(&format!("{secure}server_name {};\n", host.name)),
            None => server(&plain, &body),
        }
    }
}

impl Host<'_> {
    fn file(&self) -> String {
        self.name.replace('*', "_")
    }

    fn options(&self, path: &str) -> HttpOptions {
        if let Some(service) = self.authenticators.iter().find(|own| own.location == path) {
            return service.options.clone();
        }
        let mut options = self.site.map(|site| site.options(path)).unwrap_or_default();
        if let Some(site) = self.site.filter(|_| !self.authenticators.is_empty()) {
            forward_auth::protect(site, path, &mut options);
        }
        if self.requires_sign_in() {
            sign_in::remove_credentials(&mut options.request_headers);
        }
        options
    }

    fn visitors(&self, path: &str) -> VisitorOptions {
        self.site.map(|site| site.visitors_of(path)).unwrap_or_default()
    }

    fn is_authenticator(&self, path: &str) -> bool {
        self.authenticators.iter().any(|own| own.location == path)
    }

    fn is_sticky(&self, path: &str) -> bool {
        !self.is_authenticator(path) && self.visitors(path).sticky == Some(true)
    }

    /// Returns the prefix of the project that has this site on a shared web server.
    fn tenant_prefix(&self) -> Option<String> {
        self.site.filter(|site| !site.project.is_default()).map(|site| site.project.prefix())
    }

    fn requires_sign_in(&self) -> bool {
        self.site.is_some_and(|site| site.require_sign_in)
    }

    /// Returns the pool of each path, and that of each authentication service with its internal location.
    fn pools(&self) -> impl Iterator<Item = (&str, &Pool)> {
        let services = self.authenticators.iter().map(|own| (own.location.as_str(), &own.pool));
        let routes =
            self.routes.iter().filter_map(|(path, to)| if let Route::Pool(pool) = to { Some((*path, pool)) } else { None });
        routes.chain(services)
    }

    /// Generates the response header directives for responses that are sent outside any `location` block.
    fn response_headers(&self) -> String {
        let rules = self.site.map(|site| &site.http.response_headers).filter(|rules| !rules.is_empty());
        rules.map(headers::response).unwrap_or_default()
    }

    fn limits(&self) -> String {
        let mut text = String::new();
        if let Some(site) = self.site {
            text.extend(site.require_sign_in.then(|| sign_in::check(self.name)));
            text.extend(site.max_body.map(|size| format!("client_max_body_size {};\n", size.0)));
            text.extend(site.rate.map(|rate| format!("limit_req zone=rate{rate} burst={rate} nodelay;\n")));
            text.extend(
                site.users.iter().map(|_| format!("auth_basic {};\nauth_basic_user_file {}.users;\n", self.name, self.file())),
            );
        }
        text
    }
}

impl Pool {
    /// Returns the Nginx module that handles the pool's protocol.
    const fn module(&self) -> Module {
        if self.scheme.is_grpc() { Module::Grpc } else { Module::Proxy }
    }
}

impl Route {
    /// Creates the route that passes requests to `members`, the resolved addresses of `backend`.
    pub fn from_backend(backend: &Backend, members: Vec<Member>, follows_instances: bool) -> Self {
        Self::Pool(Pool { members, scheme: backend.scheme, path: backend.path.clone(), follows_instances })
    }
}

/// Returns the number in the name of a variable, upstream or relay. All sites share these names, so a project must not be able to
/// find other settings with the same number.
fn fingerprint(text: &[u8]) -> u128 {
    Sha256::digest(text).iter().take(16).fold(0, |number, byte| (number << 8) | u128::from(*byte))
}

/// Formats a configuration block with an indented body.
fn block(head: &str, body: &str) -> String {
    body.lines().fold(format!("{head} {{\n"), |text, line| text + "    " + line + "\n") + "}\n"
}

/// Generates a `server` block that rejects TLS handshakes. A client that reuses another site's connection gets status 421, which
/// makes it open a new one.
fn reject_https(listen: &str) -> String {
    format!("\n{}", block("server", &format!("{listen}ssl_reject_handshake on;\nreturn 421;\n")))
}

/// Generates a redirect with status 308, which preserves the method and the body. GET and HEAD get 301, which old clients also
/// support.
fn permanent_redirect(target: &str) -> String {
    block("if ($redirect_status = 301)", &format!("return 301 \"{target}\";\n")) + &format!("return 308 \"{target}\";\n")
}

fn challenge(thumbprint: &str) -> String {
    block("if ($uri ~ ^/\\.well-known/acme-challenge/([-_a-zA-Z0-9]+)$)", &format!("return 200 $1.{thumbprint};\n"))
}
