//! The defaults and the status of a CustomResourceDefinition.

use serde_json::{Value, json};

use super::edit::{each, fill, fill_each, set};

pub(super) fn apply(spec: &mut Value) {
    if let Some(kind) = spec["names"]["kind"].as_str().filter(|kind| !kind.is_empty()) {
        let names = json!({"singular": kind.to_lowercase(), "listKind": format!("{kind}List")});
        fill_each(spec, "names", names);
    }
    fill(spec, json!({"conversion": {"strategy": "None"}}));
    fill_each(spec, "conversion.webhook.clientConfig.service", json!({"port": 443}));
}

/// Sets the status that Kubernetes' controllers would set later. A write of the status keeps its own `storedVersions`.
pub(crate) fn establish(object: &mut Value, is_status: bool, now: &str) {
    let mut stored = object["status"]["storedVersions"].as_array().cloned().unwrap_or_default();
    let storage = object["spec"]["versions"].as_array().into_iter().flatten().find(|version| version["storage"] == true);
    stored.extend(storage.map(|version| version["name"].clone()).filter(|name| !is_status && !stored.contains(name)));
    let condition = |name: &str, reason: &str, message: &str| json!({"type": name, "status": "True", "reason": reason, "message": message, "lastTransitionTime": now});
    let conditions = [
        condition("NamesAccepted", "NoConflicts", "no conflicts found"),
        condition("Established", "InitialNamesAccepted", "the initial names have been accepted"),
    ];
    let names = object["spec"]["names"].clone();
    fill(object, json!({"status": {"conditions": conditions}}));
    each(object, "status", |status| {
        set(status, "acceptedNames", names.clone());
        set(status, "storedVersions", stored.clone().into());
    });
}
