//! Tests site features beyond plain proxying: paths, redirects, limits and passwords.

use crate::{assert_rejected, curl, file, ok, start_backend, words};
use lab::{Lab, OUTSIDE};

pub fn sites_have_paths_redirects_limits_and_users(lab: &lab::Lab) {
    ["a", "b"].iter().for_each(|name| start_backend(lab, &format!("run -d --name {name} tiny")));
    ok(lab, "addws s1 -n ws");
    let ask = |line: &str| curl(lab, &format!("--connect-to ::10.200.0.1: {line}"));
    ok(lab, "pubapp ws x.example a.app:80 --max-body 1K");
    ok(lab, "pubapp ws x.example/api b.app:80");
    lab::command_line::fails(lab, "rename b c", 4, "webserver ws has b as a backend");
    for line in ["network add blue", "run -d --name apart --network blue tiny /bin/sleep 600", "pubapp ws z.example apart.app:80"]
    {
        ok(lab, line);
    }
    assert!(lab.roost(&["show", "ws"]).stdout.contains("roost rule add allow default blue 80"));
    ok(lab, "delapp ws z.example");
    ok(lab, "pubapp ws *.x.example --redirect https://y.example");
    assert_eq!(ask("x.example x.example/api/"), "a\nb");
    assert_eq!(ask("-o /dev/null -w %{redirect_url} www.x.example/p?q"), "https://y.example/p?q");
    assert!(ask(&format!("-d {} x.example", "x".repeat(2_000))).contains("413"));
    assert!(ask(&format!("-H Cookie:{} www.x.example", "a".repeat(12_000))).contains("301"));
    assert!(ask("-H Upgrade:websocket x.example/cgi-bin/env").contains("HTTP_CONNECTION=upgrade"));
    let forged =
        ask("--request-target http://x.example/cgi-bin/env -H Host:admin.example:81 -H Proxy:evil -H Forwarded:evil x.example");
    assert!(forged.contains("HTTP_HOST=x.example:81") && !forged.contains("evil"), "{forged}");
    let hash = lab.exec_on(OUTSIDE, &words("openssl passwd -6 open-sesame")).run().assert_code(0).stdout;
    std::fs::write(file(lab, "users"), format!("ali:{hash}")).unwrap();
    ok(lab, &format!("pubapp ws x.example a.app:80 --auth {}", file(lab, "users")));
    assert!(ask("x.example/api/").contains("401") && ask("-u ali:open-sesame x.example/api/") == "b");
    assert!(!ok(lab, "webserver show ws").stdout.contains(hash.trim()));
    ok(lab, "delapp ws x.example/api");
    ok(lab, "pubapp ws x.example a.app:80 --auth none --rate 2");
    let many = ask("x.example/api/?[1-30]");
    assert!(many.starts_with("a\n") && many.contains("429"), "{many}");
    assert_rejected(
        lab,
        &[
            ("pubapp ws https://z.example b.app:80", 2, "has no certificate"),
            ("pubapp ws x.example/a;b b.app:80", 2, "is not a path"),
            ("pubapp ws z.example --redirect http://$host", 2, "is not a URL"),
            ("pubapp ws x.example/open a.app:80 --auth none", 2, "all of x.example"),
            ("pubapp ws z.example a.app:80 --auth /etc/hostname", 2, "USER:HASH"),
            ("pubapp ws *.z.example a.app:80 --acme a@b.example", 2, "add --acme-dns"),
            ("delapp ws x.example/api", 3, "has no site"),
            ("why z.example", 3, "has the site z.example"),
        ],
    );
    check_why_output(lab);
}

fn check_why_output(lab: &Lab) {
    ok(lab, "pubapp ws x.example b.app:81 --replace --rate 0");
    let picture = lab.command_on("s1", &["why", "http://x.example/"]).run().assert_code(1).stdout;
    for line in ["cannot resolve it: point it to 10.200.0.1  ← first", "container ws", "nothing listens on port 81", "status 502"]
    {
        assert!(picture.contains(line), "{line}: {picture}");
    }
    // The site's check finds the fault too. Its verdict ends with the route, and not only with the next check.
    let is_reported = || lab.roost(&["show", "ws"]).stdout.contains("to the visitors of x.example");
    lab::eventually(crate::TIMEOUT, "the check reports the fault", is_reported);
    ok(lab, "pubapp ws x.example b.app:80 --replace");
    let picture = ok(lab, "show ws").stdout;
    assert!(!picture.contains('✗'), "{picture}");
}
