//! Generates the files of a load balancer that runs Nginx. The balancer is a single host that accepts any host name.

use super::{Host, Nginx, Pool, Route};
use crate::{
    ConfigDir,
    proxy::{Https, Member, https_port_suffix},
};
use api::resource::{Lb, Site};

/// Generates the files of an Nginx load balancer: its configuration, certificates and control script. With `ipv6`, it listens on
/// IPv6 too.
pub fn config_dir(spec: &Lb, https: Https<'_>, pool: &[Member], ipv6: bool) -> ConfigDir {
    let route = |path: Option<&str>| {
        Route::Pool(Pool {
            members: pool.to_vec(),
            scheme: spec.scheme(),
            path: path.map(str::to_owned),
            follows_instances: false,
        })
    };
    let stripped = spec.strip_prefix.as_deref().map(|prefix| (prefix, route(Some("/"))));
    // Requests below the stripped prefix go to the same backends as all others, so they need the same TLS options.
    let path_http = spec.strip_prefix.iter().map(|prefix| (prefix.clone(), spec.http.clone())).collect();
    let site = Site { http: spec.http.clone(), path_http, ..Site::default() };
    let routes = [("", route(None))].into_iter().chain(stripped).collect();
    let host = Host { name: spec.url.as_deref().unwrap_or("_"), https, site: Some(&site), routes, authenticators: Vec::new() };
    let nginx = Nginx {
        port: spec.port,
        ipv6,
        https_port: https_port_suffix(&spec.publish),
        plain_http2: spec.scheme().is_grpc() && https.tls.is_none() && spec.acme.is_none(),
        any_name: true,
        uses_table: false,
        trusted_proxies: &[],
        balancers: &[],
        mode: Some(spec.mode()).filter(|mode| *mode != "default"),
        workers: spec.workers,
        resolvers: &spec.resolvers,
        log: spec.log,
        hosts: vec![host],
    };
    nginx.config_dir()
}
