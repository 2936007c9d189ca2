//! Rules for ConfigMaps, Secrets and storage.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::field::Field;
use super::metadata;
use super::syntax::{DATA_KEY, SUBDOMAIN};
use crate::quantity::millis;

/// Kubernetes' limit for the values of a ConfigMap or Secret.
const MAX_DATA_BYTES: usize = 1 << 20;

/// Checks the keys of a map, and returns the total size of its values.
fn entries(map: &Field, size: fn(&str) -> usize) -> usize {
    let mut bytes = 0;
    for key in map.keys() {
        let entry = map.entry(key);
        entry.invalid_if(!(DATA_KEY.accepts)(key), DATA_KEY.rule);
        bytes += size(entry.text());
    }
    bytes
}

fn decoded_size(base64: &str) -> usize {
    base64.trim_end_matches('=').len() * 3 / 4
}

pub(super) fn config_map(object: &Field) {
    let (text, binary) = (object.at("data"), object.at("binaryData"));
    text.limit_bytes(entries(&text, str::len) + entries(&binary, decoded_size), MAX_DATA_BYTES);
    for key in binary.keys() {
        text.entry(key).invalid_if(text.value.get(key).is_some(), "duplicate of key present in binaryData");
    }
}

pub(super) fn secret(object: &Field) {
    let data = object.at("data");
    data.limit_bytes(entries(&data, decoded_size), MAX_DATA_BYTES);
    let require = |key: &str| data.entry(key).missing_if(data.value[key].is_null(), "the Secret's type needs this key");
    match object.at("type").text().strip_prefix("kubernetes.io/").unwrap_or_default() {
        "tls" => ["tls.crt", "tls.key"].into_iter().for_each(require),
        "basic-auth" if data.value["password"].is_null() => require("username"),
        "ssh-auth" => require("ssh-privatekey"),
        "service-account-token" => {
            object.at("metadata.annotations").entry("kubernetes.io/service-account.name").required();
        }
        name @ ("dockercfg" | "dockerconfigjson") => {
            let entry = data.entry(&format!(".{name}"));
            let content = STANDARD.decode(entry.text()).unwrap_or_default();
            let is_object = serde_json::from_slice::<Value>(&content).is_ok_and(|value| value.is_object());
            entry.required().invalid_if(entry.is_set() && !is_object, "must be a JSON object");
        }
        _ => {}
    }
}

pub(super) fn positive(quantity: &Field) {
    quantity.invalid_if(millis(quantity.value).is_some_and(|size| size <= 0), "must be greater than zero");
}

/// Checks the fields that claims and volumes share.
fn storage(spec: &Field) {
    const MODES: &str = "ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod";
    let modes = spec.at("accessModes");
    modes.required().unsupported_if(spec.list("accessModes").any(|mode| !mode.is_among(MODES)), MODES);
    let is_exclusive = spec.list("accessModes").any(|mode| mode.text() == "ReadWriteOncePod");
    modes.forbidden_if(is_exclusive && modes.item(1).is_set(), "may not use ReadWriteOncePod with other access modes");
    spec.at("storageClassName").follows(SUBDOMAIN);
    spec.at("volumeMode").one_of("Block Filesystem");
}

pub(super) fn claim(spec: &Field) {
    storage(spec);
    metadata::selector(&spec.at("selector"));
    positive(spec.at("resources.requests.storage").required());
}

pub(super) fn volume(spec: &Field) {
    storage(spec);
    positive(spec.at("capacity.storage").required());
    spec.at("persistentVolumeReclaimPolicy").one_of("Delete Recycle Retain");
}

pub(super) fn storage_class(object: &Field) {
    object.at("provisioner").required();
    object.at("reclaimPolicy").one_of("Delete Retain");
    object.at("volumeBindingMode").one_of("Immediate WaitForFirstConsumer");
}
