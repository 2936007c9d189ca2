//! Tests of whole writes, including server-side apply.

use super::*;

fn request(manager: &str, change: Change) -> Write {
    Write {
        definition: None,
        is_status: false,
        resource: Kind::Deployment.preferred(),
        namespace: Some("default".into()),
        name: Some("web".into()),
        change,
        manager: manager.into(),
        force: false,
        validation: Validation::Strict,
    }
}

fn run(write: Write, current: Option<&Value>) -> Result<Value> {
    let now = if current.is_some() { "2026-01-02T00:00:00Z" } else { "2026-01-01T00:00:00Z" };
    write.apply(current, now).map(|written| written.document)
}

fn applying(manager: &str, manifest: Value) -> Write {
    request(manager, Change::Patch(PatchType::Apply, manifest))
}

fn patching(manager: &str, patch: Value) -> Write {
    request(manager, Change::Patch(PatchType::Strategic, patch))
}

/// Returns a Deployment whose container has the given fields.
fn web(fields: Value) -> Value {
    let mut container = json!({"name": "web", "image": "web:1"});
    json_patch::merge(&mut container, &fields);
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
        "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}},
    }})
}

fn container(document: &Value) -> &Value {
    &document["spec"]["template"]["spec"]["containers"][0]
}

#[test]
fn a_write_that_changes_nothing_returns_the_current_document() {
    let manifest =
        web(json!({"tty": false, "env": null, "ports": [{"containerPort": 80}], "resources": {"limits": {"cpu": 0.5}}}));
    let current = run(applying("a", manifest.clone()), None).unwrap();
    let replace = |body: &Value| request("b", Change::Replace(body.clone()));
    for write in
        [replace(&current), replace(&manifest), applying("a", manifest), patching("b", json!({"status": {"replicas": 1}}))]
    {
        assert_eq!(run(write, Some(&current)).unwrap(), current);
    }
}

#[test]
fn an_apply_owns_only_what_it_specifies() {
    let created = run(applying("a", web(json!({"ports": [{"containerPort": 80}]}))), None).unwrap();
    let ports = json!({r#"k:{"containerPort":80,"protocol":"TCP"}"#: {".": {}, "f:containerPort": {}}});
    let containers = json!({r#"k:{"name":"web"}"#: {".": {}, "f:name": {}, "f:image": {}, "f:ports": ports}});
    let template = json!({"f:metadata": {"f:labels": {"f:app": {}}}, "f:spec": {"f:containers": containers}});
    assert_eq!(
        created["metadata"]["managedFields"][0]["fieldsV1"],
        json!({"f:spec": {"f:selector": {}, "f:template": template}})
    );
}

#[test]
fn omitted_fields_are_removed_unless_another_manager_owns_them() {
    let first = web(json!({"env": [{"name": "A"}, {"name": "B"}], "livenessProbe": {"tcpSocket": {"port": 80}}}));
    let current = run(applying("a", first), None).unwrap();
    let current = run(applying("b", web(json!({"env": [{"name": "B"}, {"name": "C"}]}))), Some(&current)).unwrap();
    let current = run(applying("a", web(json!({}))), Some(&current)).unwrap();
    assert_eq!(container(&current)["env"], json!([{"name": "B"}, {"name": "C"}]));
    assert!(container(&current)["livenessProbe"].is_null());
    assert_eq!(current["metadata"]["generation"], 3);
}

#[test]
fn a_conflict_needs_force() {
    let current = run(applying("a", web(json!({}))), None).unwrap();
    let current = run(patching("b", web(json!({"image": "web:2"}))), Some(&current)).unwrap();
    assert_eq!(
        run(applying("a", web(json!({}))), Some(&current)).unwrap_err().message,
        r#"Apply failed with 1 conflict: conflict with "b" using apps/v1: .spec.template.spec.containers[name="web"].image"#
    );
    let forced = run(Write { force: true, ..applying("a", web(json!({}))) }, Some(&current)).unwrap();
    assert_eq!(container(&forced)["image"], "web:1");
    assert_eq!(forced["metadata"]["managedFields"].as_array().unwrap().len(), 1);
}

#[test]
fn only_kubectl_takes_over_from_client_side_apply() {
    let mut manifest = web(json!({}));
    manifest["metadata"]["annotations"] = json!({"kubectl.kubernetes.io/last-applied-configuration": manifest.to_string()});
    let current = run(request("kubectl-client-side-apply", Change::Create(manifest)), None).unwrap();
    let upgrade = |manager: &str, current: &Value| run(applying(manager, web(json!({"image": "web:2"}))), Some(current));
    assert!(upgrade("kubectl", &current).unwrap()["metadata"]["annotations"].to_string().contains("web:2"));
    assert_eq!(upgrade("helm", &current).unwrap_err().reason, Reason::Conflict);
    let edited = run(patching("b", web(json!({"image": "web:3"}))), Some(&current)).unwrap();
    assert_eq!(upgrade("kubectl", &edited).unwrap_err().reason, Reason::Conflict);
}

#[test]
fn entries_are_limited_and_can_be_cleared() {
    let mut current = run(request("a", Change::Create(web(json!({})))), None).unwrap();
    for name in (0..12).map(|index| format!("m{index}")) {
        current = run(patching(&name, json!({"metadata": {"labels": {name.clone(): "1"}}})), Some(&current)).unwrap();
    }
    assert_eq!(current["metadata"]["managedFields"].as_array().unwrap().len(), 10);
    assert_eq!(current["metadata"]["generation"], 1);
    let cleared = run(patching("a", json!({"metadata": {"managedFields": [{}]}})), Some(&current)).unwrap();
    let failure = run(applying("a", web(json!({"image": "web:2"}))), Some(&cleared)).unwrap_err();
    assert!(failure.message.contains("before-first-apply"));
}

#[test]
fn refusals_have_the_reasons_of_kubernetes() {
    let current = run(applying("a", web(json!({}))), None).unwrap();
    for (write, reason) in [
        (request("a", Change::Create(current.clone())), Reason::AlreadyExists),
        (request("a", Change::Replace(json!({"metadata": {"uid": "other"}}))), Reason::Conflict),
        (request("a", Change::Replace(json!({"metadata": 1}))), Reason::BadRequest),
        (request("a", Change::Replace(web(json!({"typo": 1})))), Reason::BadRequest),
        (patching("a", json!({"typo": 1})), Reason::Invalid),
        (patching("a", json!({"metadata": {"name": "other"}})), Reason::BadRequest),
        (patching("a", json!({"metadata": {"namespace": "other"}})), Reason::BadRequest),
        (applying("", web(json!({}))), Reason::Invalid),
    ] {
        assert_eq!(run(write.clone(), Some(&current)).unwrap_err().reason, reason, "{write:?}");
    }
    assert_eq!(run(patching("a", json!({})), None).unwrap_err().reason, Reason::NotFound);
}
