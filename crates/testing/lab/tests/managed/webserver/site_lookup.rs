//! Tests the `site` commands when the web server's name is omitted.

use crate::{assert_rejected, curl, ok, start_backend};
use serde_json::json;

pub fn the_web_server_can_be_omitted_when_it_is_unambiguous(lab: &lab::Lab) {
    start_backend(lab, "run -d --name a tiny");
    assert_eq!(lab.json(&["site", "list"]), json!([]));
    assert_rejected(lab, &[("site add a.example a.app:80", 3, "there is no web server")]);
    ok(lab, "webserver add s1 -n one");
    ok(lab, "site add a.example a.app:80");
    ok(lab, "site add both.example --redirect http://a.example");
    assert_eq!(curl(lab, "--connect-to ::10.200.0.1: a.example"), "a");
    ok(lab, "webserver add s1 -n two -p 8080:80");
    ["b.example", "both.example"].iter().for_each(|host| drop(ok(lab, &format!("site add two {host} a.app:80"))));
    ok(lab, "site add http://B.example/api a.app:80");
    assert_eq!(lab.json(&["site", "list", "two"])[1], json!({"url": "b.example/api", "backend": "a.app:80", "https": false}));
    assert_eq!(lab.json(&["site", "list"])[0]["webserver"], "one");
    assert!(ok(lab, "site list").stdout.contains("WEBSERVER") && !ok(lab, "site list one").stdout.contains("WEBSERVER"));
    assert_rejected(
        lab,
        &[
            ("site add c.example a.app:80", 2, "the web servers one,two"),
            ("site add a.example a.app:80 --redirect http://b.example", 2, "not both"),
            ("site add a.example one a.app:80", 2, "not the name of a web server"),
            ("site add one", 2, "host name of the site is missing"),
            ("site delete a.example both.example", 2, "both.example is on the web servers one,two"),
            ("site delete a.example c.example", 3, "no web server has the site c.example"),
            ("site delete one", 2, "host name of the site is missing"),
            ("site list three", 3, "three"),
        ],
    );
    ok(lab, "site delete a.example b.example");
    assert_eq!(ok(lab, "site list -q").text(), "http://both.example\nhttp://both.example");
}
