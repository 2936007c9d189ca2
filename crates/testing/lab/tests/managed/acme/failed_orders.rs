//! Tests that a site keeps its certificate while orders fail.

use super::{Pebble, start_dns};
use crate::{TIMEOUT, certificate, cluster, curl, file, ok, start_backend, words};
use lab::eventually;
use std::fs;

#[test]
#[ignore = "long: runs several orders"]
fn a_certificate_stays_until_its_successor_is_issued() {
    let lab = &cluster(1, &["nginx"]);
    // Every validation fails until the CA's DNS server runs.
    let pebble = Pebble::start_with(lab, 14_000, "pebble -dnsserver 127.0.0.1:8053", serde_json::json!({}));
    let [own, key] = certificate(lab, "own", "DNS:a.example");
    let page = |root: &str| curl(lab, &format!("--cacert {root} --resolve a.example:443:10.200.0.1 https://a.example"));
    let apply = |settings: String| {
        let stack = format!("stack: shop\nsites:\n  a.example: {{backend: 'a.app:80', {settings}}}\n");
        fs::write(file(lab, "stack.yaml"), stack).unwrap();
        ok(lab, &format!("apply -y -f {}", file(lab, "stack.yaml")));
    };
    start_backend(lab, "run -d --name a tiny");
    ok(lab, "webserver add s1");
    apply(format!("tls: {{certificate: {{file: {own}}}, key: {{file: {key}}}}}"));
    assert_eq!(page(&own), "a");

    let flags = words(&pebble.flags);
    apply(format!("acme: {{email: me@example.org, url: '{}', ca: {{file: {}}}}}", flags[3], flags[5]));
    eventually(TIMEOUT, "the order has failed", || {
        assert_eq!(page(&own), "a");
        ok(lab, "events").stdout.contains("no certificate:")
    });
    let order = format!("site add nginx1 a.example a.app:80 {}", pebble.flags);
    let failed = lab.command(&words(&order)).timeout(TIMEOUT).run().assert_code(6);
    assert!(failed.stderr.contains("a.example keeps its certificate"), "{failed}");
    assert_eq!(page(&own), "a");

    let _dns = start_dns(lab);
    eventually(TIMEOUT, "an order succeeds", || lab.command(&words(&order)).timeout(TIMEOUT).run().code == 0);
    eventually(TIMEOUT, "the new certificate is served", || page(&pebble.root) == "a");
}
