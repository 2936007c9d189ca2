//! Tests of the patch formats.

use serde_json::json;

use super::*;
use crate::resource::Kind;

fn patched(patch_type: PatchType, current: Value, patch: Value) -> Result<Value> {
    apply(Kind::Pod.preferred(), patch_type, &current, &patch)
}

/// Returns one item for each letter. A capital letter deletes the item.
fn items(names: &str) -> Value {
    let item =
        |c: char| if c.is_uppercase() { json!({"name": c.to_ascii_lowercase(), "$patch": "delete"}) } else { json!({"name": c}) };
    names.chars().map(item).collect()
}

#[test]
fn merged_lists_have_the_order_that_kubernetes_gives_them() {
    let cases = [
        ("x", "", "xabc"),
        ("ca", "", "bca"),
        ("bx", "", "abxc"),
        ("x", "abcx", "abcx"),
        ("", "cba", "cba"),
        ("xA", "", "xbc"),
        ("xA", "x", "bcx"),
    ];
    for (changes, order, expected) in cases {
        let mut spec = json!({"containers": items(changes), "$setElementOrder/containers": items(order)});
        spec.as_object_mut().unwrap().retain(|_, list| list.get(0).is_some());
        let result = patched(PatchType::Strategic, json!({"spec": {"containers": items("abc")}}), json!({"spec": spec}));
        assert_eq!(result.unwrap(), json!({"spec": {"containers": items(expected)}}), "{changes} {order}");
    }
}

#[test]
fn directives_replace_retain_and_delete() {
    let current = json!({
        "metadata": {"finalizers": ["a", "b"], "labels": {"a": "1"}, "annotations": {"a": "1"}},
        "spec": {"containers": items("ab"), "volumes": [{"name": "v", "emptyDir": {}}], "hostname": "h"},
    });
    let patch = json!({
        "metadata": {
            "$deleteFromPrimitiveList/finalizers": ["a"], "finalizers": ["c"],
            "labels": {"$patch": "replace", "b": "2"}, "annotations": {"$patch": "delete"},
        },
        "spec": {
            "containers": [{"name": "x"}, {"$patch": "replace"}], "hostname": null,
            "volumes": [{"name": "v", "secret": {}, "$retainKeys": ["name", "secret"]}],
        },
    });
    let expected = json!({
        "metadata": {"finalizers": ["c", "b"], "labels": {"b": "2"}, "annotations": {}},
        "spec": {"containers": items("x"), "volumes": [{"name": "v", "secret": {}}]},
    });
    assert_eq!(patched(PatchType::Strategic, current, patch).unwrap(), expected);
}

#[test]
fn malformed_strategic_patches_are_refused() {
    for spec in [
        json!({"$patch": "other"}),
        json!({"$retainKeys": [], "hostname": "h"}),
        json!({"containers": [{}]}),
        json!({"containers": items("aaaaaaaaa")}),
        json!({"containers": items("ab"), "$setElementOrder/containers": items("ba")}),
    ] {
        assert!(patched(PatchType::Strategic, json!({"spec": {"containers": []}}), json!({"spec": spec})).is_err(), "{spec}");
    }
}

#[test]
fn a_json_patch_treats_a_missing_key_as_null() {
    let patch = json!([{"op": "test", "path": "/a", "value": null}, {"op": "replace", "path": "/a", "value": 1}]);
    assert_eq!(patched(PatchType::Json, json!({}), patch.clone()).unwrap(), json!({"a": 1}));
    let failure = patched(PatchType::Json, json!({"a": "hunter2"}), patch).unwrap_err();
    assert!(failure.reason == Reason::Invalid && !failure.message.contains("hunter2"));
}

#[test]
fn json_patches_are_limited() {
    let repeat = |operation: Value, times: usize| {
        patched(PatchType::Json, json!({"a": [], "b": {}}), Value::Array(vec![operation; times])).unwrap_err().reason
    };
    assert_eq!(repeat(json!({"op": "test", "path": "/a", "value": []}), 10_001), Reason::RequestEntityTooLarge);
    assert_eq!(repeat(json!({"op": "copy", "from": "/a", "path": "/a/-"}), 20), Reason::RequestEntityTooLarge);
    assert_eq!(repeat(json!({"op": "copy", "from": "/b", "path": "/b/b"}), 100), Reason::BadRequest);
}

#[test]
fn a_secret_value_is_copied_only_within_the_data() {
    for (path, is_allowed) in [("/data/b", true), ("/type", false)] {
        let patch = json!([{"op": "copy", "from": "/data/a", "path": path}]);
        assert_eq!(apply(Kind::Secret.preferred(), PatchType::Json, &json!({"data": {"a": "eA=="}}), &patch).is_ok(), is_allowed);
    }
}
