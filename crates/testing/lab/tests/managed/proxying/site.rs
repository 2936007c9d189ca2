//! Checks for features that only web servers have: multiple hosts, paths and redirects.

use super::Setup;
use crate::{assert_rejected, ok, words};

pub fn check_all(setup: &Setup) {
    a_wildcard_never_answers_for_another_site(setup);
    redirects_to_paths(setup);
    paths_have_their_own_options(setup);
    works_behind_a_balancer(setup);
}

/// Adds a site for the echo backend, with a request header that identifies the site.
fn add_site(setup: &Setup, url: &str, flags: &str) {
    ok(&setup.lab, &format!("site add site {url} {}:8000 --request-header X-Site:{url} {flags}", setup.outside));
}

fn a_wildcard_never_answers_for_another_site(setup: &Setup) {
    add_site(setup, "*.w.example", "-s");
    ["shop.w.example", "a.b.w.example", "*.c.w.example", "part.w.example/only", "apart.example"]
        .iter()
        .for_each(|url| add_site(setup, url, ""));
    let through_wildcard = |host: &str| [format!("-HHost:{host}"), "https://any.w.example:1443/".to_owned()];
    assert_eq!(setup.echo(&["https://any.w.example:1443/"])["headers"]["x-site"], "*.w.example");
    assert_eq!(setup.echo(&["https://SHOP.w.example.:1443/"])["headers"]["x-site"], "shop.w.example");
    for version in ["--http1.1", "--http2"] {
        let [header, url] = through_wildcard("shop.w.example");
        assert_eq!(setup.echo(&[version, &header, &url])["headers"]["x-site"], "shop.w.example");
        for (host, status) in
            [("a.b.w.example", "421"), ("x.c.w.example", "421"), ("apart.example", "421"), ("part.w.example", "404")]
        {
            let [header, url] = through_wildcard(host);
            assert_eq!(setup.status(&[version, &header, &url]), status, "{host}");
        }
    }
    for host in ["a.b.w.example", "x.c.w.example"] {
        setup.curl(&[&format!("https://{host}:1443/")]).assert_code(35);
        assert_eq!(setup.status(&[&format!("http://{host}:1080/")]), "200");
    }
}

fn redirects_to_paths(setup: &Setup) {
    add_site(setup, "r.example", "");
    for (from, to) in
        [("r.example/old", "/new?a=1#b"), ("r.example/docs", "/docs/v2/"), ("r.example/app", "/app/"), ("all.example", "/start")]
    {
        ok(&setup.lab, &format!("site add site {from} --redirect {to}"));
    }
    for (line, expected) in [
        ("r.example:1080/old/x", "301 /new?a=1#b"),
        ("-X PUT r.example:1080/old", "308 /new?a=1#b"),
        ("r.example:1080/docs/", "301 /docs/v2/"),
        ("r.example:1080/docs/v2/", "200"),
        ("r.example:1080/app", "301 /app/"),
        ("r.example:1080/app/", "200"),
        ("all.example:1080/x", "301 /start"),
        ("all.example:1080/start", "404"),
    ] {
        assert_eq!(setup.status(&words(line)), expected, "{line}");
    }
}

fn paths_have_their_own_options(setup: &Setup) {
    let (lab, outside) = (&setup.lab, &setup.outside);
    add_site(setup, "p.example", "--request-header X-All:1");
    ok(lab, &format!("site add site p.example/tool http://{outside}:8000/ --remove-request-header x-site"));
    ok(lab, "site add site p.example/v2 https://box.internal:8001/api/v2/");
    let (tool, base) = (setup.echo(&["p.example:1080/tool/a"]), setup.echo(&["p.example:1080/v2/a%2Fb?c"]));
    assert!(tool["path"] == "/a" && tool["headers"]["x-all"] == "1" && tool["headers"]["x-site"].is_null(), "{tool}");
    assert!(base["path"] == "/api/v2/a%2Fb?c" && base["headers"]["x-site"] == "p.example", "{base}");
    assert_eq!(setup.status(&["-H", "X-Location: /api/v2/b", "p.example:1080/v2/"]), "302 /v2/b");
    assert_eq!(setup.status(&["p.example:1080/secret/../v2/a"]), "400");
    ok(lab, "site delete site p.example/tool");
    assert_rejected(
        lab,
        &[
            ("site add site g.example grpc://forward:8002", 2, "only over HTTPS"),
            ("site add site g.example forward:8002 --strip-prefix", 2, "needs a site with a path"),
            ("site add site p.example/a forward:8002 --trusted-proxy 10.0.0.1", 2, "all of p.example"),
            ("site add site g.example forward:8002 --backend-name a", 2, "need a backend with https://"),
            ("site add site g.example https://forward:8001 --backend-ca /etc/hostname", 2, "has no certificate"),
            ("site add site g.example/a --redirect /a", 2, "to itself"),
            ("lb backends add haproxy https://forward:8001", 2, "speak one protocol"),
            ("lb set haproxy --idle-timeout 0", 2, "must be between"),
            ("lb set haproxy", 2, "nothing to change"),
        ],
    );
}

fn works_behind_a_balancer(setup: &Setup) {
    let (lab, outside) = (&setup.lab, &setup.outside);
    ok(lab, &format!("webserver add s1 -n inner -p 4080:80 --trusted-proxy {}/24", lab.resolver("s1")));
    ok(lab, &format!("site add inner app.example {outside}:8000 -s --rate 1"));
    ok(lab, &format!("lb add haproxy s1 -n outer -b inner:80 -p 5443:443 -s --trusted-proxy {outside}"));
    for client in ["203.0.113.1", "203.0.113.2", "203.0.113.3", "203.0.113.4"] {
        let seen = setup.echo(&["-H", &format!("X-Forwarded-For: {client}"), "https://app.example:5443/"]);
        assert!(seen["headers"]["x-real-ip"] == client && seen["headers"]["x-forwarded-proto"] == "https", "{seen}");
    }
    assert!(setup.curl(&["https://app.example:5443/?[1-10]"]).stdout.contains("429"));
    assert!(setup.status(&["-H", "X-Forwarded-Proto: https", "app.example:4080/"]).starts_with("301"));
    ok(lab, &format!("webserver set inner trusted-proxy {outside}"));
    assert!(
        setup
            .status(&["-H", "X-Forwarded-Proto: https", "-H", "X-Forwarded-For: 203.0.113.9", "app.example:4080/"])
            .starts_with("200")
    );
}
