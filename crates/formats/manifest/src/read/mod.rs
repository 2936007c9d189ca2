//! Reads stack files and Kubernetes manifests, and converts them to the objects of a stack.

mod content;
mod kubernetes;
mod uploads;
mod values;

pub use kubernetes::Namespace;

use crate::{
    host::{Host, MemoryHost, is_relative},
    pods::{self, MAIN, Owner},
    shape::{self, ANNOTATIONS, LABELS, Record, Section, sections},
};
use api::{
    Error, Name, Result,
    error::sanitise_message,
    object::{ObjectKind, ObjectRef},
    primitives::name::NAME_MAX,
    spec::{PodTemplate, validate::is_volume_name},
    stack::{MAX_OBJECTS, StackObject},
};
use compose::{
    Position,
    limits::{Budget, FILE_BYTES_MAX},
    yaml::{self, Node},
};
use content::Sources;
use kubernetes::{Manifests, is_manifest};
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc};
use uploads::Uploads;

/// The top-level key with the stack's name.
pub const NAME_KEY: &str = "stack";
/// The start of top-level keys that are ignored. They can hold anchors.
pub const EXTENSION_PREFIX: &str = "x-";

/// One stack file.
#[derive(Clone)]
pub struct File {
    /// The file's name in messages.
    pub name: String,
    /// The directory that the file's relative paths start at.
    pub directory: String,
    pub text: String,
}

/// The sources of a stack's name other than its files.
#[derive(Clone, Copy, Default)]
pub struct Naming<'a> {
    /// The name from the command line, which overrides the files.
    pub given: Option<&'a Name>,
    /// The name of the directory, which applies if no file names the stack.
    pub directory: &'a str,
}

/// The content of a stack's files.
pub struct Stack {
    pub name: Name,
    /// Whether the name is only that of the directory.
    pub is_name_implied: bool,
    /// The objects for the selected project, ordered by kind and name. Kubernetes objects that name a namespace are in
    /// `namespaces` instead. At least one of the two fields has an entry.
    pub objects: Vec<StackObject>,
    /// The namespaces of Kubernetes manifests, in the order of the files.
    pub namespaces: Vec<Namespace>,
    /// What the user should know about how the files were read.
    pub notes: Vec<String>,
}

/// The kinds of YAML files that users apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// A stack file, Kubernetes manifests, or both.
    Roost,
    /// A Compose file.
    Compose,
}

/// Tells the format of a file by its top-level keys. Invalid YAML is an error.
pub fn detect_format(text: &str, file_name: &str) -> Result<Format> {
    let documents = kubernetes::parse(text, file_name, &mut Budget::default())?;
    let is_compose = |document: &Node| document.get("services").or(document.get("include")).is_some();
    Ok(if documents.iter().any(is_compose) { Format::Compose } else { Format::Roost })
}

/// Reads the Kubernetes manifests of the files. Also returns the files that must be read as stack files.
fn read_manifests(files: &[File]) -> Result<(Manifests, Vec<&File>)> {
    let (mut manifests, mut budget, mut others) = (Manifests::default(), Budget::default(), Vec::new());
    if files.iter().any(|file| file.text.contains("apiVersion") || file.text.contains("kind")) {
        for file in files {
            let is_readable = file.text.len() <= FILE_BYTES_MAX && !file.text.trim().is_empty();
            let documents = if is_readable { kubernetes::parse(&file.text, &file.name, &mut budget)? } else { Vec::new() };
            documents.iter().filter(|document| is_manifest(document)).try_for_each(|document| manifests.add(document))?;
            others.extend((!is_readable || !documents.iter().all(is_manifest)).then_some(file));
        }
    }
    // A file that has only comments is accepted only among manifests.
    let others = if manifests.count == 0 { files.iter().collect() } else { others };
    Ok((manifests, others))
}

/// Reads the files of one stack.
pub fn load(files: &[File], naming: Naming, host: &dyn Host) -> Result<Stack> {
    let (manifests, files) = read_manifests(files)?;
    let (mut budget, mut documents) = (Budget::default(), Vec::new());
    for file in files {
        let own = parse(&file.text, &file.name, &mut budget)?.into_iter().filter(|document| !is_manifest(document));
        documents.extend(own.map(|document| (file, document)));
    }
    let is_name_implied = naming.given.is_none() && documents.iter().all(|(_, document)| document.get(NAME_KEY).is_none());
    let name = stack_name(documents.iter().map(|(_, document)| document), naming)?;
    let mut loader = Loader { stack: &name, objects: BTreeMap::new(), uploads: Uploads::new(&name) };
    for (file, document) in &documents {
        loader.add_document(document, &mut Sources { host, directory: &file.directory, budget: &mut budget })?;
    }
    let Loader { objects: declared, uploads: Uploads { mut objects, notes, .. }, .. } = loader;
    // The settings of a declared volume win over those of the directory that has its name.
    objects.extend(declared);
    objects.extend(manifests.objects.into_iter().map(|object| (object.reference(), object)));
    if objects.is_empty() && manifests.namespaces.is_empty() {
        let error = Error::failed(format!("the files of stack {name} define no objects, so nothing was changed"));
        return Err(error.hint(format!("to remove the whole stack: roost stack delete {name}")));
    }
    Ok(Stack { name, is_name_implied, objects: objects.into_values().collect(), namespaces: manifests.namespaces, notes })
}

/// Reads a file that holds one pod, with the keys that a job's pod has in a stack file. Its containers restart always, unless
/// they say otherwise or are meant to end.
pub fn parse_pod(text: &str, file_name: &str) -> Result<PodTemplate> {
    let mut budget = Budget::default();
    let documents = parse(text, file_name, &mut budget)?;
    if let Some(node) = documents.iter().find(|document| document.get("apiVersion").is_some()) {
        return Err(node.at.error("this is a Kubernetes manifest").hint("to run it: roost apply -f FILE"));
    }
    let [node] = documents.as_slice() else {
        return Err(Position::new(&Arc::from(file_name), 1, 1).error("the file must have exactly one YAML document"));
    };
    let sources = &mut Sources { host: &MemoryHost::default(), directory: ".", budget: &mut budget };
    let mut spec = read_workload(node, &shape::pod(), "the pod", sources)?;
    pods::expand(&mut spec, Owner { kind: ObjectKind::Job, stack: None });
    let template: PodTemplate =
        api::json::from_value(spec["template"].take()).map_err(|error| invalid(node, "the pod", &error))?;
    for (container, node) in template.containers.iter().zip(container_nodes(node)) {
        if let Some(index) = container.mounts.iter().position(|mount| is_relative(&mount.source)) {
            let error = node.position(&["mounts", &index.to_string()]).error("only a stack can mount a relative path");
            return Err(error.hint("use a config or a volume, or write a stack file for roost apply"));
        }
    }
    Ok(template)
}

/// Parses the documents of a file, of which there must be at least one.
fn parse(text: &str, file_name: &str, budget: &mut Budget) -> Result<Vec<Node>> {
    let name = Arc::from(file_name);
    let start = Position::new(&name, 1, 1);
    if text.len() > FILE_BYTES_MAX {
        return Err(start.error(format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    budget.add_file(&start)?;
    budget.add_text(text.len(), &start)?;
    let documents = yaml::parse_untyped(text, &name, budget)?;
    if documents.is_empty() {
        return Err(start.error("the file is empty, so nothing was changed"));
    }
    for document in &documents {
        values::mapping(document, "the file")?;
    }
    Ok(documents)
}

fn stack_name<'a>(documents: impl Iterator<Item = &'a Node>, naming: Naming) -> Result<Name> {
    let mut declared: Option<(Name, &Node)> = None;
    for node in documents.filter_map(|document| document.get(NAME_KEY)) {
        let name = values::name(node.text().ok_or_else(|| node.wrong_type(NAME_KEY, "a name"))?, node)?;
        if let Some((first, other)) = declared.as_ref().filter(|(first, _)| *first != name) {
            let error = node.at.error(format!("the stack is called {name} here, but {first} at {}", other.at));
            return Err(error.hint("apply the files of each stack separately"));
        }
        declared = Some((name, node));
    }
    let from_directory = || uploads::reduce_to_name(naming.directory, NAME_MAX).parse::<Name>().ok();
    let name = naming.given.cloned().or(declared.map(|(name, _)| name)).or_else(from_directory);
    name.ok_or_else(|| Error::usage("the stack has no name").hint("add the line \"stack: NAME\" to a file, or use --stack"))
}

fn invalid(node: &Node, subject: &str, error: &serde_json::Error) -> Error {
    node.at.error(format!("{subject} is invalid: {}", sanitise_message(error.to_string())))
}

/// Returns the nodes in which the containers of a pod are written.
fn container_nodes(pod: &Node) -> &[Node] {
    pod.get("containers").map_or(std::slice::from_ref(pod), Node::items)
}

/// Reads a record that includes a pod, and checks that the pod is either flat or has a list of containers.
fn read_workload(node: &Node, record: &Record, subject: &str, sources: &mut Sources) -> Result<Value> {
    let spec = values::record(node, record, subject, sources)?;
    let Some(containers) = node.get("containers") else { return Ok(spec) };
    if containers.items().is_empty() {
        return Err(containers.at.error("a pod needs at least one container"));
    }
    match spec["template"][MAIN].as_object().and_then(|own| own.keys().next()) {
        Some(key) => Err(node.position(&[key.as_str()]).error(format!("{key} belongs to one of the items of containers"))),
        None => Ok(spec),
    }
}

/// The objects that have been read so far.
struct Loader<'a> {
    stack: &'a Name,
    objects: BTreeMap<ObjectRef, StackObject>,
    uploads: Uploads<'a>,
}

impl Loader<'_> {
    fn add_document(&mut self, document: &Node, sources: &mut Sources) -> Result<()> {
        for (key, node) in document.entries().filter(|(key, _)| *key != NAME_KEY && !key.starts_with(EXTENSION_PREFIX)) {
            let Some(section) = sections().iter().find(|section| section.key == key.as_str()) else {
                return Err(unknown_section(key, node));
            };
            for (name, body) in values::mapping(node, key)?.entries() {
                let object = self.read_object(section, name, body, sources)?;
                if let Some(first) = self.objects.insert(object.reference(), object) {
                    let place = first.source.unwrap_or_default();
                    return Err(body.at.error(format!("{} {name} is already defined at {place}", section.kind)));
                }
                if self.objects.len() + self.uploads.objects.len() > MAX_OBJECTS {
                    return Err(body.at.error(format!("a stack has at most {MAX_OBJECTS} objects, including uploaded files")));
                }
            }
        }
        Ok(())
    }

    fn read_object(&mut self, section: &Section, name: &str, node: &Node, sources: &mut Sources) -> Result<StackObject> {
        // The manager checks the host name of a site.
        if !matches!(section.kind, ObjectKind::Volume | ObjectKind::Site) {
            values::name(name, node)?;
        } else if section.kind == ObjectKind::Volume && !is_volume_name(name) {
            return Err(node.at.error(format!("{} is not a volume's name: use letters, digits and ._-", node.at.quote(name))));
        }
        let subject = format!("{} {name}", section.kind);
        let mut spec = read_workload(node, &section.record, &subject, sources)?;
        if section.has_pod() {
            pods::expand(&mut spec, Owner { kind: section.kind, stack: Some(self.stack) });
            let containers = spec["template"]["containers"].as_array_mut().into_iter().flatten();
            for (container, node) in containers.zip(container_nodes(node)) {
                self.uploads.replace_mounts(container, node, sources)?;
            }
        }
        let [labels, annotations] = [LABELS, ANNOTATIONS].map(|key| {
            let pairs =
                pods::take(&mut spec, key).and_then(|pairs| api::json::from_value::<BTreeMap<String, String>>(pairs).ok());
            pairs.unwrap_or_default()
        });
        let spec = (section.complete)(spec).map_err(|error| invalid(node, &subject, &error))?;
        Ok(StackObject { labels, annotations, source: Some(node.at.to_string()), ..StackObject::new(section.kind, name, spec) })
    }
}

fn unknown_section(key: &str, node: &Node) -> Error {
    let error = node.at.error(format!("the file has the unknown key {}", node.at.quote(key)));
    match key {
        "name" => error.did_you_mean(&["stack"]),
        "services" | "include" => error.hint("a stack has either Compose files or stack files, not both"),
        "shares" | "pools" => error.hint("shares and pools are not part of stacks; see: roost share add, roost pool add"),
        _ => error.suggest(key, sections().iter().map(|section| section.key).chain([NAME_KEY])),
    }
}
