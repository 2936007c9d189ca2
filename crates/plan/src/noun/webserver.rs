//! A web server is an Nginx whose configuration is a folder of files that change while it runs.

use super::{Expansion, container_of, fingerprint, main_name};
use api::{
    Snapshot,
    assignment::GivenText,
    noun::{Record, Site, Webserver},
    spec::{ContainerSpec, ContainerTemplate, GivenFile, HealthCheck, ImageRef, OnChange, PodTemplate, Probe, Restart, Source},
};
use std::{fmt::Write as _, sync::Arc};

/// The folder of sites and their certificates.
const SITES: &str = "/etc/nginx/sites";
/// The file in it that says where each site is served.
const LIST: &str = "sites.conf";
/// Host name under which it says what it has read. No site can have it.
const SIGN: &str = "_roost";
/// What all sites have in common. Names of backends are looked up anew each second, so that a site follows its container.
const MAIN: &str = "\
user nobody nogroup;
worker_processes auto;
worker_rlimit_nofile 65536;
pid /run/nginx.pid;
error_log /dev/stderr;

events {
    worker_connections 8192;
}

http {
    access_log /dev/stdout;
    server_tokens off;
    server_names_hash_bucket_size 256;
    server_names_hash_max_size 16384;
    client_max_body_size 0;
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $connection_upgrade;
    map $http_upgrade $connection_upgrade {
        default upgrade;
        '' '';
    }
    include /etc/nginx/sites/*.conf;
}
";

/// What it comes to: one container of its name.
pub fn expand(snapshot: &Snapshot, record: &Record, spec: &Webserver) -> Expansion {
    let key = |file: &str| format!("webserver/{}/{file}", record.name);
    let domain = snapshot.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let resolver = snapshot.servers.get(&spec.server).map(|server| server.gateway().to_string());
    let mut list = sites(spec, resolver.as_deref().unwrap_or("127.0.0.1"), domain);
    // It answers there once it has read all this.
    let sign = format!("/.roost/{:016x}", fingerprint(format!("{list}{:?}", record.changed).as_bytes()));
    list.push_str(&format!(
        "\nserver {{\n    listen 80;\n    server_name {SIGN};\n    location = {sign} {{\n        return 200;\n    }}\n}}\n"
    ));
    let mut texts = vec![(LIST.to_owned(), GivenText::Plain(list.into()))];
    for (host, tls) in spec.sites.iter().filter_map(|(host, site)| Some((host, site.tls.as_ref()?))) {
        texts.push((format!("{host}.crt"), GivenText::Plain(Arc::clone(&tls.certificate))));
        texts.extend(tls.key.sealed.clone().map(|key| (format!("{host}.key"), GivenText::Sealed(key))));
    }
    let file = |path: String, from, mode| GivenFile { path, from, mode, uid: 0, gid: 0 };
    let mut files = vec![file("/etc/nginx/nginx.conf".to_owned(), Source::Text(MAIN.to_owned()), 0o444)];
    files.extend(texts.iter().map(|(name, _)| file(format!("{SITES}/{name}"), Source::Rendered(key(name)), 0o400)));
    let containers = vec![container(record, spec, files, sign)];
    Expansion { containers, texts: texts.into_iter().map(|(name, text)| (key(&name), text)).collect() }
}

fn container(record: &Record, spec: &Webserver, files: Vec<GivenFile>, sign: String) -> ContainerSpec {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let main = ContainerTemplate {
        entrypoint: Some(Vec::new()),
        command: Some(words(&["nginx", "-g", "daemon off;"])),
        files,
        folders: vec![SITES.to_owned()],
        on_change: OnChange::Exec(words(&["nginx", "-s", "reload"])),
        taken_in: Some(Probe::Http { port: 80, path: sign, host: Some(SIGN.to_owned()), options: Box::default() }),
        health: Some(HealthCheck::new(Probe::Tcp(80))),
        restart: Restart::Always,
        ..ContainerTemplate::new(main_name(), ImageRef::clone(&spec.image))
    };
    let template = PodTemplate { publish: spec.publish.clone(), ..PodTemplate::new(main) };
    ContainerSpec { server: Some(spec.server.clone()), ..container_of(record, template) }
}

/// The configuration of all sites. Host names and backends are checked when they are given: nothing in them means anything to Nginx.
fn sites(spec: &Webserver, resolver: &str, domain: &str) -> String {
    let mut text =
        format!("resolver {resolver} valid=1s ipv6=off;\n\nserver {{\n    listen 80 default_server;\n    return 404;\n}}\n");
    if spec.sites.values().any(|site| site.tls.is_some()) {
        text.push_str("\nserver {\n    listen 443 ssl default_server;\n    ssl_reject_handshake on;\n}\n");
    }
    for (host, site) in &spec.sites {
        let leads = format!(
            "    location / {{\n        set $backend {};\n        proxy_pass http://$backend;\n    }}\n",
            backend(site, domain)
        );
        // Writing to a string cannot fail.
        let _ = match site.tls {
            None => writeln!(text, "\nserver {{\n    listen 80;\n    server_name {host};\n{leads}}}"),
            Some(_) => writeln!(
                text,
                "\nserver {{\n    listen 80;\n    server_name {host};\n    return 301 https://$host$request_uri;\n}}\n\n\
                 server {{\n    listen 443 ssl;\n    server_name {host};\n    ssl_certificate {SITES}/{host}.crt;\n    \
                 ssl_certificate_key {SITES}/{host}.key;\n{leads}}}"
            ),
        };
    }
    text
}

/// As Nginx asks for it: `wordpress.app`, and a name alone, is the container's name in the cluster's domain.
fn backend(site: &Site, domain: &str) -> String {
    let Some((host, port)) = site.backend.rsplit_once(':') else { return site.backend.clone() };
    match host.strip_suffix(".app").unwrap_or(host) {
        name if !name.contains('.') => format!("{name}.{domain}:{port}"),
        _ => site.backend.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Name;
    use api::noun::{Secret, Tls};

    #[test]
    fn each_site_is_led_to_where_it_is_served() {
        let site = |backend: &str, secure: bool| {
            let key = Secret { value: None, sealed: Some("x".into()) };
            Site { backend: backend.to_owned(), tls: secure.then(|| Tls { certificate: "c".into(), key }) }
        };
        let spec = Webserver {
            server: Name::parse("server", "s1").unwrap(),
            image: ImageRef { name: "nginx".to_owned(), digest: None },
            publish: Vec::new(),
            sites: [
                ("blog.example".to_owned(), site("wordpress.app:80", true)),
                ("myminio.org".to_owned(), site("10.0.5.20:9000", false)),
            ]
            .into(),
        };
        insta::assert_snapshot!(sites(&spec, "10.0.1.1", "internal"));
        let all = ["web:1", "db.internal:2", "a.b.example:3"].map(|text| backend(&site(text, false), "internal"));
        assert_eq!(all, ["web.internal:1", "db.internal:2", "a.b.example:3"]);
    }
}
