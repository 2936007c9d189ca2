//! A web server is one container of Nginx, whose configuration changes while it runs.

use super::{
    Expansion,
    backends::Resolver,
    container_of,
    folder::{Https, https_port},
    nginx::{Host, Nginx, Route},
};
use api::{
    noun::{Record, Site, Webserver, webserver::Destination},
    spec::{ContainerSpec, ContainerTemplate, HealthCheck, PodTemplate, Probe},
};

/// What it comes to: one container of its name.
pub fn expand(resolver: &Resolver<'_>, record: &Record, spec: &Webserver) -> Expansion {
    let folder = nginx(resolver, spec).folder();
    let mut out = Expansion { checked: folder.contents(), ..Expansion::default() };
    let main = ContainerTemplate {
        health: Some(HealthCheck::new(Probe::Tcp(80))),
        ..folder.container(&record.name, &spec.image, &mut out)
    };
    let template = PodTemplate { publish: spec.publish.clone(), ..PodTemplate::new(main) };
    // The first web servers had their files in another folder. One restart gives them this one.
    out.containers.push(ContainerSpec { server: Some(spec.server.clone()), restarts: 1, ..container_of(record, template) });
    out
}

fn nginx<'a, 's: 'a>(resolver: &Resolver<'s>, spec: &'a Webserver) -> Nginx<'a> {
    let route = |(path, to)| match to {
        Destination::Backend(backend) => (path, Route::to(&backend, resolver.pool(std::slice::from_ref(&backend)))),
        Destination::Redirect(url) => (path, Route::Redirect(url)),
    };
    let host = |(name, site): (&'a String, &'a Site)| Host {
        name,
        https: Https::of(resolver.snapshot(), site.front(name)),
        site: Some(site),
        routes: site.destinations().map(route).collect(),
    };
    Nginx {
        port: 80,
        https_port: https_port(&spec.publish),
        log: !spec.quiet,
        hosts: spec.sites.iter().map(host).collect(),
        ..Nginx::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Snapshot;

    #[test]
    fn each_site_is_led_to_where_it_is_served() {
        let spec = serde_json::json!({"server": "s1", "image": {"name": "nginx"}, "sites": {
            "blog.example": {"backend": "wordpress.app:80", "tls": {"certificate": "c", "key": {"sealed": "x"}}},
            "myminio.org": {"backend": "10.0.5.20:9000", "paths": {"/old": "redirect:https://a.example", "/api": "job:api"}, "rate": 5},
        }});
        let (snapshot, spec) = (Snapshot::default(), serde_json::from_value(spec).unwrap());
        let resolver = Resolver::new(&snapshot);
        insta::assert_snapshot!(nginx(&resolver, &spec).sites());
        let all = ["web:1", "db.internal:2", "a.b.example:3"].map(|text| resolver.members(&text.parse().unwrap()).remove(0).at);
        assert_eq!(all, ["web.internal:1", "db.internal:2", "a.b.example:3"]);
    }
}
