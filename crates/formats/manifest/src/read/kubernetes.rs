//! Reads Kubernetes manifests. It checks kinds, fields and types, for which it knows the lines. The manager checks the values.

use api::{
    Error, Name, Result,
    error::sanitise_message,
    resource::{self, Manifest},
    stack::{MAX_OBJECTS, StackObject},
};
use compose::{
    Position,
    limits::Budget,
    yaml::{self, Node},
};
use kubeobject::{
    Kind, Resource, convert,
    resource::{Origin, is_built_in_group},
    schema,
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

/// A namespace that manifests name.
pub struct Namespace {
    pub name: Name,
    /// The place where it is first named.
    pub source: String,
    /// The labels of its Namespace object, if the files have one.
    pub declared: Option<BTreeMap<String, String>>,
    pub objects: Vec<StackObject>,
}

/// The manifests that have been read so far.
#[derive(Default)]
pub(super) struct Manifests {
    /// The objects that name no namespace.
    pub objects: Vec<StackObject>,
    pub namespaces: Vec<Namespace>,
    pub count: usize,
}

/// Whether a document is meant as a manifest. Neither stack files nor Compose files have these keys.
pub(super) fn is_manifest(document: &Node) -> bool {
    document.get("apiVersion").or(document.get("kind")).is_some()
}

/// Parses YAML as kubectl does, or a sequence of JSON objects.
pub(super) fn parse(text: &str, file_name: &str, budget: &mut Budget) -> Result<Vec<Node>> {
    let name = Arc::from(file_name);
    let parsed = yaml::parse_kubernetes(text, &name, budget);
    parsed.or_else(|error| yaml::parse_kubernetes(&json_documents(text).ok_or(error)?, &name, budget))
}

/// Rewrites a sequence of JSON objects as YAML documents, each on the line where it starts.
fn json_documents(text: &str) -> Option<String> {
    let (mut documents, mut rest) = (String::new(), text.trim_start());
    while !rest.is_empty() {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<Value>();
        let value = values.next()?.ok().filter(Value::is_object)?;
        let next = rest[values.byte_offset()..].trim_start();
        let lines = rest[..rest.len() - next.len()].matches('\n').count();
        documents += &format!("--- {value}{}", "\n".repeat(lines.max(1)));
        rest = next;
    }
    Some(documents)
}

impl Manifests {
    /// Adds an object, or the items of a list.
    pub fn add(&mut self, node: &Node) -> Result<()> {
        if node.get("kind").is_none() && node.get("name").is_some() && node.get("version").is_some() {
            let error = node.position(&["apiVersion"]).error("Roost does not render a Helm chart");
            return Err(error.hint("use helm install, or pipe the output of helm template into this command"));
        }
        let kind = required(node, &["kind"])?;
        let Some((item_kind, items)) = kind.strip_suffix("List").zip(node.get("items")) else { return self.add_object(node) };
        if !matches!(items.value, yaml::Value::List(_) | yaml::Value::Null) {
            return Err(items.wrong_type("items", "a list"));
        }
        for item in items.items() {
            if item_kind.is_empty() {
                self.add(item)?;
                continue;
            }
            // The items of a list such as PodList need not repeat their kind.
            let mut item = item.clone();
            item.set_default("kind", item_kind.into());
            item.set_default("apiVersion", required(node, &["apiVersion"])?.into());
            self.add_object(&item)?;
        }
        Ok(())
    }

    fn add_object(&mut self, node: &Node) -> Result<()> {
        self.count += 1;
        if self.count > MAX_OBJECTS {
            return Err(node.at.error(format!("a stack has at most {MAX_OBJECTS} objects")));
        }
        let (resource, name) = (resource_of(node)?, required(node, &["metadata", "name"])?);
        let subject = format!("{} {}", resource.kind.as_str(), node.at.quote(name));
        let fields = node.entries().filter(|(key, _)| *key != "status");
        let document: Value = fields.map(|(key, field)| (key.clone(), to_json(field))).collect();
        let metadata = &normalised(resource, document.clone(), node, &subject)?["metadata"];
        if resource.kind == Kind::Namespace {
            let labels: BTreeMap<String, String> = api::json::from_value(metadata["labels"].clone()).unwrap_or_default();
            self.namespace(name, node.position(&["metadata", "name"]))?.declared.get_or_insert_default().extend(labels);
            return Ok(());
        }
        let objects = match metadata["namespace"].as_str().filter(|_| resource.is_namespaced) {
            Some(namespace) => &mut self.namespace(namespace, node.position(&["metadata", "namespace"]))?.objects,
            None => &mut self.objects,
        };
        let record = Manifest::record_name(resource.kind.as_str(), name)?;
        let object = StackObject::new(resource::Kind::Manifest, record.as_str(), json!({"document": document}));
        match objects.iter().find(|other| other.name == object.name) {
            Some(first) if first.spec == object.spec => {}
            Some(first) => {
                return Err(node
                    .at
                    .error(format!("{subject} is already defined at {}", first.source.as_deref().unwrap_or_default())));
            }
            None => objects.push(StackObject { source: Some(node.at.to_string()), ..object }),
        }
        Ok(())
    }

    fn namespace(&mut self, name: &str, at: &Position) -> Result<&mut Namespace> {
        let name = Name::parse("namespace", name).map_err(|error| at.error(error.message))?;
        let index = self.namespaces.iter().position(|known| known.name == name).unwrap_or(self.namespaces.len());
        if index == self.namespaces.len() {
            self.namespaces.push(Namespace { name, source: at.to_string(), declared: None, objects: Vec::new() });
        }
        Ok(&mut self.namespaces[index])
    }
}

fn required<'a>(node: &'a Node, path: &[&str]) -> Result<&'a str> {
    let found = path.iter().try_fold(node, |node, key| node.get(key));
    let found = found.ok_or_else(|| node.position(path).error(format!("this Kubernetes manifest has no {}", path.join("."))))?;
    found.text().ok_or_else(|| found.wrong_type(&path.join("."), "a string"))
}

fn resource_of(node: &Node) -> Result<&'static Resource> {
    let (word, at) = (required(node, &["kind"])?, node.position(&["kind"]));
    if word == "Kustomization" {
        return Err(at
            .error("Roost does not build a Kustomization")
            .hint("pipe the output of kubectl kustomize into this command"));
    }
    let group = node.get("apiVersion").and_then(Node::text).and_then(|version| version.split_once('/')).map(|(group, _)| group);
    if group.is_some_and(|group| !is_built_in_group(group)) || Kind::parse(word).is_some_and(Kind::needs_kubernetes_client) {
        let error = at.error(format!("a stack cannot hold the kind {}", at.quote(word)));
        return Err(error.hint("apply custom resources, their definitions and webhook configurations with kubectl or Helm"));
    }
    let storable = || Kind::ALL.iter().filter(|kind| kind.preferred().origin == Origin::Stored);
    let Some(kind) = storable().find(|kind| kind.as_str() == word) else {
        let message = format!("Roost does not support the kind {}", at.quote(word));
        return Err(at.unknown(message, word, storable().map(|kind| kind.as_str())));
    };
    let version = required(node, &["apiVersion"])?;
    Resource::find(version, word).ok_or_else(|| {
        let message = format!("Roost does not support the kind {word} in {}", at.quote(version));
        node.position(&["apiVersion"]).error(message).hint(format!("it has one in {}", kind.preferred().api_version))
    })
}

/// Splits a path such as `spec.containers[0].image`.
fn steps(path: &str) -> Vec<&str> {
    path.split(['.', '[', ']']).filter(|step| !step.is_empty()).collect()
}

/// Returns a document in its canonical form, or the error for a wrong type or an unknown field.
fn normalised(resource: &Resource, document: Value, node: &Node, subject: &str) -> Result<Value> {
    let refuse = |path: &str, why: &str| node.position(&steps(path)).error(sanitise_message(format!("{subject}: {why}")));
    let mut document = convert::to_preferred(resource, document).map_err(|failure| refuse("spec", &failure.message))?;
    let unknown = schema::normalise(resource.kind.preferred(), &mut document).map_err(|failure| {
        let Some(wrong) = failure.wrong_type else { return refuse("", &failure.message) };
        let error = refuse(&wrong.field, &format!("{} must be {}", wrong.field, wrong.expected));
        if wrong.expects_string { error.hint("put the value in quotes") } else { error }
    })?;
    unknown.first().map_or(Ok(document), |path| Err(unknown_field(resource.kind, path, node, subject)))
}

fn unknown_field(kind: Kind, path: &str, node: &Node, subject: &str) -> Error {
    let mut steps = steps(path);
    let at = node.position(&steps);
    let last = steps.pop().unwrap_or_default();
    let descend = |root: schema::Node| steps.iter().try_fold(root, |shape, step| shape.items().or_else(|| shape.field(step)));
    let known = schema::of(kind.preferred()).and_then(descend).into_iter().flat_map(schema::Node::fields).map(|(name, _)| name);
    at.unknown(format!("{subject} has the unknown field {}", at.quote(path)), last, known)
}

fn to_json(node: &Node) -> Value {
    match &node.value {
        yaml::Value::Null => Value::Null,
        yaml::Value::Bool(value) => json!(value),
        yaml::Value::Int(value) => i64::try_from(*value).map_or_else(|_| json!(*value as f64), Value::from),
        // kubectl sends `2.0` as `2`.
        yaml::Value::Float(value) => value.to_string().parse::<i64>().map_or_else(|_| json!(value), Value::from),
        yaml::Value::Text(text) => json!(text),
        yaml::Value::List(items) => items.iter().map(to_json).collect(),
        yaml::Value::Map(entries) => entries.iter().map(|(key, entry)| (key.clone(), to_json(entry))).collect(),
    }
}
