//! Tests of definitions and custom resources, from a write to what clients read.

use serde_json::{Value, json};

use super::*;
use crate::patch::PatchType;
use crate::write::{Change, Validation, Write, Written};
use crate::{Kind, Reason, Result, discovery, openapi};

const NOW: &str = "2026-01-01T00:00:00Z";

fn request(definition: Option<&Definition>, change: Change) -> Write {
    Write {
        resource: definition.map_or(Kind::CustomResourceDefinition, Definition::kind).preferred(),
        namespace: Some("default".into()),
        name: Some("deployments.apps.example".into()),
        change,
        manager: "a".into(),
        force: false,
        validation: Validation::Warn,
        definition: definition.cloned(),
        is_status: false,
    }
}

/// Writes a definition whose `spec` has these fields. Its kind and the start of its group are those of a built-in kind.
fn define(fields: Value) -> Result<Written> {
    let properties = json!({"spec": {"type": "object", "properties": fields}, "status": {"type": "object", PRESERVES: true}});
    let columns = json!([{"name": "Size", "type": "integer", "jsonPath": ".spec.size"}]);
    let versions = json!([
        {"name": "v2beta1", "served": true, "deprecated": true, "schema": {"openAPIV3Schema": {"type": "object"}}},
        {"name": "v1", "served": true, "storage": true, "subresources": {"status": {}}, "additionalPrinterColumns": columns,
         "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}},
    ]);
    let names = json!({"kind": "Deployment", "plural": "deployments"});
    let spec = json!({"group": "apps.example", "scope": "Namespaced", "names": names, "versions": versions});
    request(None, Change::Create(json!({"spec": spec}))).apply(None, NOW)
}

fn defined(fields: Value) -> Definition {
    Definition::new(define(fields).unwrap().document.into()).unwrap()
}

fn create(definition: &Definition, spec: Value) -> Result<Written> {
    request(Some(definition), Change::Create(json!({"spec": spec}))).apply(None, NOW)
}

fn merge(definition: &Definition, patch: Value) -> Write {
    request(Some(definition), Change::Patch(PatchType::Merge, patch))
}

#[test]
fn a_definition_is_established_at_once_and_keeps_its_identity() {
    let written = define(json!({"a": {"type": "string", "x-kubernetes-validations": [{"rule": "true"}]}})).unwrap();
    assert!(written.warnings[0].contains("CEL"));
    assert!(crate::table::format::holds(&written.document, "Established"));
    let patch = |spec| request(None, Change::Patch(PatchType::Merge, json!({"spec": spec}))).apply(Some(&written.document), NOW);
    assert_eq!(patch(json!({})).unwrap().document, written.document);
    assert_eq!(patch(json!({"scope": "Cluster"})).unwrap_err().causes[0].field, "spec.scope");
    assert!(patch(json!({"group": "networking.k8s.io"})).unwrap_err().message.contains("built-in group"));
    for schema in [json!({}), json!({"type": "array"}), json!({"type": "integer", "default": "a"})] {
        assert_eq!(define(json!({"a": schema})).unwrap_err().reason, Reason::Invalid);
    }
}

#[test]
fn an_object_is_pruned_defaulted_and_printed() {
    let definition = defined(
        json!({"size": {"type": "integer", "default": 1}, "a": {"type": "string"}, "b": {"type": "string", "nullable": true}}),
    );
    let Written { mut document, warnings } = create(&definition, json!({"size": null, "a": null, "b": null, "typo": 1})).unwrap();
    assert_eq!(document["spec"], json!({"size": 1, "b": null}));
    assert_eq!(warnings, [r#"unknown field "spec.typo""#]);
    assert_eq!(table::cells(&definition, definition.kind().preferred(), &document, 0)[1], 1);
    let beta = definition.resource("v2beta1").unwrap();
    served(&definition, beta, &mut document);
    assert!(document["apiVersion"] == beta.api_version && document["spec"].is_null());
    assert!(deprecation(&definition, beta).unwrap().ends_with("use apps.example/v1 Deployment"));
}

#[test]
fn a_stricter_schema_applies_only_to_changed_values() {
    let current = create(&defined(json!({"a": {"type": "integer"}})), json!({"a": 5})).unwrap().document;
    let strict = defined(json!({"a": {"type": "integer", "maximum": 1}, "b": {"type": "integer", "default": 1}}));
    let generation =
        |patch| merge(&strict, patch).apply(Some(&current), NOW).map(|new| new.document["metadata"]["generation"].clone());
    assert_eq!(generation(json!({"metadata": {"labels": {"a": "b"}}})).unwrap(), 1);
    assert_eq!(generation(json!({"spec": {"b": 2}})).unwrap(), 2);
    assert_eq!(generation(json!({"spec": {"a": 4}})).unwrap_err().causes[0].field, "spec.a");
}

#[test]
fn the_status_and_the_rest_are_written_apart() {
    let definition = defined(json!({"a": {"type": "integer"}}));
    for patch_type in [PatchType::Merge, PatchType::Apply] {
        let mut current = create(&definition, json!({})).unwrap().document;
        for (value, is_status) in [(1, true), (2, false), (3, true)] {
            let change = Change::Patch(patch_type, json!({"spec": {"a": value}, "status": {"a": value}}));
            let new = Write { is_status, ..request(Some(&definition), change) }.apply(Some(&current), NOW).unwrap().document;
            let (changed, kept) = if is_status { ("status", "spec") } else { ("spec", "status") };
            assert!(new[changed]["a"] == value && new[kept] == current[kept], "{new}");
            current = new;
        }
        assert_eq!(current["metadata"]["generation"], 2);
        assert_eq!(current["metadata"]["managedFields"][1]["subresource"], "status");
    }
}

#[test]
fn managers_share_a_list_by_its_defaulted_keys() {
    let item = json!({"type": "object", "properties": {"k": {"type": "string", "default": "x"}, "v": {"type": "integer"}}});
    let definition = defined(
        json!({"l": {"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]}}),
    );
    let current = create(&definition, json!({"l": [{"v": 1}]})).unwrap().document;
    let apply = |item| {
        request(Some(&definition), Change::Patch(PatchType::Apply, json!({"spec": {"l": [item]}}))).apply(Some(&current), NOW)
    };
    assert_eq!(apply(json!({"k": "y"})).unwrap().document["spec"]["l"], json!([{"k": "x", "v": 1}, {"k": "y"}]));
    assert_eq!(apply(json!({"v": 2})).unwrap_err().reason, Reason::Conflict);
}

#[test]
fn an_apply_can_empty_clear_or_omit_an_object() {
    let definition = defined(json!({"a": {"type": "object", "nullable": true, "properties": {"b": {"type": "integer"}}}}));
    let apply = |spec: &Value| request(Some(&definition), Change::Patch(PatchType::Apply, json!({"spec": spec})));
    let current = apply(&json!({"a": {"b": 1}})).apply(None, NOW).unwrap().document;
    for spec in [json!({"a": {}}), json!({"a": null}), json!({})] {
        assert_eq!(apply(&spec).apply(Some(&current), NOW).unwrap().document["spec"], spec);
    }
}

#[test]
fn refusals_have_the_reasons_of_kubernetes() {
    let item = json!({"type": "string", "default": "x".repeat(100_000)});
    let definition = defined(json!({"l": {"type": "array", "items": item}}));
    let mut current = create(&definition, json!({})).unwrap().document;
    current["metadata"]["deletionTimestamp"] = NOW.into();
    for (write, reason) in [
        (request(Some(&definition), Change::Replace(json!({}))), Reason::Invalid),
        (request(Some(&definition), Change::Patch(PatchType::Strategic, json!({}))), Reason::UnsupportedMediaType),
        (merge(&definition, json!({"metadata": {"finalizers": ["a.example/b"]}})), Reason::Invalid),
        (merge(&definition, json!({"spec": {"l": vec![Value::Null; 1_000]}})), Reason::RequestEntityTooLarge),
    ] {
        assert_eq!(write.apply(Some(&current), NOW).unwrap_err().reason, reason);
    }
}

#[test]
fn clients_discover_the_kind_and_its_schema() {
    let all = [defined(json!({"a": {"type": "string", "nullable": true}}))];
    assert_eq!(discovery::document("/apis/apps.example", &all).unwrap()["preferredVersion"]["version"], "v1");
    assert_eq!(discovery::aggregated("/apis", "application/json", &all), None);
    let accept = "application/json;v=v2;g=apidiscovery.k8s.io;as=APIGroupDiscoveryList,application/json";
    let (_, list) = discovery::aggregated("/apis", accept, &all).unwrap();
    let group = list["items"].as_array().unwrap().last().unwrap();
    assert_eq!(group["versions"][0]["resources"][0]["subresources"][0]["subresource"], "status");
    let text = |path| String::from_utf8(openapi::document(path, "", |_, _| None, &all).unwrap().1).unwrap();
    let v3 = text("/openapi/v3/apis/apps.example/v1");
    assert!(v3.contains("example.apps.v1.Deployment") && v3.contains("nullable") && !v3.contains("strategic"));
    assert!(text("/openapi/v2").contains(r#""properties":{"a":{}}"#));
}
