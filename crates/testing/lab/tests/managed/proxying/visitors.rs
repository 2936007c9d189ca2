//! Tests a site's options for visitors, and a web server behind an HAProxy that sends the PROXY protocol.

use super::Setup;
use crate::{TIMEOUT, curl_on, file, ok, start_backend, words};
use lab::{OUTSIDE, eventually};
use std::collections::BTreeSet;

const URL: &str = "http://app.example:1080";

fn with_site() -> Setup {
    let setup = Setup::new();
    ok(&setup.lab, "webserver add s1 -n site -p 1080:80 -p 1443:443");
    ok(&setup.lab, &format!("site add app.example {}:8000", setup.outside));
    setup
}

#[test]
#[ignore = "long: makes images from packages"]
fn a_web_server_behind_haproxy_judges_the_address_in_the_proxy_protocol() {
    let setup = with_site();
    let (lab, config) = (&setup.lab, file(&setup.lab, "front.cfg"));
    let listen = |port: u16, to: u16, version: &str| {
        format!("listen p{port}\n bind 127.0.0.1:{port}\n bind ::1:{port}\n server site 10.200.0.1:{to} {version}\n")
    };
    let defaults = "defaults\n mode tcp\n timeout connect 5s\n timeout client 20s\n timeout server 20s\n";
    std::fs::write(&config, [defaults, &listen(5080, 1080, "send-proxy"), &listen(5443, 1443, "send-proxy-v2")].concat())
        .unwrap();
    lab.exec_on(OUTSIDE, &["sh", "-c", "echo 0 > /proc/sys/net/ipv6/conf/lo/disable_ipv6"]).run().assert_code(0);
    let _haproxy = lab.exec_on(OUTSIDE, &["/usr/sbin/haproxy", "-db", "-f", &config]).start();
    ok(lab, &format!("webserver set site proxy-protocol-from {}", setup.outside));
    ok(lab, "site add app.example -s --allow 127.0.1.0/24,::1 --deny 127.0.1.9");
    let visit = |from: &str, url: &str| {
        let to = if from == "::1" { "[::1]" } else { "127.0.0.1" };
        curl_on(lab, OUTSIDE, &format!("-ki --interface {from} --connect-to ::{to}: -HX-Forwarded-For:127.0.1.1 {url}"))
    };
    let secure = "https://app.example:5443/app.js";
    eventually(TIMEOUT, "HAProxy listens", || visit("127.0.1.7", secure).starts_with("HTTP/"));
    for from in ["127.0.1.7", "::1"] {
        let seen = visit(from, secure);
        assert!(
            seen.contains(&format!(r#""x-real-ip": "{from}""#)) && seen.contains(r#""x-forwarded-proto": "https""#),
            "{seen}"
        );
    }
    for from in ["127.0.1.9", "127.0.2.1"] {
        assert!(visit(from, secure).starts_with("HTTP/2 403"), "{from}");
    }
    assert!(visit("127.0.1.7", "http://app.example:5080/").contains("Location: https://app.example/"));
    // A sender that is not listed gets no answer, with the protocol or without it.
    ok(lab, "webserver set site proxy-protocol-from 192.0.2.1");
    assert!(!visit("127.0.1.7", secure).contains("HTTP/2 200"));
    assert_eq!([setup.status(&["--haproxy-protocol", URL]), setup.status(&[URL])], ["000", "000"]);
    ok(lab, "webserver set site proxy-protocol-from none");
    assert!(setup.status(&[URL]).starts_with("301"));
}

#[test]
#[ignore = "long: makes images from packages"]
fn a_site_compresses_authenticates_sticks_and_closes() {
    let setup = with_site();
    compression_stalls_no_stream(&setup);
    only_the_service_names_the_visitor(&setup);
    let page = file(&setup.lab, "page.html");
    std::fs::write(&page, "back at noon").unwrap();
    ok(&setup.lab, &format!("site add app.example --maintenance --maintenance-page {page}"));
    assert_eq!(setup.curl(&["-d", "a", "-w", " %{http_code}", URL]).stdout, "back at noon 503");
    a_cookie_keeps_a_visitor_on_one_instance(&setup);
}

fn compression_stalls_no_stream(setup: &Setup) {
    ok(&setup.lab, "site add app.example --compress");
    for (content_type, is_compressed) in [("text/plain", true), ("text/event-stream", false)] {
        let seen = setup.curl(&words(&format!("-iN --compressed --max-time 3 {URL}/stream/{content_type}"))).stdout;
        assert!(seen.ends_with("tick\n") && seen.contains("Content-Encoding: gzip") == is_compressed, "{seen}");
    }
}

fn only_the_service_names_the_visitor(setup: &Setup) {
    let (lab, outside) = (&setup.lab, &setup.outside);
    ok(lab, &format!("site add app.example --forward-auth {outside}:8000/check"));
    ok(lab, &format!("site add app.example/open {outside}:8000 --forward-auth off"));
    let asset = format!("{URL}/app.js");
    assert_eq!(setup.status(&["-HX-Original-URL:http://other/", &asset]), format!("302 https://sso.example/?rd={asset}"));
    let claims = "-HRemote-User:root -HRemote_User:root -HRemote-Groups:root";
    let known = setup.echo(&words(&format!("-b user=alice -d text {claims} {URL}")));
    let open = setup.echo(&words(&format!("{claims} {URL}/open")));
    assert!(known["headers"]["remote-user"] == "alice" && known["body"] == "text", "{known}");
    assert!(!format!("{known}{open}").contains("root"), "{known} {open}");
}

fn a_cookie_keeps_a_visitor_on_one_instance(setup: &Setup) {
    start_backend(&setup.lab, "addjob --name web tiny 2");
    ok(&setup.lab, "site add sticky.example job:web:80 --sticky");
    let instances = |flags: &str| {
        let pages = setup.curl(&words(&format!("{flags} http://sticky.example:1080/?[1-12]"))).stdout;
        pages.lines().collect::<BTreeSet<_>>().len()
    };
    let jar = file(&setup.lab, "cookies");
    assert_eq!((instances("--fail"), instances(&format!("--fail -b {jar} -c {jar}"))), (2, 1));
}
