//! Converts pods between their JSON in files and in the API, where that takes more than moving a field.
//!
//! In files, the only container is at `template.main`, a container has the lists `configs` and `secrets`, and the defaults of
//! `restart` and `stack` depend on the rest of the pod.

use api::{Name, object::ObjectKind};
use serde_json::{Value, json};

/// The name of a pod's only container, and its key in the JSON of a file.
pub const MAIN: &str = "main";
/// The lists of a container that abbreviate the start of its `files`, each with the kind of its sources.
const FILE_LISTS: [(&str, &str); 2] = [("configs", "config"), ("secrets", "secret")];

/// What a pod belongs to.
#[derive(Clone, Copy)]
pub struct Owner<'a> {
    pub kind: ObjectKind,
    pub stack: Option<&'a Name>,
}

/// Removes a key from a JSON object, and returns its value.
pub fn take(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}

/// Removes a key from a JSON object, and returns the items of its list.
pub fn take_list(object: &mut Value, key: &str) -> Vec<Value> {
    if let Some(Value::Array(items)) = take(object, key) { items } else { Vec::new() }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Converts the JSON of a job or container from the form of files to that of the API.
pub fn expand(spec: &mut Value, owner: Owner) {
    let mut containers = take_list(&mut spec["template"], "containers");
    if let Some(mut main) = take(&mut spec["template"], MAIN) {
        main["name"] = json!(MAIN);
        containers.push(main);
    }
    let policies = default_restarts(spec, &containers, owner);
    for (container, policy) in containers.iter_mut().zip(policies) {
        let files = ["configs", "secrets", "files"].map(|key| take_list(container, key)).concat();
        container["files"] = Value::Array(files);
        if container.get("restart").is_none() {
            container["restart"] = json!(policy);
        }
    }
    let template = &mut spec["template"];
    template["containers"] = Value::Array(containers);
    if template.get("stack").is_none() {
        template["stack"] = default_scope(template, owner);
    }
}

/// Reverses [`expand`].
pub fn abbreviate(spec: &mut Value, owner: Owner) {
    let mut containers = take_list(&mut spec["template"], "containers");
    let policies = default_restarts(spec, &containers, owner);
    for (container, policy) in containers.iter_mut().zip(policies) {
        split_files(container);
        let own = take(container, "restart").unwrap_or_else(|| json!("no"));
        if own != policy {
            container["restart"] = own;
        }
    }
    let template = &mut spec["template"];
    let scope = take(template, "stack").unwrap_or_default();
    // Without a stack's name, a pod that waits for others states its scope, because it cannot know the default.
    let is_unknown = owner.stack.is_none() && !items(&template["after"]).is_empty();
    if is_unknown || scope != default_scope(template, owner) {
        template["stack"] = scope;
    }
    match containers.as_slice() {
        [only] if only["name"] == MAIN && items(&only["after"]).is_empty() => template[MAIN] = only.clone(),
        _ => template["containers"] = Value::Array(containers),
    }
}

/// Returns the default restart policy of each container. As with `roost job add`, the instances of a job keep running, unless they
/// are meant to end.
fn default_restarts(spec: &Value, containers: &[Value], owner: Owner) -> Vec<&'static str> {
    let keeps_running = owner.kind == ObjectKind::Job && spec["task"].is_null() && spec["schedule"].is_null();
    let dependencies = containers.iter().flat_map(|container| items(&container["after"]));
    let awaited: std::collections::BTreeSet<&str> =
        dependencies.filter(|after| after["is"] == "completed").filter_map(|after| after["name"].as_str()).collect();
    let ends = |container: &Value| {
        container["init_container"] == true || container["name"].as_str().is_some_and(|name| awaited.contains(name))
    };
    containers.iter().map(|container| if keeps_running && !ends(container) { "always" } else { "no" }).collect()
}

/// Returns a pod's default scope. The planner orders upgrades only for pods that have one. Other pods get none, so that their
/// templates equal those made by the command line and a stack can adopt them without a restart.
fn default_scope(template: &Value, owner: Owner) -> Value {
    owner.stack.filter(|_| !items(&template["after"]).is_empty()).map_or(Value::Null, |name| json!({"name": name}))
}

/// Moves the leading files that have a short form to `configs` and `secrets`. The order of files is part of the template.
fn split_files(container: &mut Value) {
    let mut files = take_list(container, "files");
    for (key, kind) in FILE_LISTS {
        let is_short = |file: &&Value| {
            let has_only_path_and_source = file.as_object().is_some_and(|fields| fields.len() == 2);
            has_only_path_and_source
                && file["from"][kind].is_string()
                && file["path"].as_str().is_some_and(|path| path.starts_with('/'))
        };
        let count = files.iter().take_while(is_short).count();
        if count > 0 {
            container[key] = files.drain(..count).collect();
        }
    }
    if !files.is_empty() {
        container["files"] = Value::Array(files);
    }
}
