//! Derives a committed image's configuration from that of its base. Unknown fields are preserved.

use crate::{
    error::{Error, Result},
    format::{
        digest::Digest,
        manifest::{self, KIND_LABEL},
    },
};
use model::{
    image::{ConfigChange, HistoryLine, ImageConfig, ORIGIN_LABELS},
    spec::ContainerKind,
};
use serde_json::{Map, Value, json};

type Object = Map<String, Value>;

/// Returns the base configuration with `layer` appended, if there is one, and with `change` applied. `None` means that the result
/// equals the base.
pub fn apply_changes(base: &[u8], layer: Option<&Digest>, change: &ConfigChange) -> Result<Option<Vec<u8>>> {
    let before: Object = manifest::parse(base, "the base's configuration")?;
    let mut config = before.clone();
    let execution = object(&mut config, "config")?;
    if let Some(new) = &change.execution {
        replace(execution, new);
    }
    update_labels(execution, change)?;
    let layers = list(object(&mut config, "rootfs")?, "diff_ids")?;
    let below = layers.len();
    layers.extend(layer.map(|digest| json!(digest)));
    append_history(&mut config, &change.history, below, layer.is_some())?;
    if let Some(created) = change.history.last().and_then(|line| line.created) {
        config.insert("created".to_owned(), json!(created.to_string()));
    }
    if config == before { Ok(None) } else { manifest::write(&config).map(Some) }
}

fn object<'a>(parent: &'a mut Object, key: &str) -> Result<&'a mut Object> {
    let value = parent.entry(key).or_insert(Value::Null);
    if value.is_null() {
        *value = json!({});
    }
    value.as_object_mut().ok_or_else(|| malformed(key))
}

fn list<'a>(parent: &'a mut Object, key: &str) -> Result<&'a mut Vec<Value>> {
    let value = parent.entry(key).or_insert(Value::Null);
    if value.is_null() {
        *value = json!([]);
    }
    value.as_array_mut().ok_or_else(|| malformed(key))
}

fn malformed(key: &str) -> Error {
    Error::content(format!("the base's configuration is malformed: {key} has the wrong type"))
}

/// Replaces all run-time settings that `ImageConfig` models. Other settings, such as a health check or a shell, are preserved.
fn replace(execution: &mut Object, new: &ImageConfig) {
    let set = |names: &[String]| Value::Object(names.iter().map(|name| (name.clone(), json!({}))).collect());
    let known = [
        ("User", json!(new.user)),
        ("ExposedPorts", set(&new.exposed)),
        ("Env", json!(new.env)),
        ("Entrypoint", json!(new.entrypoint)),
        ("Cmd", json!(new.command)),
        ("Volumes", set(&new.volumes)),
        ("WorkingDir", json!(new.workdir)),
        ("StopSignal", json!(new.stop_signal)),
        ("Labels", json!(new.labels)),
    ];
    for (key, value) in known {
        let empty = value == json!("") || value == json!([]) || value == json!({});
        if empty {
            execution.remove(key)
        } else {
            execution.insert(key.to_owned(), value)
        };
    }
    if new.kind == ContainerKind::System {
        let labels = execution.entry("Labels").or_insert_with(|| json!({}));
        labels[KIND_LABEL] = json!("system");
    }
}

/// Adds the new labels, and removes those that record the origin of the base image.
fn update_labels(execution: &mut Object, change: &ConfigChange) -> Result<()> {
    let labels = object(execution, "Labels")?;
    labels.retain(|key, _| !ORIGIN_LABELS.contains(&key.as_str()));
    labels.extend(change.labels.iter().map(|(key, value)| (key.clone(), json!(value))));
    if labels.is_empty() {
        execution.remove("Labels");
    }
    Ok(())
}

/// Appends `lines` to the image's history. `below` is the base's layer count, and `layer` is whether a layer is added. Tools
/// expect one history entry without `empty_layer` for each layer, so placeholders are inserted if the base has too few.
fn append_history(config: &mut Object, lines: &[HistoryLine], below: usize, layer: bool) -> Result<()> {
    if lines.is_empty() && !layer {
        return Ok(());
    }
    let invented = [HistoryLine { created_by: "roost commit".to_owned(), ..HistoryLine::default() }];
    let lines = if lines.is_empty() { &invented[..] } else { lines };
    let history = list(config, "history")?;
    let non_empty = history.iter().filter(|line| line["empty_layer"] != json!(true)).count();
    for _ in non_empty..below {
        history.insert(0, json!({"comment": "before"}));
    }
    let last = lines.len().saturating_sub(1);
    history.extend(lines.iter().enumerate().map(|(index, line)| entry(line, !(layer && index == last))));
    Ok(())
}

fn entry(line: &HistoryLine, empty: bool) -> Value {
    let mut entry = Object::new();
    for (key, text) in [("created_by", &line.created_by), ("comment", &line.comment)] {
        if !text.is_empty() {
            entry.insert(key.to_owned(), json!(text));
        }
    }
    if let Some(created) = line.created {
        entry.insert("created".to_owned(), json!(created.to_string()));
    }
    if empty {
        entry.insert("empty_layer".to_owned(), json!(true));
    }
    Value::Object(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::image::COMMIT_LABEL;

    const BASE: &[u8] = br#"{"architecture":"amd64","author":"somebody","config":{"Cmd":["/bin/run"],"Env":["A=1"],
        "Healthcheck":{"Test":["CMD","x"]},"Labels":{"roost.commit":"old","kept":"1"}},"os":"linux",
        "rootfs":{"type":"layers","diff_ids":["sha256:aa"]}}"#;

    fn new_config(layer: Option<&Digest>, change: &ConfigChange) -> Value {
        let bytes = apply_changes(BASE, layer, change).unwrap().unwrap_or_else(|| BASE.to_vec());
        serde_json::from_slice(&bytes).unwrap()
    }

    #[test]
    fn unchanged_fields_are_preserved_and_origin_labels_are_dropped() {
        let layer = Digest::compute(b"layer");
        let change = ConfigChange { labels: [(COMMIT_LABEL.to_owned(), "c1".to_owned())].into(), ..ConfigChange::default() };
        let made = new_config(Some(&layer), &change);
        assert_eq!(made["author"], "somebody");
        assert_eq!(made["config"]["Cmd"], json!(["/bin/run"]));
        assert_eq!(made["config"]["Labels"], json!({"kept": "1", "roost.commit": "c1"}));
        assert_eq!(made["rootfs"]["diff_ids"], json!(["sha256:aa", layer]));
        assert_eq!(made["history"], json!([{"comment": "before"}, {"created_by": "roost commit"}]));
    }

    #[test]
    fn execution_replaces_all_modelled_settings() {
        let execution = ImageConfig {
            kind: ContainerKind::System,
            entrypoint: vec!["/sbin/init".to_owned()],
            exposed: vec!["80/tcp".to_owned()],
            ..ImageConfig::default()
        };
        let made = new_config(None, &ConfigChange { execution: Some(execution), ..ConfigChange::default() });
        let config = &made["config"];
        assert_eq!(config["Entrypoint"], json!(["/sbin/init"]));
        assert_eq!(config["ExposedPorts"], json!({"80/tcp": {}}));
        assert_eq!(config["Labels"], json!({"roost.kind": "system"}));
        assert!(config["Cmd"].is_null() && config["Env"].is_null(), "{config}");
        assert_eq!(config["Healthcheck"], json!({"Test": ["CMD", "x"]}));
    }

    #[test]
    fn non_empty_history_entries_match_the_layers() {
        let line = |by: &str| HistoryLine { created_by: by.to_owned(), ..HistoryLine::default() };
        let layer = Digest::compute(b"layer");
        let change = ConfigChange { history: vec![line("ENV A=2"), line("RUN x")], ..ConfigChange::default() };
        let full = new_config(Some(&layer), &change);
        assert_eq!(full["history"][1], json!({"created_by": "ENV A=2", "empty_layer": true}));
        assert_eq!(full["history"][2], json!({"created_by": "RUN x"}));
        assert_eq!(new_config(None, &change)["history"][2], json!({"created_by": "RUN x", "empty_layer": true}));
        assert!(new_config(None, &ConfigChange::default())["history"].is_null(), "nothing happened");
    }
}
