//! HTTP checks that every site and load balancer must pass.

use super::Frontend;
use crate::{TIMEOUT, file, ok, words};
use lab::{OUTSIDE, eventually};
use serde_json::json;

pub fn check_all(front: &Frontend<'_>) {
    supports_http2(front);
    redirects_keep_the_request(front);
    changes_headers(front);
    honours_only_trusted_proxies(front);
    strips_a_prefix(front);
    times_out(front);
    reloads_under_http2(front);
    reaches_tls_backends(front);
    passes_grpc(front);
}

fn supports_http2(front: &Frontend<'_>) {
    let setup = front.setup;
    let out = setup.curl(&["--http2", "-o", "/dev/null", "-w", "%{http_version} %{http_code}", &front.url("/")]);
    assert_eq!(out.text(), "2 200", "{out}");
    front.client("websocket", 0).run().assert_code(0);
    let seen = setup.echo(&["--http1.1", "-H", "Connection: Upgrade", "-H", "Upgrade: h2c", &front.url("/")]);
    assert!(seen["headers"]["upgrade"].is_null(), "{seen}");
}

fn redirects_keep_the_request(front: &Frontend<'_>) {
    let (setup, from, to) = (front.setup, front.plain_url("/a%2Fb?c=%20"), front.url("/a%2Fb?c=%20"));
    for (flags, status) in [("", 301), ("-I", 301), ("-X DELETE", 308), ("-d a", 308)] {
        assert_eq!(setup.status(&[&words(flags)[..], &[&from]].concat()), format!("{status} {to}"));
    }
    let seen = setup.echo(&["-L", "-d", "order=7", &from]);
    assert_eq!((&seen["method"], &seen["body"]), (&json!("POST"), &json!("order=7")));
}

fn changes_headers(front: &Frontend<'_>) {
    const TEXT: &str = r#"a "b" 'c' $host ${d}  %[src] 100% \n\; # {e}"#;
    let (setup, url, policy) = (front.setup, front.url("/"), "p".repeat(2_000));
    let (request, response, long) =
        (format!("X-Auth-User: {TEXT}"), format!("X-Frame-Options: {TEXT}"), format!("X-Long: {policy}"));
    let set = ["--request-header", &request, "--response-header", &response, "--response-header", &long];
    front
        .try_set(&[&set[..], &words("--remove-request-header cookie --remove-response-header x-powered-by")].concat())
        .assert_code(0);
    let sent = "-H X-Auth-User:evil -H X_Auth-User:evil -H Cookie:evil -H X_Real_IP:evil -H X-Forwarded_For:evil -H api_key:k";
    for version in ["--http1.1", "--http2"] {
        let seen = setup.echo(&[&words(sent)[..], &[version, &url]].concat());
        assert_eq!((&seen["headers"]["x-auth-user"], &seen["headers"]["api_key"]), (&json!(TEXT), &json!("k")));
        assert!(!seen.to_string().contains("evil"), "{seen}");
    }
    let head = setup.curl(&["-D", "-", "-o", "/dev/null", "-H", "X-Padding: 200000", &url]).stdout;
    assert!(head.contains(&format!("x-frame-options: {TEXT}\r\n")) && head.contains(&policy), "{head}");
    assert!(head.starts_with("HTTP/2 200") && !head.contains(": old") && !head.contains("x-powered-by"), "{head}");
    assert!(setup.curl(&["-I", &front.plain_url("/")]).stdout.contains(TEXT));
    front.client("websocket", 0).run().assert_code(0);
    assert!(front.try_set(&["--request-header", "X-A: b\nX-C: d"]).assert_code(2).stderr.contains("line break"));
    front.set("--request-header none --request-header Host:inner.example --response-header none");
    let seen = setup.echo(&[&url]);
    assert!(seen["headers"]["host"] == "inner.example" && seen["headers"]["x-auth-user"].is_null(), "{seen}");
    front.set("--request-header none");
}

fn honours_only_trusted_proxies(front: &Frontend<'_>) {
    let (setup, own) = (front.setup, front.setup.outside.as_str());
    let told = |url: &str, chain: &str, scheme: &str| {
        let seen = setup.echo(&["-H", &format!("X-Forwarded-For: {chain}"), "-H", &format!("X-Forwarded-Proto: {scheme}"), url]);
        ["x-real-ip", "x-forwarded-for", "x-forwarded-proto"].map(|name| seen["headers"][name].as_str().unwrap().to_owned())
    };
    let (plain, secure) = (front.plain_url("/"), front.url("/"));
    assert_eq!(told(&secure, "203.0.113.9", "http"), [own, &format!("203.0.113.9, {own}"), "https"]);
    front.set("--trusted-proxy 192.0.2.0/24");
    assert_eq!(told(&secure, "203.0.113.9, 192.0.2.1", "http"), [own, own, "https"]);
    assert_eq!(setup.status(&["-H", "X-Forwarded-Proto: https", &plain]), format!("301 {secure}"));
    front.set(&format!("--trusted-proxy 192.0.2.0/24,{own},2001:db8:f::/48"));
    for (chain, client) in [
        ("203.0.113.9", "203.0.113.9"),
        ("198.51.100.1, 203.0.113.9, 192.0.2.1", "203.0.113.9"),
        ("2001:db8::1, 2001:db8:f::1", "2001:db8::1"),
        ("203.0.113.9:4711", "203.0.113.9"),
        ("198.51.100.1, unknown", own),
    ] {
        assert_eq!(told(&plain, chain, "HTTPS"), [client, client, "https"], "{chain}");
    }
    assert_eq!(setup.status(&["-d", "a", "-H", "X-Forwarded-Proto: http", &plain]), "308 https://app.example/");
    assert_eq!([setup.status(&[&plain]), setup.status(&[&secure])], [format!("301 {secure}"), "200".to_owned()]);
    if front.name != "site" {
        ok(&setup.lab, &format!("lb set {} log on", front.name));
    }
    told(&secure, "203.0.113.77", "https");
    eventually(TIMEOUT, "the log has the client", || {
        ok(&setup.lab, &format!("logs {}", front.name)).stdout.contains("203.0.113.77")
    });
    front.set("--trusted-proxy none");
}

fn strips_a_prefix(front: &Frontend<'_>) {
    let setup = front.setup;
    match front.name {
        "site" => ok(&setup.lab, &format!("site add site app.example/my.tool {}:8000 --strip-prefix", setup.outside)),
        name => ok(&setup.lab, &format!("lb set {name} strip-prefix /my.tool/")),
    };
    for (asked, sent) in [
        ("/my.tool", "/"),
        ("/my.tool?a=/b", "/?a=/b"),
        ("/my.tool/a%2Fb%20c+d//e?f=%26&g=/../", "/a%2Fb%20c+d//e?f=%26&g=/../"),
        ("/my.tool/my.tool/", "/my.tool/"),
        ("/my.tools", "/my.tools"),
        ("/my-tool/a", "/my-tool/a"),
    ] {
        let seen = setup.echo(&[&front.url(asked)]);
        assert_eq!(seen["path"], sent);
        assert_eq!(seen["headers"]["x-forwarded-prefix"] == "/my.tool", asked != sent, "{seen}");
    }
    assert_eq!(setup.status(&[&front.url("/my.tool/%2e%2e/my.tool/a")]), "400");
    let inner = format!("http://app.example:{}/login", front.https);
    for (written, received) in [
        ("/login?next=/", "/my.tool/login?next=/"),
        ("/my.tool/login", "/my.tool/login"),
        (inner.as_str(), front.url("/my.tool/login").as_str()),
        ("https://other.example/login", "https://other.example/login"),
        ("//other.example/login", "//other.example/login"),
    ] {
        let status = setup.status(&["-H", &format!("X-Location: {written}"), &front.url("/my.tool/")]);
        assert_eq!(status, format!("302 {received}"));
    }
    match front.name {
        "site" => drop(ok(&setup.lab, "site delete site app.example/my.tool")),
        _ => front.set("--strip-prefix none"),
    }
}

fn times_out(front: &Frontend<'_>) {
    front.set("--idle-timeout 1s --connect-timeout 5s");
    let paused = front.client("upload", 3).start();
    assert_eq!(front.setup.status(&["-H", "X-Sleep: 3", &front.url("/")]), "504");
    paused.wait(TIMEOUT).assert_code(1);
    front.set("--idle-timeout none");
}

fn reloads_under_http2(front: &Frontend<'_>) {
    let (setup, stop) = (front.setup, file(&front.setup.lab, &format!("stop-{}", front.name)));
    let curl = "curl -vsSk --http2 --connect-to ::10.200.0.1: -d a -H X-Sleep:0.005 -w '\\nstatus %{http_code}\\n'";
    let script = format!("for _ in $(seq 200); do {curl} '{}'; [ -e {stop} ] && break; done", front.url("/?[1-50]"));
    let load = setup.lab.exec_on(OUTSIDE, &["sh", "-c", &script]).start();
    eventually(TIMEOUT, "requests are under way", || load.stdout().contains("status"));
    (1..=3).for_each(|round| front.set(&format!("--response-header X-Round:{round}")));
    std::fs::write(stop, "").unwrap();
    let out = load.wait(TIMEOUT);
    // Nginx's GOAWAY can race with a new request, which Nginx then never reads. RFC 9113 lets the client retry it, but curl 7.88
    // does not, so each of the three reloads may fail one request.
    let lines: Vec<&str> = out.stderr.lines().collect();
    let errors: Vec<&[&str]> = lines.windows(5).filter(|trace| trace[4].starts_with("curl: (")).collect();
    let is_unread = |trace: &&&[&str]| front.name != "haproxy" && trace.iter().any(|line| line.contains("GOAWAY"));
    let unread = errors.iter().filter(is_unread).count();
    assert!(unread <= 3, "{errors:#?}");
    assert_eq!(out.stdout.matches("status 200").count() + unread, out.stdout.matches("\nstatus ").count(), "{errors:#?}");
}

fn reaches_tls_backends(front: &Frontend<'_>) {
    let (setup, url) = (front.setup, front.url("/"));
    let (root, other) = (file(&setup.lab, "root.crt"), &setup.certificate[0]);
    let is_reached = |name: &str| {
        eventually(TIMEOUT, "the backend answers", || setup.status(&[&url]) == "200");
        assert_eq!(setup.echo(&[&url])["sni"], name);
    };
    let is_refused = || assert!(["502", "503"].contains(&setup.status(&[&url]).as_str()));
    front.set_backend(&format!("https://{}:8001", setup.outside));
    is_reached("app.example");
    front.set(&format!("--backend-ca {root}"));
    is_refused();
    front.set("--backend-name backend.example");
    is_reached("backend.example");
    front.client("websocket", 0).run().assert_code(0);
    front.set_backend("https://box.internal:8001");
    front.set("--backend-name none");
    is_reached("box.internal");
    front.client("websocket", 0).run().assert_code(0);
    front.set(&format!("--backend-ca {other}"));
    is_refused();
    front.set(&format!("--backend-ca {root} --backend-name backend.example"));
}

fn passes_grpc(front: &Frontend<'_>) {
    let outside = &front.setup.outside;
    for (scheme, port) in [("grpcs", 8003), ("grpc", 8002)] {
        for host in [outside.as_str(), "box.internal"] {
            front.set_backend(&format!("{scheme}://{host}:{port}"));
            eventually(TIMEOUT, "the backend is up", || {
                !["502", "503"].contains(&front.setup.status(&[&front.url("/")]).as_str())
            });
            assert_eq!(front.client("grpc", 0).run().assert_code(0).text(), format!("hello from {outside}"));
        }
        front.set("--backend-ca none --backend-name none");
    }
    if front.name != "site" {
        ok(&front.setup.lab, &format!("lb set {} cert none", front.name));
        front.setup.client("grpc", front.http, "-", 0).run().assert_code(0);
    }
}
