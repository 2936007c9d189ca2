//! Tests that the deprecated routes of release f301db0 still work as they did in that release.

use lab::{Lab, OUTSIDE, Output, RootFs, command_line::ok};
use serde_json::{Value, json};

#[track_caller]
fn curl(lab: &Lab, route: &str, body: &str) -> Output {
    let (method, path) = route.split_once(' ').unwrap();
    let (socket, url) = (lab.socket("s1").display().to_string(), format!("http://roost{path}"));
    let curl = ["curl", "-sSi", "-H", "Expect:", "--unix-socket", &socket, "-X", method, "--data-binary", body, &url];
    lab.exec_on(OUTSIDE, &curl).run().assert_code(0)
}

/// Calls a deprecated route with curl. Returns the status, and the last line of the body.
#[track_caller]
fn call(lab: &Lab, route: &str, body: &str) -> (u16, Value) {
    let out = curl(lab, route, body);
    assert!(out.stdout.contains("deprecation: @"), "{out}");
    (out.stdout.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(out.stdout.lines().last().unwrap()).unwrap())
}

#[test]
fn the_routes_of_the_first_release_are_served() {
    let lab = &Lab::up(1);
    let archive = |name: &str, root: RootFs| {
        root.write(&lab.files().join(name));
        format!("@{}", lab.files().join(name).display())
    };
    let done = |route: &str, body: &str| {
        let (status, last) = call(lab, route, body);
        assert!(status == 200 && (last["step"] == "done" || last["step"] == "pushed"), "{route}: {status} {last}");
    };
    done("POST /v1/images/import?name=build", &archive("tiny.tar", RootFs::tiny()));
    let request = json!({"name": "built", "file": "Dockerfile", "text": "FROM build\nLABEL a=b\n"});
    done("POST /v1/images/build", &archive("build.tar", RootFs::empty().file("build.json", request.to_string())));

    let token = ok(lab, "token create --registry --push");
    let (remote, login) = ("127.0.0.1:7445/team/built:1", json!({"user": "token", "password": token.text()}));
    done("POST /v1/images/push", &json!({"image": "built", "to": remote, "insecure": true, "login": login}).to_string());
    done("POST /v1/images/pull", &json!({"image": remote, "insecure": true, "login": login}).to_string());
    let (_, refusal) = call(lab, "POST /v1/images/bootstrap", r#"{"distribution": "plan9", "release": "fourth"}"#);
    assert!(refusal.to_string().contains("plan9"), "{refusal}");
    let removal = curl(lab, "PATCH /v1/servers/s1", r#"{"labels": {"absent": null}}"#);
    assert!(removal.stdout.starts_with("HTTP/1.1 200") && removal.stdout.contains(r#""unchanged":true"#), "{removal}");
    let (status, pruned) = call(lab, "POST /v1/images/prune?all=true&dry_run=true", "");
    assert!(status == 200 && pruned["names"].as_u64() >= Some(2), "{pruned}");

    // An image that is named like one of the old routes can still be shown and deleted.
    ok(lab, "image inspect build");
    ok(lab, "image rm build");

    let record = json!({"name": "cache", "app": "redis", "generation": 1, "parts": [], "making_until": 5}).to_string();
    assert_eq!(call(lab, "PUT /v1/apps/other", &record).0, 400);
    assert_eq!(call(lab, "PUT /v1/apps/cache", &record).0, 200);
    assert_eq!(call(lab, "PUT /v1/apps/cache", &record).0, 409);
    assert_eq!(lab.json(&["apps", "got"])[0]["making_until"], 5);
}
