//! Tests of configurations, matching and chains, with functions for webhooks.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::*;
use crate::{Reason, Result, defaults, validate};

fn rule(group: &str, resource: &str) -> Value {
    json!({"apiGroups": [group], "apiVersions": ["v1"], "operations": ["*"], "resources": [resource]})
}

/// Returns a mutating configuration for Ingresses, with one webhook for each set of further fields.
fn configuration(fields: &[Value]) -> Value {
    let mut object = json!({"kind": "MutatingWebhookConfiguration", "metadata": {"name": "policy"}, "webhooks": fields});
    let required = json!({
        "name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"name": "hook", "namespace": "shop"}}, "rules": [rule("networking.k8s.io", "ingresses")],
    });
    defaults::edit::fill_each(&mut object, "webhooks", required);
    defaults::apply(Kind::MutatingWebhookConfiguration, &mut object, None);
    object
}

fn request() -> Request<'static> {
    Request {
        resource: Kind::Ingress.preferred(),
        definition: None,
        subresource: "",
        name: "web",
        namespace: Some(("shop", json!({"stage": "live"}))),
        old: &Value::Null,
        version: None,
        user: Value::Null,
        options: Value::Null,
        dry_run: false,
    }
}

fn ingress() -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web", "labels": {"app": "web"}}})
}

fn mutate(fields: &[Value], mut respond: impl FnMut(&str) -> Answer) -> Result<Option<Value>> {
    let configuration = configuration(fields);
    let webhooks: Vec<_> = Webhook::all(&configuration).collect();
    let mut ask = |webhook: Webhook<'_>, _: Value| Some(respond(webhook.name()));
    Chain { request: &request(), webhooks: &webhooks, ask: &mut ask, warnings: Vec::new() }.mutate(&ingress())
}

#[test]
fn a_webhook_that_would_not_be_called_is_refused() {
    for (fields, expected) in [
        (json!({"rules": [rule("cert-manager.io", "*/*"), rule("apps", "deployments/*"), rule("", "services")]}), ""),
        (json!({"rules": [rule("example.com", "pods")]}), ""),
        (json!({"rules": [rule("", "pods/exec")]}), "no webhook for pods"),
        (json!({"rules": [rule("*", "*")]}), "no webhook for pods"),
        (json!({"rules": [rule("apps", "*/scale")]}), "no webhook for replicasets"),
        (json!({"rules": [rule("", "services/*")]}), "no webhook for services/proxy"),
        (json!({"matchConditions": [{"name": "all", "expression": "true"}]}), "CEL"),
        (json!({"sideEffects": "Some"}), "sideEffects"),
        (json!({"timeoutSeconds": 31}), "between 1 and 30"),
        (json!({"clientConfig": {"url": "http://example.com"}}), "must be https"),
    ] {
        let checked = validate::check(Kind::MutatingWebhookConfiguration, &configuration(&[fields]), None);
        let message = checked.err().map(|failure| failure.message).unwrap_or_default();
        assert!(message.contains(expected) && message.is_empty() == expected.is_empty(), "{expected}: {message}");
    }
    assert_eq!(Url::parse("https://[::1]"), Some(Url { host: "[::1]", port: 443, path: "/" }));
    assert_eq!(Url::parse("https://user@example.com/"), None);
}

#[test]
fn rules_and_selectors_decide_what_a_webhook_sees() {
    let version = |request: Request<'_>, fields: Value| {
        let configuration = configuration(&[fields]);
        let webhook = Webhook::all(&configuration).next().unwrap();
        request.version_for(webhook, &ingress()).map(|resource| resource.api_version)
    };
    let (current, labelled) = (Some("networking.k8s.io/v1"), json!({"objectSelector": {"matchLabels": {"app": "old"}}}));
    let (status, old) = (Request { subresource: "status", ..request() }, json!({"metadata": {"labels": {"app": "old"}}}));
    assert_eq!(version(status.clone(), json!({})), None);
    assert_eq!(version(status, json!({"rules": [rule("*", "*/*")]})), current);
    assert_eq!(version(request(), json!({"namespaceSelector": {"matchLabels": {"stage": "test"}}})), None);
    assert_eq!(version(request(), labelled.clone()), None);
    assert_eq!(version(Request { old: &old, ..request() }, labelled), current);
    let removed = Request { resource: Resource::find("extensions/v1beta1", "Ingress").unwrap(), ..request() };
    assert_eq!(version(removed, json!({"matchPolicy": "Exact"})), current);
    let scaler = Request { resource: Kind::HorizontalPodAutoscaler.preferred(), ..request() };
    assert_eq!(version(scaler.clone(), json!({"rules": [rule("autoscaling", "*")]})), Some("autoscaling/v1"));
    assert_eq!(version(scaler, json!({"rules": [rule("autoscaling", "*")], "matchPolicy": "Exact"})), None);
    assert_eq!(
        version(Request { resource: CONFIGURATIONS[0].preferred(), ..request() }, json!({"rules": [rule("*", "*")]})),
        None
    );
}

#[test]
fn a_webhook_is_invoked_again_only_after_a_later_change() {
    let fields = [("a", "IfNeeded"), ("b", "Never"), ("c", "IfNeeded")]
        .map(|(name, policy)| json!({"name": name, "reinvocationPolicy": policy}));
    let mut calls = String::new();
    let object = mutate(&fields, |name| {
        calls.push_str(name);
        Ok(json!({"allowed": true, "patch": [{"op": "add", "path": format!("/metadata/labels/{name}"), "value": "1"}]}))
    });
    assert_eq!(object.unwrap().unwrap()["metadata"]["labels"], json!({"app": "web", "a": "1", "b": "1", "c": "1"}));
    assert_eq!(calls, "abca");
}

#[test]
fn the_policy_ignore_covers_only_failed_calls() {
    let ignoring = [json!({"failurePolicy": "Ignore"})];
    assert_eq!(mutate(&ignoring, |_| Err("down".to_owned())), Ok(None));
    assert_eq!(mutate(&[json!({})], |_| Err("down".to_owned())).unwrap_err().reason, Reason::InternalError);
    let denied = mutate(&ignoring, |_| Ok(json!({"status": {"code": 403, "message": "no"}}))).unwrap_err();
    assert_eq!(
        (denied.reason.code(), denied.message.as_str()),
        (403, "admission webhook \"a.example.com\" denied the request: no")
    );
    let renaming = json!({"allowed": true, "patch": [{"op": "replace", "path": "/metadata/name", "value": "other"}]});
    assert!(mutate(&ignoring, |_| Ok(renaming.clone())).unwrap_err().message.contains("/metadata/name"));
}

#[test]
fn an_answer_must_belong_to_its_review() {
    let read = |version: &str, is_mutating: bool, response: Value| {
        let version = format!("admission.k8s.io/{version}");
        let review = json!({"apiVersion": version, "kind": "AdmissionReview", "request": {"uid": "1"}, "response": response});
        answer(&review, is_mutating, review.to_string().as_bytes())
    };
    let patching = json!({"uid": "1", "patchType": "JSONPatch", "patch": STANDARD.encode("[]")});
    assert_eq!(read("v1", true, patching.clone()).unwrap()["patch"], json!([]));
    assert!(read("v1", false, patching).is_err());
    assert!(read("v1", true, json!({"uid": "2"})).is_err() && read("v1beta1", true, json!({})).is_ok());
    assert!(read("v1beta1", true, json!([])).is_err() && read("v1beta1", true, json!({"patch": 1})).is_err());
}
