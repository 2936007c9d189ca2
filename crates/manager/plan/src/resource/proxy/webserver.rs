//! Expands a web server into an Nginx container on each of its servers. Configuration changes are applied without restarting the
//! containers.

use super::{
    backends::{Resolver, avoided::Avoided},
    certificates, instances, vip,
};
use crate::resource::{Expansion, managed_container};
use api::{
    ClusterState, Name, Result,
    resource::{Backend, Record, Site, Vip, Webserver, webserver::Destination},
    spec::{ContainerTemplate, HealthCheck, PodTemplate, Probe},
};
use programs::nginx::{Authenticator, Host, Nginx, Route};

/// Validates a web server's floating IP, and fills in the port whose health decides which server holds it. Also normalises the
/// server list: a single server is stored only in `server`, for backward compatibility.
pub fn admit(state: &ClusterState, name: &Name, mut spec: Webserver, floating_before: Option<&Vip>) -> Result<Webserver> {
    let servers = spec.all_servers().to_vec();
    spec.set_servers(&servers);
    if let Some(mut floating) = spec.vip.take() {
        // Nginx listens on port 443 only once a site has a certificate, so the check uses port 80.
        let plain = spec.publish.iter().find(|port| port.container == 80 && port.single_address().is_none());
        floating.checks = plain.and_then(|port| std::num::NonZeroU16::new(port.host)).into_iter().collect();
        spec.vip = Some(vip::admit(state, name, floating, floating_before)?);
    }
    Ok(spec)
}

/// Expands a web server into its Nginx containers, plus keepalived containers if it has a floating IP.
pub fn expand(resolver: &Resolver<'_>, record: &Record, spec: &Webserver) -> Expansion {
    let dir = nginx(resolver, spec, &Avoided::of(resolver.cluster_state(), record)).config_dir();
    let floating = spec.vip.as_ref().map(|floating| vip::expand(resolver.cluster_state(), record, floating));
    let mut out = Expansion { checked: dir.contents(), ..floating.unwrap_or_default() };
    let identity = spec.sites.values().any(|site| site.require_sign_in);
    let main = ContainerTemplate {
        identity,
        limits: instances::limits(record),
        health: Some(HealthCheck::new(Probe::Tcp(80))),
        ..managed_container::template(dir, &record.name, &spec.image, &mut out)
    };
    let template = PodTemplate { publish: spec.publish.clone(), ..PodTemplate::new(main) };
    // Web servers created by early releases have their files in another directory. One restart moves them to the current one.
    // Another one mounts the identity socket.
    let restarts = 1 + u32::from(identity);
    out.containers.extend(instances::containers(resolver.cluster_state(), record, template, restarts));
    out
}

fn nginx<'a, 's: 'a>(resolver: &Resolver<'s>, spec: &'a Webserver, avoided: &Avoided) -> Nginx<'a> {
    let pool = |backend: &Backend| avoided.filter(resolver.site_pool(backend));
    let route = |(path, to)| match to {
        Destination::Backend(backend) => {
            (path, Route::from_backend(&backend, pool(&backend), resolver.follows_instances(&backend)))
        }
        Destination::Redirect(url) => (path, Route::Redirect(url)),
    };
    let resolve = |backend: &Backend| (pool(backend), resolver.follows_instances(backend));
    let host = |(name, site): (&'a String, &'a Site)| Host {
        name,
        https: certificates::https(resolver.cluster_state(), site.frontend(name)),
        site: Some(site),
        routes: site.destinations().map(route).collect(),
        authenticators: Authenticator::of_site(site, &resolve),
    };
    let ipv6 = resolver.cluster_state().cluster.as_ref().is_some_and(|cluster| cluster.public_ipv6);
    Nginx::for_webserver(spec, spec.sites.iter().map(host).collect(), ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_paths_plain_http_and_any_host_are_served() {
        let paths = serde_json::json!({"/a": "vservice::web:http", "=/a": "192.0.2.1:80/b"});
        let spec = serde_json::json!({"server": "s1", "image": {"name": "nginx"}, "sites": {
            "*": {"backend": "vservice::web:80"},
            "a.example": {"paths": paths, "allow_http": true, "tls": {"certificate": "c"}},
        }});
        let (state, spec) = (ClusterState::default(), api::json::from_value(spec).unwrap());
        let text = nginx(&Resolver::new(&state), &spec, &Avoided::default()).sites();
        for (part, count) in
            [("location = /a ", 1), ("location /a/ ", 1), ("/b$is_args$args;", 1), ("name ~^;", 1), ("return 308", 0)]
        {
            assert_eq!(text.matches(part).count(), count, "{part}: {text}");
        }
    }

    #[test]
    fn each_site_is_led_to_where_it_is_served() {
        let spec = serde_json::json!({"server": "s1", "image": {"name": "nginx"}, "sites": {
            "blog.example": {"backend": "wordpress.app:80", "tls": {"certificate": "c", "key": {"sealed": "x"}}},
            "myminio.org": {"backend": "10.0.5.20:9000", "paths": {"/old": "redirect:https://a.example", "/api": "job:api"}, "rate": 5},
        }});
        let (state, spec) = (ClusterState::default(), api::json::from_value(spec).unwrap());
        let resolver = Resolver::new(&state);
        insta::assert_snapshot!(nginx(&resolver, &spec, &Avoided::default()).sites());
        let all =
            ["web:1", "db.internal:2", "a.b.example:3"].map(|text| resolver.members(&text.parse().unwrap()).remove(0).target);
        assert_eq!(all, ["web.internal:1", "db.internal:2", "a.b.example:3"]);
    }
}
