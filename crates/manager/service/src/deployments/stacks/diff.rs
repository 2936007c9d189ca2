//! Compares two forms of an object, field by field, without showing secrets.

use super::documents::{self, MANIFEST};
use api::{
    Span,
    collections::CollectMap as _,
    object::{ObjectKind, ObjectRef},
    primitives::credentials::{has_url_login, is_sensitive_name},
    resource::Kind,
    stack::{Action, FieldChange, ObjectChange, StackObject},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of characters of a value that a plan shows.
const SHOWN_MAX: usize = 120;
/// The text that stands for a secret value.
const HIDDEN: &str = "(hidden)";
/// The fields that identify an item of a list, such as a container or a mount.
const ITEM_KEYS: [&str; 4] = ["name", "path", "target", "network"];
/// The fields that hold a number of milliseconds. A plan shows their unit, because a bare number in a stack file means seconds.
const DURATION_FIELDS: [&str; 27] = [
    "autostart_delay",
    "connect_timeout",
    "deadline",
    "down_after",
    "drain_timeout",
    "every",
    "expire",
    "grace",
    "healthy_deadline",
    "hook_timeout",
    "idle_timeout",
    "interval",
    "lease",
    "min_ready",
    "monitor",
    "prove_every",
    "rpo",
    "snapshot_every",
    "snapshot_expire",
    "start_deadline",
    "start_interval",
    "start_period",
    "stop_grace",
    "timeout",
    "up_after",
    "warmup",
    "zero_after",
];

/// Returns the fields that differ between two forms of the same object.
pub(super) fn fields(before: &StackObject, after: &StackObject) -> Vec<FieldChange> {
    if after.kind == MANIFEST {
        return differences(&documents::comparable(before, after), &documents::comparable(after, before));
    }
    differences(before, after)
}

fn differences(before: &StackObject, after: &StackObject) -> Vec<FieldChange> {
    if before == after {
        return Vec::new();
    }
    let (old, new) = (flatten(&before.with_local_names()), flatten(&after.with_local_names()));
    let differs = |path: &str| old.get(path) != new.get(path);
    let paths: BTreeSet<&String> = old.keys().chain(new.keys()).filter(|path| differs(path)).collect();
    // Another image has another digest, which says nothing more.
    let is_implied = |path: &str| path.strip_suffix("image.digest").is_some_and(|pod| differs(&format!("{pod}image.name")));
    let change = |path: &String| {
        let is_hidden = documents::is_confidential(after, path);
        let text = |value: &Value| if is_hidden { HIDDEN.to_owned() } else { show(after.kind, path, value) };
        let shown = |values: &BTreeMap<String, Value>| values.get(path).map(text);
        FieldChange { path: path.clone(), before: shown(&old), after: shown(&new), restarts: false }
    };
    let mut all: Vec<_> = paths.into_iter().filter(|path| !is_implied(path)).map(change).collect();
    if all.is_empty() && before.spec != after.spec {
        let path = if after.kind == MANIFEST { "spec" } else { "template" };
        let (before, after) = (Some("(one order of a list)".to_owned()), Some("(another order)".to_owned()));
        all.push(FieldChange { path: path.to_owned(), before, after, restarts: false });
    }
    all
}

/// Compares two lists of objects. A job's count is compared only if both lists give it.
pub(super) fn lists(before: &[StackObject], after: &[StackObject]) -> Vec<ObjectChange> {
    let index = |all: &[StackObject]| all.iter().map(|one| (one.reference(), one.clone())).collect_map::<BTreeMap<_, _>>();
    let (mut old, mut new) = (index(before), index(after));
    let all: BTreeSet<ObjectRef> = old.keys().chain(new.keys()).cloned().collect();
    let compare = |object: ObjectRef| {
        let (action, fields) = match (old.remove(&object), new.remove(&object)) {
            (Some(mut old), Some(mut new)) => {
                if old.spec.get("count").is_none() || new.spec.get("count").is_none() {
                    remove_count(&mut old);
                    remove_count(&mut new);
                }
                (Action::Change, Some(fields(&old, &new)).filter(|fields| !fields.is_empty())?)
            }
            (Some(_), None) => (Action::Remove, Vec::new()),
            (None, _) => (Action::Create, Vec::new()),
        };
        Some(ObjectChange { object, action, fields, restarts: false })
    };
    all.into_iter().filter_map(compare).collect()
}

/// Removes the number of instances from a job's spec.
pub(super) fn remove_count(object: &mut StackObject) {
    if let Some(fields) = object.spec.as_object_mut().filter(|_| object.kind == ObjectKind::Job) {
        fields.remove("count");
    }
}

/// Summarises changes, as in `1 created, 2 changed`.
pub(super) fn summary(changes: &[ObjectChange]) -> String {
    let words =
        [(Action::Create, "created"), (Action::Adopt, "adopted"), (Action::Change, "changed"), (Action::Remove, "removed")];
    let counted = words.into_iter().map(|(action, word)| (changes.iter().filter(|one| one.action == action).count(), word));
    let parts: Vec<_> = counted.filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}")).collect();
    if parts.is_empty() { "no object changed".to_owned() } else { parts.join(", ") }
}

/// Returns the values of an object by their paths.
fn flatten(object: &StackObject) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for (section, entries) in [("labels", &object.labels), ("annotations", &object.annotations)] {
        all.extend(entries.iter().map(|(key, value)| (format!("{section}.{key}"), Value::from(value.as_str()))));
    }
    if object.kind == MANIFEST {
        flatten_into(&mut all, "", &documents::keyed("", &object.spec["document"]));
        flatten_into(&mut all, "digests", &object.spec["digests"]);
    } else {
        flatten_into(&mut all, "", &object.spec);
    }
    all
}

fn flatten_into(all: &mut BTreeMap<String, Value>, path: &str, value: &Value) {
    let children: Option<Vec<(&str, &Value)>> = match value {
        Value::Null => return,
        Value::Object(fields) => Some(fields.iter().map(|(key, field)| (key.as_str(), field)).collect()),
        Value::Array(items) => {
            items.iter().map(|item| Some((ITEM_KEYS.iter().find_map(|key| item[key].as_str())?, item))).collect()
        }
        _ => None,
    };
    let Some(children) = children else {
        all.insert(path.to_owned(), value.clone());
        return;
    };
    for (key, child) in children {
        let is_item_key = |field: &str| value.is_array() && ITEM_KEYS.contains(&field) && child[field] == key;
        let below = if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
        match child.as_object().filter(|fields| fields.len() > 1) {
            // The field that identifies an item is part of the path already.
            Some(fields) if value.is_array() => {
                let others = fields.iter().filter(|(field, _)| !is_item_key(field));
                others.for_each(|(field, value)| flatten_into(all, &format!("{below}.{field}"), value));
            }
            _ => flatten_into(all, &below, child),
        }
    }
}

/// Returns a value as a plan shows it.
fn show(kind: ObjectKind, path: &str, value: &Value) -> String {
    if let Some(millis) = value.as_u64().filter(|_| path.rsplit('.').next().is_some_and(|last| DURATION_FIELDS.contains(&last))) {
        return Span(millis).to_string();
    }
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    if is_secret(kind, path, &text) {
        return HIDDEN.to_owned();
    }
    if text.contains('\n') || kind == ObjectKind::Other(Kind::Config) && path == "text" {
        return format!("(text of {} bytes)", text.len());
    }
    let cut = if text.chars().count() > SHOWN_MAX { "…" } else { "" };
    api::error::printable(text.chars().take(SHOWN_MAX).chain(cut.chars()).collect::<String>())
}

/// Whether a plan hides a field's value. Plans end up in the logs of CI systems.
fn is_secret(kind: ObjectKind, path: &str, text: &str) -> bool {
    let last = path.rsplit('.').next().unwrap_or(path);
    matches!(kind, ObjectKind::Other(_) | ObjectKind::Site) && last == "value"
        || matches!(kind, ObjectKind::Other(Kind::Channel | Kind::Webhook)) && last == "url"
        || path.split_once(".env.").is_some_and(|(_, variable)| is_sensitive_name(variable))
        || has_url_login(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn changes(kind: impl Into<ObjectKind> + Copy, before: Value, after: Value) -> Vec<String> {
        let all = fields(&StackObject::new(kind, "a", before), &StackObject::new(kind, "a", after));
        let side = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
        all.iter().map(|field| format!("{}: {} > {}", field.path, side(&field.before), side(&field.after))).collect()
    }

    fn job(mut container: Value) -> Value {
        container["name"] = json!("main");
        json!({"template": {"containers": [container]}})
    }

    #[test]
    fn fields_are_named_by_their_paths() {
        let before = job(json!({"image": {"name": "a:1", "digest": "x"}, "env": {"A": "1", "B": "2"}, "command": ["a"]}));
        let after = job(json!({"image": {"name": "a:2", "digest": "y"}, "env": {"B": "2", "C": "3"}, "command": ["a", "b"]}));
        let expected = [r#"command: ["a"] > ["a","b"]"#, "env.A: 1 > -", "env.C: - > 3", "image.name: a:1 > a:2"];
        assert_eq!(changes(ObjectKind::Job, before, after), expected.map(|line| format!("template.containers.main.{line}")));
    }

    #[test]
    fn durations_are_shown_with_their_unit() {
        let health = |interval: u64, retries: u32| json!({"health": {"interval": interval, "retries": retries}});
        assert_eq!(
            changes(ObjectKind::Job, health(2000, 3), health(500, 5)),
            ["health.interval: 2s > 500ms", "health.retries: 3 > 5"]
        );
    }

    #[test]
    fn a_change_of_order_alone_is_reported() {
        let mounts = |targets: [&str; 2]| job(json!({"mounts": targets.map(|target| json!({"source": "v", "target": target}))}));
        assert_eq!(changes(ObjectKind::Job, mounts(["/a", "/b"]), mounts(["/b", "/a"])).len(), 1);
        assert_eq!(changes(ObjectKind::Job, mounts(["/a", "/b"]), mounts(["/a", "/b"])).len(), 0);
    }

    #[test]
    fn secrets_are_compared_but_not_shown() {
        let env = |text: &str| job(json!({"env": {"db_password": text, "URL": format!("postgres://app:{text}@db/shop")}}));
        let all = [
            changes(ObjectKind::Job, env("hunter2"), env("hunter3")),
            changes(Kind::Secret, json!({"value": "hunter2"}), json!({"value": "hunter3"})),
            changes(Kind::Backup, json!({"passphrase": {"value": "hunter2"}}), json!({"passphrase": {"value": "hunter3"}})),
            changes(Kind::Webhook, json!({"url": "https://a/hunter2"}), json!({"url": "https://a/hunter3"})),
        ];
        let all = all.concat();
        assert!(all.len() == 5 && all.iter().all(|line| line.ends_with(": (hidden) > (hidden)")), "{all:?}");
    }

    #[test]
    fn a_count_that_a_revision_leaves_open_is_not_a_difference() {
        let web = |spec| [StackObject::new(ObjectKind::Job, "web", spec)];
        assert_eq!(lists(&web(json!({})), &web(json!({"count": 5}))), []);
        assert_eq!(summary(&lists(&web(json!({"count": 2})), &web(json!({"count": 5})))), "1 changed");
        assert_eq!(summary(&lists(&web(json!({})), &[])), "1 removed");
    }
}
