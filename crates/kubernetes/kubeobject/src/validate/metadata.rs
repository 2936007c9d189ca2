//! Rules for names, labels, annotations, finalizers, owners and selectors.

use std::collections::BTreeSet;

use serde_json::Value;

use super::field::{Field, MAX_KEY_SHOWN};
use super::syntax::{API_VERSION, DNS_LABEL, LABEL_VALUE, PATH_SEGMENT, QUALIFIED_NAME, SERVICE_NAME, SUBDOMAIN, Syntax};
use crate::resource::Kind;

/// Kubernetes' limit for the keys and values of an object's annotations.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

pub(super) fn check(kind: Kind, metadata: &Field, old: &Value) {
    let name = metadata.at("name");
    name.missing_if(name.is_empty(), "name or generateName is required");
    name.follows(match kind {
        Kind::Namespace | Kind::StatefulSet => DNS_LABEL,
        Kind::Service => SERVICE_NAME,
        Kind::Role | Kind::RoleBinding | Kind::ClusterRole | Kind::ClusterRoleBinding | Kind::PodDisruptionBudget => PATH_SEGMENT,
        Kind::Event => PATH_SEGMENT,
        _ => SUBDOMAIN,
    });
    name.invalid_if(kind == Kind::CronJob && name.text().len() > 52, "must be no more than 52 characters");
    labels_and_annotations(metadata);
    if metadata.value["finalizers"] != old["finalizers"] {
        finalizers(metadata, old);
    }
    if metadata.value["ownerReferences"] != old["ownerReferences"] {
        owners(metadata);
    }
}

fn finalizers(metadata: &Field, old: &Value) {
    let (list, names) = (metadata.at("finalizers"), metadata.list("finalizers").map(|one| one.text()).collect::<BTreeSet<_>>());
    list.invalid_if(!names.iter().all(|name| (QUALIFIED_NAME.accepts)(name)), QUALIFIED_NAME.rule);
    list.invalid_if(
        names.contains("orphan") && names.contains("foregroundDeletion"),
        "orphan and foregroundDeletion exclude each other",
    );
    let earlier = old["finalizers"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let is_too_late = !old["deletionTimestamp"].is_null() && !names.is_subset(&earlier);
    list.forbidden_if(is_too_late, "no new finalizers can be added if the object is being deleted");
}

fn owners(metadata: &Field) {
    let list = metadata.at("ownerReferences");
    for owner in metadata.list("ownerReferences") {
        for key in ["apiVersion", "kind", "name", "uid"] {
            owner.at(key).required();
        }
        owner.at("apiVersion").follows(API_VERSION);
        list.invalid_if(owner.value["apiVersion"] == "v1" && owner.value["kind"] == "Event", "an Event cannot be an owner");
    }
    let controllers = metadata.list("ownerReferences").filter(|owner| owner.value["controller"] == true);
    list.invalid_if(controllers.count() > 1, "only one owner can be the controller");
}

pub(super) fn labels_and_annotations(metadata: &Field) {
    labels(&metadata.at("labels"));
    let annotations = metadata.at("annotations");
    let mut bytes = 0;
    for key in annotations.keys() {
        entry(&annotations, key, &key.to_ascii_lowercase(), QUALIFIED_NAME);
        bytes += key.len() + annotations.entry(key).text().len();
    }
    annotations.limit_bytes(bytes, MAX_ANNOTATION_BYTES);
}

pub(super) fn labels(labels: &Field) {
    for key in labels.keys() {
        entry(labels, key, key, QUALIFIED_NAME);
        entry(labels, key, labels.entry(key).text(), LABEL_VALUE);
    }
}

/// Checks the key or value of an entry. Kubernetes reports the whole map as the cause.
fn entry(map: &Field, key: &str, text: &str, syntax: Syntax) {
    map.invalid_if(!(syntax.accepts)(text), &format!("{key:.MAX_KEY_SHOWN$}: {}", syntax.rule));
}

pub(super) fn selector(selector: &Field) {
    labels(&selector.at("matchLabels"));
    for expression in selector.list("matchExpressions") {
        requirement(&expression, "In NotIn Exists DoesNotExist");
    }
}

pub(super) fn requirement(expression: &Field, operators: &str) {
    let (operator, values) = (expression.at("operator"), expression.at("values"));
    expression.at("key").required().follows(QUALIFIED_NAME);
    operator.required().one_of(operators);
    values.missing_if(operator.is_among("In NotIn") && values.is_empty(), "the operator needs values");
    values.missing_if(operator.is_among("Gt Lt") && expression.list("values").count() != 1, "the operator needs one value");
    values.only_if(!operator.is_among("Exists DoesNotExist"), "the operator takes no values");
    if operator.is_among("In NotIn") {
        expression.list("values").for_each(|value| value.follows(LABEL_VALUE));
    }
}
