//! The configuration of Nginx, for web servers and load balancers. Every name and path in it was validated: none means anything to Nginx.

use super::{
    backends::Member,
    fingerprint,
    folder::{Folder, Https},
};
use api::noun::Site;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// See `apply` in the script, and `$tick` in `common.conf`.
const CLOSING: &str = "    if (!-d steady/$tick) {\n        set $closing close;\n    }\n";

/// One Nginx.
#[derive(Default)]
pub struct Nginx<'a> {
    /// The port for plain HTTP.
    pub port: u16,
    /// What follows the host in a redirect to HTTPS.
    pub https_port: String,
    /// The first host answers for any name.
    pub any_name: bool,
    /// The directive that chooses a member. Default: round robin.
    pub mode: Option<&'a str>,
    pub workers: Option<u8>,
    pub resolvers: &'a [Ipv4Addr],
    pub log: bool,
    pub hosts: Vec<Host<'a>>,
}

/// One host name.
pub struct Host<'a> {
    pub name: &'a str,
    pub https: Https<'a>,
    /// Its limits and users.
    pub site: Option<&'a Site>,
    /// By path; the empty one is the whole site.
    pub routes: Vec<(&'a str, Route)>,
}

/// What answers for a path.
pub enum Route {
    Pool(Vec<Member>),
    Redirect(String),
}

impl Nginx<'_> {
    /// All its files.
    pub fn folder(&self) -> Folder {
        let mut folder = Folder::new(include_str!("nginx/control.sh"));
        let workers = self.workers.map_or("auto".to_owned(), |workers| workers.to_string());
        folder.text(
            "nginx.conf",
            format!("worker_processes {workers};\n{}\n{}}}\n", include_str!("nginx/common.conf"), self.sites()),
        );
        for host in &self.hosts {
            host.https.tls.iter().for_each(|tls| folder.certificate(&host.file(), tls));
            host.site
                .iter()
                .flat_map(|site| &site.users)
                .for_each(|users| folder.shared_secret(&format!("{}.users", host.file()), users));
        }
        folder
    }

    /// What differs from one Nginx to another.
    pub fn sites(&self) -> String {
        let mut text =
            if self.log { "access_log /dev/stdout combined buffer=64k flush=1s;\n" } else { "access_log off;\n" }.to_owned();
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
        if !self.any_name {
            text += &format!("\nserver {{\n    listen {} default_server;\n    return 404;\n}}\n", self.port);
            text += "\nserver {\n    listen 443 ssl default_server;\n    ssl_reject_handshake on;\n}\n";
        }
        text += &self.upstreams();
        text.extend(self.hosts.iter().map(|host| self.servers(host)));
        text
    }

    /// Sites with the same members share an upstream, and so its open connections.
    fn upstreams(&self) -> String {
        let routes = self.hosts.iter().flat_map(|host| &host.routes);
        let pools: Vec<&[Member]> =
            routes.filter_map(|(_, route)| if let Route::Pool(pool) = route { Some(&pool[..]) } else { None }).collect();
        let named: BTreeSet<&str> =
            pools.iter().copied().flatten().filter(|one| one.address().is_none()).map(|one| one.at.as_str()).collect();
        let pools: BTreeMap<_, _> =
            pools.into_iter().filter(|pool| !pool.is_empty()).map(|pool| (upstream(pool), members(pool))).collect();
        let mode = self.mode.map(|mode| format!("    {mode};\n")).unwrap_or_default();
        // Shorter than the 5 s of Apache and Node, so that no backend closes a connection while a request is on its way.
        let block =
            |(name, members)| format!("\nupstream {name} {{\n{mode}{members}    keepalive 128;\n    keepalive_timeout 4s;\n}}\n");
        pools.into_iter().map(block).chain(named.into_iter().map(relay)).collect()
    }

    fn servers(&self, host: &Host<'_>) -> String {
        let (name, file) = (host.name, host.file());
        let challenge = host.https.thumbprint.map(challenge).unwrap_or_default();
        let plain = format!("\nserver {{\n    listen {};\n    server_name {name};\n{CLOSING}{challenge}", self.port);
        if host.https.tls.is_none() {
            return format!("{plain}{}}}\n", host.body());
        }
        format!(
            "{plain}    location / {{\n        return 301 https://$host{}$request_uri;\n    }}\n}}\n\n\
             server {{\n    listen 443 ssl;\n    server_name {name};\n    ssl_certificate {file}.crt;\n    \
             ssl_certificate_key {file}.crt.key;\n{CLOSING}{}}}\n",
            self.https_port,
            host.body()
        )
    }
}

impl Host<'_> {
    fn file(&self) -> String {
        self.name.replace('*', "_")
    }

    fn body(&self) -> String {
        let mut text = String::new();
        if let Some(site) = self.site {
            text.extend(site.max_body.map(|size| format!("    client_max_body_size {};\n", size.0)));
            text.extend(site.rate.map(|rate| format!("    limit_req zone=rate{rate} burst={rate} nodelay;\n")));
            text.extend(
                site.users
                    .iter()
                    .map(|_| format!("    auth_basic {};\n    auth_basic_user_file {}.users;\n", self.name, self.file())),
            );
        }
        if self.routes.iter().all(|(path, _)| !path.is_empty()) {
            text += "    location / {\n        return 404;\n    }\n";
        }
        for (path, route) in &self.routes {
            // `/api` is itself and what is below it, but not `/apiary`.
            let exact = (!path.is_empty()).then(|| format!("= {path}"));
            text.extend(
                exact
                    .into_iter()
                    .chain([format!("{path}/")])
                    .map(|at| format!("    location {at} {{\n        {};\n    }}\n", route.directive())),
            );
        }
        text
    }
}

impl Route {
    fn directive(&self) -> String {
        match self {
            Self::Pool(pool) if pool.is_empty() => "return 503".to_owned(),
            Self::Pool(pool) => format!("proxy_pass http://{}", upstream(pool)),
            Self::Redirect(url) if url.matches('/').count() == 2 => format!("return 301 {url}$request_uri"),
            Self::Redirect(url) => format!("return 301 {url}"),
        }
    }
}

fn upstream(pool: &[Member]) -> String {
    format!("pool{:016x}", fingerprint(members(pool).as_bytes()))
}

/// Vacant members are marked as down, unless all are: then trying them costs nothing.
fn members(pool: &[Member]) -> String {
    let any = pool.iter().any(|member| !member.vacant);
    let line = |member: &Member| {
        let at = member.address().map_or_else(|| socket(&member.at), |address| address.to_string());
        format!(
            "    server {at} weight={} max_fails=3 fail_timeout=3s{};\n",
            member.weight,
            if member.vacant && any { " down" } else { "" }
        )
    };
    pool.iter().map(line).collect()
}

fn socket(name: &str) -> String {
    format!("unix:/dev/shm/relay.{:016x}", fingerprint(name.as_bytes()))
}

/// An upstream resolves a name once, and keeps Nginx from starting when that fails. So a name has a server of its own, which resolves it
/// for each request, and closes the connection on failure, so that the next member is tried.
fn relay(name: &str) -> String {
    format!(
        "\nserver {{\n    listen {};\n    access_log off;\n    keepalive_timeout 0;\n    error_page 502 504 = @failed;\n    location @failed {{\n        return 444;\n    }}\n    \
         location / {{\n        set $backend {name};\n        \
         proxy_set_header Host $host$asked_port;\n        proxy_set_header Upgrade $http_upgrade;\n        \
         proxy_set_header Connection $connection_upgrade;\n        proxy_pass http://$backend;\n    }}\n}}\n",
        socket(name)
    )
}

fn challenge(thumbprint: &str) -> String {
    format!("    location ~ ^/\\.well-known/acme-challenge/([-_a-zA-Z0-9]+)$ {{\n        return 200 $1.{thumbprint};\n    }}\n")
}
