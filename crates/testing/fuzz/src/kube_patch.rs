//! Kubernetes' patches, selectors and quantities. The input is read as each of them.
//!
//! Properties: a printed label selector parses to the same selector. A quantity's canonical form has the same value. An accepted
//! patch keeps the object's kind and name, and writing its result back changes nothing. No error quotes a Secret's value.

use kubeobject::{
    Kind, body,
    patch::PatchType,
    quantity,
    selector::{Fields, Labels},
    write::{Change, Validation, Write},
};
use serde_json::{Value, json};

/// The value in the Secret, in Base64.
const SECRET: &str = "bmV2ZXIgaW4gYW4gZXJyb3Ih";

pub fn check(bytes: &[u8]) {
    if let Some(text) = crate::as_text(bytes) {
        check_text(text);
    }
    let patch = match body::decode("application/apply-patch+yaml", bytes) {
        Ok(patch) => patch,
        Err(failure) => return crate::check_message(&failure),
    };
    let container =
        json!({"name": "web", "image": "web", "env": [{"name": "A"}, {"name": "B"}], "ports": [{"containerPort": 80}]});
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}});
    check_patch(Kind::Deployment, json!({"spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}}), &patch);
    check_patch(Kind::Secret, json!({"data": {"key": SECRET}}), &patch);
}

fn check_text(text: &str) {
    match Labels::parse(text) {
        Ok(selector) => assert_eq!(Labels::parse(&selector.to_string()), Ok(selector)),
        Err(failure) => crate::check_message(&failure),
    }
    match Fields::parse(text) {
        Ok(selector) => assert!(selector.keys().all(|key| text.contains(key))),
        Err(failure) => crate::check_message(&failure),
    }
    if let Some(canonical) = quantity::canonical(&json!(text)) {
        assert_eq!(quantity::millis(&json!(canonical)), quantity::millis(&json!(text)));
    }
}

fn check_patch(kind: Kind, manifest: Value, patch: &Value) {
    let created = write(kind, Change::Patch(PatchType::Apply, manifest), None);
    let current = created.unwrap_or_else(|failure| panic!("the initial object is refused: {failure}"));
    for patch_type in [PatchType::Json, PatchType::Merge, PatchType::Strategic, PatchType::Apply] {
        match write(kind, Change::Patch(patch_type, patch.clone()), Some(&current)) {
            Ok(result) => {
                assert_eq!((Kind::of(&result), result["metadata"]["name"].as_str()), (Some(kind), Some("web")));
                assert_eq!(write(kind, Change::Replace(result.clone()), Some(&result)), Ok(result));
            }
            Err(failure) => assert!(!failure.message.contains(SECRET) || patch.to_string().contains(SECRET), "{failure}"),
        }
    }
}

fn write(kind: Kind, change: Change, current: Option<&Value>) -> kubeobject::Result<Value> {
    let request = Write {
        definition: None,
        is_status: false,
        resource: kind.preferred(),
        namespace: Some("default".to_owned()),
        name: Some("web".to_owned()),
        change,
        manager: "kubectl".to_owned(),
        force: false,
        validation: Validation::Warn,
    };
    request.apply(current, "2026-01-01T00:00:00Z").map(|written| written.document)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_properties_hold_for_the_seeds() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/seeds/kube_patch")).unwrap() {
            super::check(&std::fs::read(entry.unwrap().path()).unwrap());
        }
    }
}
