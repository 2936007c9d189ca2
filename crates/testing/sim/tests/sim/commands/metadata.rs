//! Tests that every kind of object shows its UID, labels and owner, and gets a new UID when it is created again.
//!
//! The functions below match on the kind without a wildcard, so a new kind does not compile until it is covered.

use super::harness::{Lab, TIMEOUT, block_on, eventually, ok, with_tiny, words};
use api::{
    object::{ObjectKind, ObjectMeta},
    path,
    resource::Kind,
};
use http::Method;
use serde_json::{Value, json};
use sim::stand_ins::database::Engine;

pub const APP_FILE: &str = r#"
title = "Demo"
summary = "An app for tests"
category = "Admin tools"
home = "https://demo.example"
licence = "MIT"
image = "registry.example/demo:1"
ports = ["8080"]
volumes = ["/data"]
known = "official documentation"

[check]
tcp = 8080
"#;

fn send(lab: &Lab, method: Method, path: &str, body: Value) -> Value {
    block_on(lab.cluster.send(method, path, body)).unwrap()
}

fn list(lab: &Lab, kind: ObjectKind, selector: &str) -> Vec<ObjectMeta> {
    lab.get(&["object", "list", kind.as_str(), "--selector", selector])
}

/// Returns a spec for a resource, after creating what it needs.
fn resource_spec(lab: &Lab, kind: Kind) -> Value {
    let (image, secret) = (json!({"name": "tiny"}), json!({"value": "YSBsb25nIHBhc3NwaHJhc2UgZm9yIHRlc3Rz"}));
    match kind {
        Kind::Autoscaler => {
            if list(lab, ObjectKind::Job, "").is_empty() {
                ok(lab, "job add tiny 1 --name one -- /bin/sleep 600");
            }
            json!({"max": 2, "cpu": 50})
        }
        Kind::Backup => json!({"subject": {"kind": "cluster"}, "to": "/backups", "passphrase": secret, "paused": true}),
        Kind::Channel => json!({"type": "slack", "url": "http://127.0.0.1:9/in"}),
        Kind::Config => json!({"text": "text"}),
        Kind::Db => {
            let digest = lab.json(&["image", "show", "tiny"])["digest"].as_str().unwrap().to_owned();
            Engine { version: 10, crashes: false }.install(&digest).unwrap();
            json!({"engine": "mysql", "server": "s1", "image": image, "databases": ["shop"], "replication": secret})
        }
        Kind::Endpoint => json!({"server": "s1", "address": "10.0.1.200", "image": image}),
        Kind::Fleet => json!({"provider": "spare", "max": 1, "machines": ["192.0.2.50"]}),
        Kind::Lb => json!({"engine": "haproxy", "servers": ["s1"], "image": image, "port": 80}),
        Kind::Manifest => unreachable!("the Kubernetes API creates a manifest"),
        Kind::Network => json!({}),
        Kind::Policy => json!({"selector": [], "ingress": []}),
        Kind::Pool => {
            let parts = ["s1", "s2"].map(|server| json!({"server": server, "path": "/srv/pool"}));
            json!({"type": "moosefs", "replicas": 2, "parts": parts})
        }
        Kind::Rule => {
            send(lab, Method::PUT, "/v1/networks/back", json!({}));
            json!({"action": "allow", "from": "default", "to": "back"})
        }
        Kind::Secret => secret,
        Kind::Share => json!({"server": "s1", "path": "/srv/share"}),
        Kind::Vip => json!({"servers": ["s1", "s2"], "address": "192.0.2.100", "password": secret, "image": image}),
        Kind::Vservice => json!({"ports": [{"port": 80}]}),
        Kind::Webhook => unreachable!("the command creates a webhook"),
        Kind::Webserver => json!({"server": "s1", "image": image}),
    }
}

/// Creates an object, which is named `one` if its kind allows that, and returns its name.
fn create(lab: &Lab, kind: ObjectKind) -> String {
    let before = list(lab, kind, "");
    match kind {
        ObjectKind::Cluster => return before[0].name.clone(),
        ObjectKind::Server => block_on(lab.cluster.join_silent_server(3)).unwrap(),
        ObjectKind::Job => drop(ok(lab, "job add tiny 1 --name one -- /bin/sleep 600")),
        ObjectKind::Container => drop(ok(lab, "create one tiny")),
        ObjectKind::Image => lab.import("one"),
        ObjectKind::Volume => drop(ok(lab, "volume add one --server s1")),
        ObjectKind::App => {
            lab.import("registry.example/demo:1");
            let started = send(lab, Method::POST, "/v1/apps/one/install", json!({"app": "demo", "files": {"demo": APP_FILE}}));
            lab.ok(&["operation", "wait", started["operation"].as_str().unwrap()]);
        }
        ObjectKind::Token => drop(ok(lab, "token create --role read")),
        ObjectKind::Project => drop(ok(lab, "project add one")),
        ObjectKind::User => drop(ok(lab, "user add one")),
        ObjectKind::Site => {
            send(lab, Method::PUT, "/v1/webservers/edge", resource_spec(lab, Kind::Webserver));
            ok(lab, "site add one.example 192.0.2.9:80");
        }
        ObjectKind::Operation => {
            let started = send(lab, Method::POST, api::prune::PATH, json!({"images": "unnamed"}));
            lab.ok(&["operation", "wait", started["operation"].as_str().unwrap()]);
        }
        ObjectKind::Stack => {
            let objects = json!([{"kind": "config", "name": "of-stack", "spec": {"text": "text"}}]);
            let started = send(lab, Method::PUT, "/v1/stacks/one", json!({"objects": objects}));
            lab.ok(&["operation", "wait", started["operation"].as_str().unwrap()]);
        }
        ObjectKind::Other(Kind::Webhook) => drop(ok(lab, "webhook add one http://192.0.2.1:9/in --event secret")),
        ObjectKind::Other(kind) => {
            send(lab, Method::PUT, &format!("{}/one", path::resources(kind)), resource_spec(lab, kind));
        }
    }
    list(lab, kind, "").into_iter().find(|now| before.iter().all(|old| old.name != now.name)).unwrap().name
}

/// Returns the kind's own commands that show an object and that delete it, each without the object's name.
fn commands(kind: ObjectKind) -> (Option<String>, Option<String>) {
    let (show, delete) = (Some(format!("{kind} show")), Some(format!("{kind} delete")));
    match kind {
        ObjectKind::Cluster => (None, None),
        ObjectKind::Server => (show, Some("server delete --force --no-uninstall".to_owned())),
        ObjectKind::Container => (Some("show".to_owned()), Some("rm".to_owned())),
        ObjectKind::App => (Some("apps got".to_owned()), Some("apps delete".to_owned())),
        ObjectKind::Token => (None, Some("token revoke".to_owned())),
        ObjectKind::Project | ObjectKind::Site => (show, delete),
        ObjectKind::User => (None, delete),
        ObjectKind::Operation => (show, None),
        ObjectKind::Job | ObjectKind::Image | ObjectKind::Volume | ObjectKind::Stack | ObjectKind::Other(_) => (show, delete),
    }
}

#[track_caller]
fn assert_table_has(lab: &Lab, command: &str, metadata: &ObjectMeta) {
    let out = ok(lab, command);
    let owner = metadata.owner.as_ref().map_or("-".to_owned(), ToString::to_string);
    for (field, value) in [("uid", metadata.uid.to_string()), ("labels", "team=shop".to_owned()), ("owner", owner)] {
        let has_it = |line: &str| line.trim().strip_prefix(field).is_some_and(|rest| rest.trim() == value);
        assert!(out.stdout.lines().any(has_it), "no {field} {value}\n{out}");
    }
}

/// Labels an object, checks that every command shows the same metadata for it, and returns that.
fn label_and_show(lab: &Lab, kind: ObjectKind, name: &str) -> ObjectMeta {
    ok(lab, &format!("object label {kind} {name} team=shop"));
    let generic = format!("object show {kind} {name}");
    let metadata: ObjectMeta = lab.get(&words(&generic));
    let identity = |one: &Value| ["kind", "name", "uid", "labels", "owner"].map(|field| one[field].clone());
    let expected = identity(&json!(metadata));
    assert!(list(lab, kind, "team=shop").iter().any(|listed| identity(&json!(listed)) == expected));
    let table = ok(lab, &format!("object list {kind} -o wide")).stdout;
    assert!(table.lines().any(|row| row.contains(&metadata.uid.to_string()) && row.ends_with("team=shop")), "{table}");
    assert_table_has(lab, &generic, &metadata);
    if let Some(show) = commands(kind).0 {
        let command = format!("{show} {name}");
        assert_table_has(lab, &command, &metadata);
        assert_eq!(identity(&lab.json(&words(&command))["metadata"]), expected, "{command}");
    }
    if kind == ObjectKind::Token {
        assert!(lab.get::<Vec<Value>>(&["token", "list"]).iter().any(|token| identity(&token["metadata"]) == expected));
    }
    metadata
}

fn check_kind(lab: &Lab, kind: ObjectKind) {
    let name = create(lab, kind);
    let first = label_and_show(lab, kind, &name);
    let Some(delete) = commands(kind).1 else { return };
    if kind == ObjectKind::App {
        let part: ObjectMeta = lab.get(&words("object show container one"));
        assert_eq!(part.owner, Some(first.reference()));
        label_and_show(lab, ObjectKind::Container, "one");
        ok(lab, "rm -f one");
        eventually(TIMEOUT, "the container is gone", || lab.containers().is_empty());
    }
    ok(lab, &format!("{delete} {name}"));
    lab.fails(&["object", "show", kind.as_str(), &name], 3);
    let has_no_containers = matches!(kind, ObjectKind::Site | ObjectKind::Other(Kind::Autoscaler));
    eventually(TIMEOUT, "its containers are gone", || has_no_containers || lab.containers().is_empty());
    let again = create(lab, kind);
    assert!(again == name || kind == ObjectKind::Token, "only a token's name is random");
    assert!(list(lab, kind, "team").is_empty(), "the new object has the labels of the old one");
    assert_ne!(label_and_show(lab, kind, &again).uid, first.uid);
}

#[test]
fn every_kind_shows_its_metadata_and_has_a_new_uid_when_it_is_created_again() {
    // Each kind has its own thread, so that one failure does not hide the others.
    let fails = |kind: ObjectKind| std::thread::spawn(move || with_tiny(2, move |lab| check_kind(lab, kind))).join().is_err();
    let failed: Vec<_> = ObjectKind::all().filter(|kind| *kind != Kind::Manifest.into() && fails(*kind)).collect();
    assert_eq!(failed, []);
}
