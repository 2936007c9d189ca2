//! The OpenAPI documents, with which kubectl validates objects, computes patches and explains fields.
//!
//! Version 3 has a document for each group and version. Version 2 has one for all, in JSON or protobuf. They are built on request,
//! one definition at a time, and not kept. Of the operations, they give only what kubectl and Helm read.

mod binary;
mod custom;

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::custom::Definition;
use crate::discovery::{GIT_VERSION, Served, base_path, served, verbs};
use crate::resource::Resource;
use crate::schema::{Field, Flag, Shape, Type};

const JSON: &str = "application/json";
/// Clients ask for this type with `@` before `v1.0`, but those from 1.27 cannot parse that spelling in a response.
const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
const PATCH_TYPES: &[&str] = &[
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];
const KIND_EXTENSION: &str = "x-kubernetes-group-version-kind";

/// Returns the description of a field, given the names of its type and of the field.
pub type Describe = fn(type_name: &str, field: &str) -> Option<String>;

/// Returns the content type and the content of the document at a path. `accept` is the request's `Accept` header.
pub fn document(path: &str, accept: &str, describe: Describe, definitions: &[Definition]) -> Option<(&'static str, Vec<u8>)> {
    let info = json!({"title": "Kubernetes", "version": GIT_VERSION});
    let mut resources = served(definitions);
    let text = match path.strip_prefix("/openapi/")?.trim_end_matches('/') {
        "v2" => {
            let builder = Builder { is_v3: false, describe, resources };
            if accept.contains("protobuf") {
                return Some((PROTOBUF, binary::document(&info, builder.paths(), builder.definitions())));
            }
            let (paths, definitions) = (object_text(builder.paths()), object_text(builder.definitions()));
            format!(r#"{{"swagger":"2.0","info":{info},"paths":{paths},"definitions":{definitions}}}"#)
        }
        "v3" => {
            let link = |base: String| (base[1..].to_owned(), json!({"serverRelativeURL": format!("/openapi/v3{base}")}));
            let paths: Map<String, Value> = resources.iter().map(|(one, _)| link(base_path(one))).collect();
            json!({"paths": paths}).to_string()
        }
        rest => {
            let base = rest.strip_prefix("v3")?;
            resources.retain(|(one, _)| base_path(one) == base);
            let builder = Builder { is_v3: true, describe, resources };
            if builder.resources.is_empty() {
                return None;
            }
            let (paths, schemas) = (object_text(builder.paths()), object_text(builder.definitions()));
            format!(r#"{{"openapi":"3.0.0","info":{info},"paths":{paths},"components":{{"schemas":{schemas}}}}}"#)
        }
    };
    Some((JSON, text.into_bytes()))
}

/// Writes a JSON object without holding all its values, which take many times the memory of their text.
fn object_text(entries: impl Iterator<Item = (String, Value)>) -> String {
    let members: Vec<_> = entries.map(|(key, value)| format!("{}:{value}", Value::String(key))).collect();
    format!("{{{}}}", members.join(","))
}

/// Returns Kubernetes' name for a shape that has a definition of its own.
fn definition_name(shape: Shape) -> Option<String> {
    match shape {
        Shape::Struct(one) if one.name.starts_with("meta.") => Some(format!("io.k8s.apimachinery.pkg.apis.{}", one.name)),
        Shape::Struct(one) => Some(format!("io.k8s.api.{}", one.name)),
        Shape::Quantity => Some("io.k8s.apimachinery.pkg.api.resource.Quantity".to_owned()),
        Shape::IntOrString => Some("io.k8s.apimachinery.pkg.util.intstr.IntOrString".to_owned()),
        _ => None,
    }
}

/// Adds the definitions that a shape needs.
fn collect(shape: Shape, found: &mut BTreeMap<String, Shape>) {
    if definition_name(shape).is_some_and(|name| found.insert(name, shape).is_some()) {
        return;
    }
    match shape {
        Shape::List(element) | Shape::Map(element) => collect(Shape::parse(element), found),
        Shape::Struct(one) => one.fields.iter().for_each(|field| collect(field.shape(), found)),
        _ => {}
    }
}

fn shape_of(resource: &Resource) -> Shape {
    Type::find(resource.api_version, resource.kind.as_str()).map_or(Shape::Raw, Shape::Struct)
}

fn group_version_kind(resource: &Resource) -> Value {
    json!({"group": resource.group(), "version": resource.version(), "kind": resource.kind.as_str()})
}

struct Builder<'a> {
    is_v3: bool,
    describe: Describe,
    resources: Vec<Served<'a>>,
}

impl Builder<'_> {
    fn definitions(&self) -> impl Iterator<Item = (String, Value)> {
        let (mut found, mut kinds) = (BTreeMap::new(), BTreeMap::new());
        let metadata = Shape::parse("meta.v1.ObjectMeta");
        collect(metadata, &mut found);
        for &(resource, _) in &self.resources {
            collect(shape_of(resource), &mut found);
            kinds.insert(definition_name(shape_of(resource)).unwrap_or_default(), resource);
        }
        let built_in = found.into_iter().map(move |(name, shape)| {
            let mut schema = self.schema(shape);
            if let Some(&resource) = kinds.get(&name) {
                schema[KIND_EXTENSION] = json!([group_version_kind(resource)]);
            }
            (name, schema)
        });
        built_in.chain(self.resources.iter().filter_map(move |&(resource, definition)| {
            let mut schema = custom::published(definition?.schema(resource), &self.reference(metadata), self.is_v3);
            schema[KIND_EXTENSION] = json!([group_version_kind(resource)]);
            Some((custom::name(resource), schema))
        }))
    }

    fn schema(&self, shape: Shape) -> Value {
        match shape {
            Shape::Bool => json!({"type": "boolean"}),
            Shape::Int32 => json!({"type": "integer", "format": "int32"}),
            Shape::Int64 => json!({"type": "integer", "format": "int64"}),
            Shape::Quantity if self.is_v3 => json!({"oneOf": [{"type": "string"}, {"type": "number"}]}),
            Shape::IntOrString if self.is_v3 => {
                json!({"format": "int-or-string", "oneOf": [{"type": "integer"}, {"type": "string"}]})
            }
            Shape::IntOrString => json!({"type": "string", "format": "int-or-string"}),
            Shape::String | Shape::Quantity => json!({"type": "string"}),
            Shape::Bytes => json!({"type": "string", "format": "byte"}),
            Shape::Time | Shape::MicroTime => json!({"type": "string", "format": "date-time"}),
            Shape::Float => json!({"type": "number", "format": "double"}),
            Shape::Raw | Shape::Schema(_) => json!({"type": "object"}),
            Shape::List(element) => json!({"type": "array", "items": self.reference(Shape::parse(element))}),
            Shape::Map(element) => json!({"type": "object", "additionalProperties": self.reference(Shape::parse(element))}),
            Shape::Struct(one) => {
                let properties: Map<String, Value> =
                    one.fields.iter().map(|field| (field.name.to_owned(), self.property(one, field))).collect();
                let required: Vec<_> =
                    one.fields.iter().filter(|field| field.has(Flag::Required)).map(|field| field.name).collect();
                let mut schema = json!({"type": "object", "properties": properties});
                if !required.is_empty() {
                    schema["required"] = json!(required);
                }
                schema
            }
        }
    }

    /// Returns a reference to a shape's definition, or its schema if it has none. Version 3 allows nothing beside `$ref`.
    fn reference(&self, shape: Shape) -> Value {
        match definition_name(shape) {
            Some(name) if self.is_v3 => json!({"allOf": [{"$ref": format!("#/components/schemas/{name}")}]}),
            Some(name) => json!({"$ref": format!("#/definitions/{name}")}),
            None => self.schema(shape),
        }
    }

    fn property(&self, parent: &Type<'static>, field: &'static Field<'static>) -> Value {
        let (node, mut schema) = (field.node(), self.reference(field.shape()));
        if let Some(description) = (self.describe)(parent.short_name(), field.name) {
            schema["description"] = json!(description);
        }
        let strategies = [(Flag::Merge, "merge"), (Flag::RetainKeys, "retainKeys"), (Flag::Replace, "replace")];
        let strategies: Vec<_> = strategies.into_iter().filter(|(flag, _)| field.has(*flag)).map(|(_, name)| name).collect();
        if !strategies.is_empty() {
            schema["x-kubernetes-patch-strategy"] = json!(strategies.join(","));
        }
        if let Some(key) = node.merge_key() {
            schema["x-kubernetes-patch-merge-key"] = json!(key);
        }
        if !node.list_map_keys().is_empty() {
            schema["x-kubernetes-list-type"] = json!("map");
            schema["x-kubernetes-list-map-keys"] = json!(node.list_map_keys());
        } else if node.items().is_some() {
            schema["x-kubernetes-list-type"] = json!(if node.is_set() { "set" } else { "atomic" });
        } else if node.is_atomic() {
            schema["x-kubernetes-map-type"] = json!("atomic");
        }
        schema
    }

    fn paths(&self) -> impl Iterator<Item = (String, Value)> {
        self.resources.iter().flat_map(move |&(resource, _)| {
            let scope = if resource.is_namespaced { "/namespaces/{namespace}" } else { "" };
            let collection = format!("{}{scope}/{}", base_path(resource), resource.plural);
            let object = format!("{collection}/{{name}}");
            [collection, object].into_iter().filter_map(move |path| self.path_item(resource, &path).map(|item| (path, item)))
        })
    }

    fn path_item(&self, resource: &Resource, path: &str) -> Option<Value> {
        let methods: &[(&str, &str)] = if path.ends_with('}') {
            &[("get", "get"), ("put", "update"), ("patch", "patch"), ("delete", "delete")]
        } else {
            &[("get", "list"), ("post", "create"), ("delete", "deletecollection")]
        };
        let served = methods.iter().filter(|(_, verb)| verbs(resource).contains(verb));
        let mut item: Map<String, Value> =
            served.map(|&(method, _)| (method.to_owned(), self.operation(resource, method))).collect();
        if item.is_empty() {
            return None;
        }
        let variables = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        item.insert("parameters".to_owned(), variables.map(|name| self.parameter("path", name)).collect());
        Some(item.into())
    }

    /// Describes an operation. Its parameters tell clients that the server validates fields and supports dry runs.
    fn operation(&self, resource: &Resource, method: &str) -> Value {
        let names: &[&str] = match method {
            "get" => &[],
            "delete" => &["dryRun"],
            _ => &["dryRun", "fieldManager", "fieldValidation"],
        };
        let parameters: Value = names.iter().map(|name| self.parameter("query", name)).collect();
        let mut operation = json!({"parameters": parameters, "responses": {"200": {"description": "OK"}}});
        operation[KIND_EXTENSION] = group_version_kind(resource);
        let types = PATCH_TYPES.iter().copied().filter(|name| !(resource.kind.is_custom() && name.contains("strategic")));
        if method == "patch" && self.is_v3 {
            let content: Value = types.map(|name| (name, json!({"schema": {}}))).collect();
            operation["requestBody"] = json!({"content": content, "required": true});
        } else if method == "patch" {
            operation["consumes"] = types.collect();
        }
        operation
    }

    fn parameter(&self, place: &str, name: &str) -> Value {
        let (key, value) = if self.is_v3 { ("schema", json!({"type": "string"})) } else { ("type", json!("string")) };
        json!({"name": name, "in": place, "required": place == "path", key: value})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Value {
        serde_json::from_slice(&document(path, JSON, |name, field| Some(format!("{name}.{field}")), &[]).unwrap().1).unwrap()
    }

    #[test]
    fn every_document_defines_what_it_refers_to() {
        let index = get("/openapi/v3");
        let links = index["paths"].as_object().unwrap().values().map(|link| link["serverRelativeURL"].as_str().unwrap());
        for document in links.chain(["/openapi/v2"]).map(get) {
            for rest in document.to_string().split("\"$ref\":\"#").skip(1) {
                let pointer = rest.split_once('"').unwrap().0;
                assert!(document.pointer(pointer).is_some(), "{pointer}");
            }
        }
        assert_eq!(document("/openapi/v3/apis/apps/v9", JSON, |_, _| None, &[]), None);
    }

    #[test]
    fn old_versions_have_their_own_fields() {
        let document = get("/openapi/v2");
        let definition = |name: &str| document["definitions"][format!("io.k8s.api.{name}")].clone();
        assert_eq!(definition("apps.v1.DeploymentSpec")["required"], json!(["selector", "template"]));
        assert_eq!(definition("extensions.v1beta1.DeploymentSpec").get("required"), None);
        let backend = definition("extensions.v1beta1.IngressBackend");
        assert_eq!(backend["properties"]["serviceName"]["description"], "IngressBackend.serviceName");
    }

    #[test]
    fn patches_are_described_for_clients() {
        let document = get("/openapi/v3/api/v1");
        let patch = &document["paths"]["/api/v1/namespaces/{namespace}/pods/{name}"]["patch"];
        assert_eq!(patch[KIND_EXTENSION], json!({"group": "", "version": "v1", "kind": "Pod"}));
        assert_eq!(patch["parameters"][2]["name"], "fieldValidation");
        let volumes = &document["components"]["schemas"]["io.k8s.api.core.v1.PodSpec"]["properties"]["volumes"];
        assert_eq!(volumes["x-kubernetes-patch-strategy"], "merge,retainKeys");
    }
}
