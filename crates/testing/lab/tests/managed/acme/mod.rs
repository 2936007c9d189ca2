//! Tests certificates from pebble, a real ACME server that runs outside the cluster.

mod autopilot;
mod binding;
mod failed_orders;
mod nsupdate;

use crate::{TIMEOUT, balancers::external_address, certificate, cluster, curl, file, ok, start_backend, words};
use lab::{Background, Lab, OUTSIDE, eventually};
use std::collections::BTreeSet;

/// A running pebble ACME server.
struct Pebble {
    process: Background,
    /// The `roost` flags that order a certificate from this server.
    flags: String,
    /// The path of the root certificate for the certificates that pebble issues.
    root: String,
}

impl Pebble {
    /// Starts the host's pebble, issuing certificates that are valid for 45 s.
    fn start(lab: &Lab, port: u16, dns: &str) -> Self {
        Self::start_with(lab, port, &format!("pebble -dnsserver {dns}"), serde_json::json!({"certificateValidityPeriod": 45}))
    }

    /// Starts pebble with the given command line and extra configuration settings.
    fn start_with(lab: &Lab, port: u16, command: &str, mut settings: serde_json::Value) -> Self {
        let (address, name) = (external_address(lab), format!("pebble{port}"));
        let [own, key] = certificate(lab, &name, &format!("IP:{address}"));
        let common = serde_json::json!({"listenAddress": format!(":{port}"), "managementListenAddress": format!(":{}", port + 1),
            "certificate": own, "privateKey": key, "httpPort": 80, "tlsPort": 443});
        settings.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
        std::fs::write(file(lab, &name), serde_json::json!({"pebble": settings}).to_string()).unwrap();
        let line = format!(
            "env PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 PEBBLE_WFE_NONCEREJECT=0 {command} -config {}",
            file(lab, &name)
        );
        let (process, root) = (lab.exec_on(OUTSIDE, &words(&line)).start(), file(lab, &format!("{name}.root")));
        eventually(TIMEOUT, "pebble answers", || {
            curl(lab, &format!("-kf -o {root} https://{address}:{}/roots/0", port + 1)).is_empty()
        });
        Self { process, flags: format!("--acme me@example.org --acme-url https://{address}:{port}/dir --acme-ca {own}"), root }
    }

    /// Returns the certificate that a server presents for `host`, after checking that openssl verifies its chain and that the
    /// site responds.
    #[track_caller]
    fn verified_certificate(&self, lab: &Lab, server: &str, host: &str) -> String {
        let (at, root) = (lab.address(server), &self.root);
        let line = format!(
            "openssl s_client -ign_eof -verify_return_error -CAfile {root} -verify_hostname {host} -servername {host} -connect {at}:443"
        );
        let out = lab.exec_on(OUTSIDE, &words(&line)).stdin(format!("GET / HTTP/1.0\r\nHost: {host}\r\n\r\n")).run();
        assert!(out.stdout.contains("Verify return code: 0") && out.stdout.contains("200 OK"), "{out}");
        out.stdout.split("-----").nth(2).unwrap().to_owned()
    }
}

/// Starts the DNS server that pebble asks, on port 8053. It resolves every name to s1.
fn start_dns(lab: &Lab) -> Background {
    let line = "pebble-challtestsrv -defaultIPv4=10.200.0.1 -defaultIPv6= -http01= -https01= -tlsalpn01=";
    lab.exec_on(OUTSIDE, &words(line)).start()
}

#[test]
fn a_certificate_is_issued_and_served() {
    let lab = &cluster(1, &["nginx"]);
    let _dns = start_dns(lab);
    let pebble = Pebble::start_with(lab, 14_000, "pebble -dnsserver 127.0.0.1:8053", serde_json::json!({}));
    start_backend(lab, "run -d --name a tiny");
    ok(lab, "addws s1");
    ok(lab, &format!("pubapp nginx1 a.example a.app:80 {}", pebble.flags));
    pebble.verified_certificate(lab, "s1", "a.example");
}

#[test]
#[ignore = "long: builds two images from packages"]
fn certificates_are_validated_and_visitors_are_seen_over_ipv6() {
    let lab = &cluster(2, &["nginx", "haproxy"]);
    lab.add_ipv6_addresses();
    // The names have no IPv4 address, so pebble cannot fall back to one.
    let line = "pebble-challtestsrv -defaultIPv4= -defaultIPv6=2001:db8::1 -http01= -https01= -tlsalpn01=";
    let _dns = lab.exec_on(OUTSIDE, &words(line)).start();
    let pebble = Pebble::start_with(lab, 14_000, "pebble -dnsserver 127.0.0.1:8053", serde_json::json!({}));
    start_backend(lab, "run -d --name s2:a tiny");
    ok(lab, "addws s1");
    ok(lab, &format!("pubapp nginx1 a.example a.app:80 {}", pebble.flags));
    let assert_visitor = |request: &str| {
        let page = curl(lab, &format!("-g {request}/cgi-bin/env"));
        assert!(page.contains("X_FORWARDED_FOR=2001:db8::fe") && page.contains("X_REAL_IP=2001:db8::fe"), "{request}: {page}");
    };
    assert_visitor(&format!("--cacert {} --resolve a.example:443:[2001:db8::1] https://a.example", pebble.root));
    // A balancer without servers runs on one of them, and has its port on both.
    for (engine, port) in [("haproxy", 8001), ("nginx", 8002)] {
        ok(lab, &format!("addlb {engine} -n {engine}-lb -u b.example -b a.app:80 -p {port}:80"));
        for server in [1, 2] {
            assert_visitor(&format!("-HHost:b.example http://[2001:db8::{server}]:{port}"));
        }
    }
}

#[test]
#[ignore = "long: builds two images from packages, and waits for renewals"]
fn certificates_are_issued_shared_and_renewed_without_downtime() {
    let lab = &cluster(3, &["nginx", "haproxy"]);
    let _dns = start_dns(lab);
    let (by_http, by_dns) = (Pebble::start(lab, 14_000, "127.0.0.1:8053"), Pebble::start(lab, 15_000, "10.200.0.1:53"));
    let point = |host, server| {
        curl(lab, &format!(r#"-d {{"host":"{host}","addresses":["{}"]}} 127.0.0.1:8055/add-a"#, lab.address(server)))
    };
    start_backend(lab, "run -d --name a tiny");
    ["s1", "s2"].iter().for_each(|server| drop(ok(lab, &format!("addws {server}"))));
    ["nginx1", "nginx2"].iter().for_each(|name| drop(ok(lab, &format!("pubapp {name} a.example a.app:80 {}", by_http.flags))));
    let first = by_http.verified_certificate(lab, "s1", "a.example");
    // Point the name at s2, so that the other web server must answer the renewal's challenge.
    point("a.example", "s2");
    let failed = lab
        .command(&words(&format!("addlb haproxy s3 -n lb -u b.example -b a.app:80 {}", by_http.flags)))
        .timeout(TIMEOUT)
        .run()
        .assert_code(6);
    assert!(failed.stderr.contains("404") && ok(lab, "certificates").stdout.contains("404"), "{failed}");
    point("b.example", "s3");
    ok(lab, &format!("setlb lb {}", by_http.flags.trim_start_matches('-')));
    by_http.verified_certificate(lab, "s3", "b.example");
    // The ACME challenge is exempt from the site's password protection.
    std::fs::write(file(lab, "users"), "a:{SAFE_MODE_MASK}b").unwrap();
    ok(lab, &format!("pubapp nginx1 d.example a.app:80 --auth {} {}", file(lab, "users"), by_http.flags));
    ok(lab, &format!("pubapp nginx1 *.c.example a.app:80 --acme-dns {}", by_dns.flags));
    by_dns.verified_certificate(lab, "s1", "any.c.example");
    eventually(TIMEOUT, "both serve the renewed certificate", || {
        let shown = BTreeSet::from(["s1", "s2"].map(|server| by_http.verified_certificate(lab, server, "a.example")));
        shown.len() == 1 && !shown.contains(&first)
    });
}
