//! Tests the discovery behaviour that Traefik and Fabio rely on: routing rules in service tags, and a list of health checks that
//! changes whenever an instance does.

use super::{Endpoint, TIMEOUT};
use lab::{Lab, eventually};
use serde_json::{Value, json};

const TAGS: [&str; 4] = [
    "traefik.http.routers.shop.rule=Host(`a.example`, `b.example`) && Header(\"X-A\", 'b c')",
    "urlprefix-shop.example/cart strip=/cart proto=https",
    "V1.2",
    "größe: #1 {{a}} $b \\n",
];

#[test]
fn tags_are_free_text_and_checks_change_with_their_instance() {
    let lab = Lab::with_tiny(1);
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    let flags: Vec<&str> = TAGS.iter().flat_map(|tag| ["-t", *tag]).collect();
    let tagged = |command: &[&str]| lab.ok(&[command, flags.as_slice()].concat());
    lab.ok(&["job", "add", "tiny", "1", "--name", "web", "--stop-timeout", "300ms", "--", "/bin/sleep", "600"]);
    tagged(&["service", "add", "web", "shop", "80"]);
    tagged(&["service", "publish", "far", "shop.service.consul:81"]);
    for service in ["shop", "far"] {
        let path = format!("/v1/catalog/service/{service}?tag=v1.2");
        eventually(TIMEOUT, "the tags are in the catalog", || endpoint.get(&path)[0]["ServiceTags"] == json!(TAGS));
    }
    let address = lab.job("web").instances[0].address.unwrap();
    assert_eq!(endpoint.dig(&lab, &["+short", "v1.2.far.service.consul"]), format!("shop.service.consul.\n{address}\n"));
    assert_eq!(endpoint.request("GET", "/v1/agent/health/service/name/shop?format=text", "").text, "passing");
    for (tag, why) in [("", "is empty"), ("a\nb", "line break"), (&"a".repeat(4097), "limit is 4096")] {
        for command in [["service", "add", "web", "shop", "80"].as_slice(), &["service", "publish", "far", "10.9.0.1:81"]] {
            let out = lab.fails(&[command, &["-t", tag]].concat(), 2);
            assert!(out.stderr.contains(why), "{out}");
        }
    }

    let checks = || endpoint.get("/v1/health/state/any");
    let first = checks();
    tagged(&["service", "add", "web", "shop", "8080"]);
    eventually(TIMEOUT, "a new port changes the check", || checks()[0]["ModifyIndex"] != first[0]["ModifyIndex"]);
    lab.ok(&["job", "upgrade", "web", "-e", "VERSION=2", "--monitor", "0"]);
    let is_replaced = |now: Value| now.as_array().unwrap().len() == 1 && now[0]["CheckID"] != first[0]["CheckID"];
    eventually(TIMEOUT, "the new instance has a new check", || is_replaced(checks()));
    assert_eq!(checks()[0]["ServiceID"], "web/1:shop");
}
