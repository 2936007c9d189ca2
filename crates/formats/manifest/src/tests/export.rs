//! Tests that exports are short, have no secrets, and are read back as the same objects.

use super::*;
use crate::{export, shape::sections};
use api::{
    object::ObjectKind,
    resource::Kind,
    spec::{ContainerTemplate, ImageRef, JobDefinition, PodTemplate},
    stack::StackObject,
};
use serde_json::json;

/// Exports an object without a stack's name, checks that it is read back unchanged, and returns the text.
#[track_caller]
fn round_trip(object: &StackObject) -> String {
    let text = export(std::slice::from_ref(object), None).unwrap();
    assert_eq!(load(&text).objects[0].spec, object.spec, "{text}");
    text
}

/// Returns a job with these changes to its template and to its only container.
fn job(template: &Value, container: &Value) -> StackObject {
    let main = ContainerTemplate::new("main".parse().unwrap(), ImageRef { name: "a".into(), digest: None });
    let mut spec = json!(JobDefinition::new(PodTemplate::new(main)));
    spec["template"].as_object_mut().unwrap().extend(template.as_object().unwrap().clone());
    spec["template"]["containers"][0].as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
    StackObject::new(ObjectKind::Job, "web", json!(api::json::from_value::<JobDefinition>(spec).unwrap()))
}

#[test]
fn every_kind_is_exported_as_it_was_written() {
    let stack = load(EVERY_KIND);
    let resources = Kind::ALL
        .iter()
        .filter(|kind| !Kind::SHARED.contains(kind) && **kind != Kind::Manifest)
        .map(|kind| ObjectKind::from(*kind));
    for kind in resources.chain([ObjectKind::Job, ObjectKind::Container, ObjectKind::Volume]) {
        assert!(sections().iter().any(|section| section.kind == kind), "stack files lack the kind {kind}");
        assert!(stack.objects.iter().any(|object| object.kind == kind), "the sample lacks the kind {kind}");
    }
    assert_eq!(export(&stack.objects, Some(&stack.name)).unwrap(), EVERY_KIND);
    for object in &stack.objects {
        round_trip(object);
    }
}

#[test]
fn an_export_has_no_secret_values() {
    let text = export(&load(LOADED).objects, None).unwrap();
    assert!(text.contains("  from-variable: {}\n") && !text.contains("aHVudGVyMg") && !text.contains(SECRET), "{text}");
}

#[test]
fn a_pod_keeps_its_scope_or_its_lack_of_one() {
    let after = json!([{"name": "db"}]);
    let by_hand = job(&json!({"after": after}), &json!({}));
    assert_eq!(round_trip(&by_hand), "jobs:\n  web:\n    image: a\n    after: [db]\n    restart: \"no\"\n    stack: null\n");
    let scoped = job(&json!({"after": after, "stack": {"name": "other"}}), &json!({}));
    assert!(round_trip(&scoped).ends_with("    stack: other\n"));
    round_trip(&job(&json!({"stack": {"name": "other", "names": ["my_db"]}}), &json!({})));
}

#[test]
fn values_that_short_forms_cannot_hold_use_long_forms() {
    let secret = json!({"path": "/s", "from": {"secret": "s"}});
    for container in [
        json!({"name": "app"}),
        json!({"image": {"name": "a", "digest": "sha256:00"}}),
        json!({"command": [], "entrypoint": [""]}),
        json!({"mounts": [{"source": "/srv", "target": "/srv"}, {"source": "v", "target": "/a:b", "subpath": "x,y"}]}),
        json!({"files": [secret, {"path": "/c", "from": {"config": "c"}}, {"path": "/t", "from": {"text": "a\nb"}}]}),
        json!({"health": {"probe": "off", "retries": 9}}),
        json!({"health": {"probe": {"command": ["bash", "-c", "true"]}}}),
        json!({"health": {"probe": {"http": {"port": 80, "path": "/", "options": {"tls": true}}}}}),
        json!({"limits": {"memory": 1_000_001, "swap": {"total": 5}, "cpu": 1}, "system": {"lxc": [["a", "b"]]}}),
        json!({"tuning": {"oom_score": -5, "ulimits": {"nofile": {"soft": 1, "hard": null}}}}),
    ] {
        round_trip(&job(&json!({"stop_grace": 90_061_001, "publish": [{"host": 0, "container": 80}]}), &container));
    }
}

#[test]
fn any_text_survives() {
    let pieces =
        ["", " ", "\n", "\t", "\r", "a", "1", ":", "#", "-", "'", "\"", "\\", ",", "null", "é", "\u{85}", "\u{feff}", "---"];
    let pairs = pieces.iter().flat_map(|first| pieces.map(|second| format!("{first}{second}")));
    let texts: Vec<String> =
        pairs.flat_map(|pair| [format!("a\n{pair}"), format!("{pair}\n"), format!("a{pair}b"), pair]).collect();
    let variables: serde_json::Map<_, _> = texts.iter().map(|text| (text.clone(), json!(text))).collect();
    round_trip(&job(&json!({}), &json!({"env": variables, "command": texts})));
    let short_lists: Vec<_> =
        texts.chunks(8).map(|chunk| json!({"name": "c", "image": {"name": "a"}, "command": chunk})).collect();
    round_trip(&job(&json!({"containers": short_lists}), &json!({})));
}
