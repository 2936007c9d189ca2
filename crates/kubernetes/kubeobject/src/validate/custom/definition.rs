//! Rules for the names, versions and subresources of a CustomResourceDefinition.

use std::collections::BTreeSet;

use serde_json::Value;

use super::strings::UNCHECKED_FORMATS;
use super::structure::Structure;
use crate::custom::field_schema;
use crate::resource::is_built_in_group;
use crate::table::format::items;
use crate::validate::field::Field;
use crate::validate::syntax::{KIND, SERVICE_NAME, SUBDOMAIN};

/// The most versions of one definition. Their names are kept for the life of the process.
const MAX_VERSIONS: usize = 64;
/// Kubernetes' limit on the selectable fields of a version.
const MAX_SELECTABLE_FIELDS: usize = 8;

/// Checks a definition, and returns the warnings about its parts that have no effect. `old` is null for a new one.
pub(in crate::validate) fn check(object: &Field, old: &Value) -> Vec<String> {
    let spec = object.at("spec");
    stored_versions(object);
    if *spec.value == old["spec"] {
        return Vec::new();
    }
    names(object);
    spec.at("scope").required().one_of("Cluster Namespaced");
    let preserves = spec.at("preserveUnknownFields");
    preserves.invalid_if(preserves.is_set(), "set x-kubernetes-preserve-unknown-fields in the schema instead");
    let (versions, mut seen, mut structure) = (spec.at("versions"), BTreeSet::new(), Structure::default());
    for own in spec.list("versions") {
        versions.invalid_if(!seen.insert(own.at("name").text()), "must have unique names");
        version(&own, &mut structure);
    }
    versions.invalid_if(seen.len() > MAX_VERSIONS, &format!("must have at most {MAX_VERSIONS} entries"));
    versions.invalid_if(
        items(versions.value).filter(|own| own["storage"] == true).count() != 1,
        "must have exactly one storage version",
    );
    let needs_webhook = conversion(&spec.at("conversion"));
    let has_earlier_objects = needs_webhook && object.list("status.storedVersions").count() > 1;
    let formats = format!("Roost does not check these formats: {}", UNCHECKED_FORMATS.replace(' ', ", "));
    let warnings = [
        (structure.has_cel_rules, "Roost does not check the CEL rules in x-kubernetes-validations"),
        (structure.has_unchecked_formats, &formats),
        (needs_webhook, "Roost calls no conversion webhook, and serves only the storage version"),
        (has_earlier_objects, "objects of an earlier storage version are not converted: apply them again in the new one"),
    ];
    structure.values.finish(object);
    let name = object.at("metadata.name").text();
    warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| format!("{name}: {text}")).collect()
}

fn names(object: &Field) {
    let (name, group, names) = (object.at("metadata.name"), object.at("spec.group"), object.at("spec.names"));
    let expected = format!("{}.{}", names.at("plural").text(), group.text());
    name.invalid_if(name.text() != expected, "must be spec.names.plural, a dot and spec.group");
    group.required().follows(SUBDOMAIN);
    group.invalid_if(group.is_set() && is_built_in_group(group.text()), "must contain a dot, and must not be a built-in group");
    let approval = object.at("metadata.annotations").entry("api-approved.kubernetes.io");
    let is_protected = [".k8s.io", ".kubernetes.io"].iter().any(|domain| expected.ends_with(domain));
    approval.missing_if(is_protected && !approval.is_set(), "the groups of the Kubernetes project need this annotation");
    for (key, syntax) in [("plural", SERVICE_NAME), ("singular", SERVICE_NAME), ("kind", KIND), ("listKind", KIND)] {
        names.at(key).required().follows(syntax);
    }
    names.list("shortNames").chain(names.list("categories")).for_each(|name| name.required().follows(SERVICE_NAME));
    names.at("listKind").invalid_if(names.value["listKind"] == names.value["kind"], "must differ from kind");
}

fn stored_versions(object: &Field) {
    let (stored, versions) = (object.at("status.storedVersions"), || items(&object.value["spec"]["versions"]).take(MAX_VERSIONS));
    let lacks_storage = versions().any(|own| own["storage"] == true && !items(stored.value).any(|name| *name == own["name"]));
    stored.invalid_if(stored.is_empty() || lacks_storage, "must contain the storage version");
    for name in object.list("status.storedVersions") {
        name.invalid_if(
            !versions().any(|own| own["name"] == *name.value),
            "must stay in spec.versions while objects may be stored in it",
        );
    }
}

fn version(version: &Field, structure: &mut Structure) {
    version.at("name").required().follows(SERVICE_NAME);
    if let Some(warning) = version.get("deprecationWarning") {
        warning.invalid_if(version.value["deprecated"] != true, "needs deprecated: true");
        warning.invalid_if(
            warning.text().len() > 256 || warning.text().contains(char::is_control),
            "must be at most 256 printable characters",
        );
    }
    let schema = version.at("schema.openAPIV3Schema");
    if schema.required().is_set() {
        structure.root(&schema);
    }
    for column in version.list("additionalPrinterColumns") {
        column.at("name").required();
        let is_known = column.at("type").is_among("boolean date integer number string");
        column.at("type").required().invalid_if(!is_known, "must be boolean, date, integer, number or string");
        column.at("format").one_of("byte date date-time double float int32 int64 password");
        starts_with(column.at("jsonPath").required(), &["."]);
    }
    if let Some(scale) = version.get("subresources.scale") {
        starts_with(scale.at("specReplicasPath").required(), &[".spec."]);
        starts_with(scale.at("statusReplicasPath").required(), &[".status."]);
        starts_with(&scale.at("labelSelectorPath"), &[".spec.", ".status."]);
    }
    let mut seen = BTreeSet::new();
    for path in version.list("selectableFields").map(|field| field.at("jsonPath")) {
        let steps = path.unique(&mut seen).text().strip_prefix('.').filter(|steps| !steps.starts_with("metadata."));
        let found = steps.and_then(|steps| steps.split('.').try_fold(schema.value, field_schema)?["type"].as_str());
        path.invalid_if(
            !matches!(found, Some("boolean" | "integer" | "string")),
            "must name a string, integer or boolean outside metadata",
        );
    }
    version
        .at("selectableFields")
        .invalid_if(seen.len() > MAX_SELECTABLE_FIELDS, &format!("must have at most {MAX_SELECTABLE_FIELDS} entries"));
}

fn starts_with(path: &Field, prefixes: &[&str]) {
    let is_valid = !path.is_set() || prefixes.iter().any(|prefix| path.text().starts_with(prefix));
    path.invalid_if(!is_valid, &format!("must start with '{}'", prefixes.join("' or '")));
}

/// Checks the conversion, and returns whether it needs a webhook.
fn conversion(conversion: &Field) -> bool {
    let needs_webhook = conversion.value["strategy"] == "Webhook";
    conversion.at("strategy").one_of("None Webhook");
    for field in ["webhook.clientConfig", "webhook.conversionReviewVersions"].map(|path| conversion.at(path)) {
        field
            .only_if(needs_webhook, "needs the strategy Webhook")
            .missing_if(needs_webhook && field.is_empty(), "the strategy is Webhook");
    }
    needs_webhook
}
