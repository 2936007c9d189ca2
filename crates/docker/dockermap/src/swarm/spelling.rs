//! Lets a client read back what it wrote, where the job expresses that differently, as with a rounded duration.
//!
//! A spelling is stored with a digest of the value that the job gave at the time. It stops applying when the job's value changes, so
//! the job remains the only source of what runs.

use super::ServiceSpec;
use crate::identifier;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The objects whose fields are compared one by one.
const OPENED: [&str; 3] = ["TaskTemplate", "ContainerSpec", "Healthcheck"];
/// The fields that are never stored, because they may hold passwords or are always derived.
const SKIPPED: [&str; 8] = ["Env", "Command", "Args", "Test", "Name", "Labels", "Mode", "Image"];
/// The fields that can change without a new revision of the job.
const UNREVISED: [&str; 4] = ["/Labels", "/Mode", "/UpdateConfig", "/TaskTemplate/Placement"];

/// Maps a JSON pointer to a digest and the client's value. A value without a digest always applies.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Spellings(BTreeMap<String, (Option<String>, Value)>);

fn digest(value: &Value) -> String {
    format!("{:.8}", identifier::of_text(&value.to_string()))
}

impl Spellings {
    pub fn between(derived: &ServiceSpec, written: &ServiceSpec) -> Self {
        let mut all = Self::default();
        all.compare("", &json!(derived), &json!(written));
        all
    }

    fn compare(&mut self, parent: &str, derived: &Value, written: &Value) {
        let keys = [derived, written].into_iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
        for key in keys.filter(|key| derived[key] != written[key] && !SKIPPED.contains(&key.as_str())) {
            let pointer = format!("{parent}/{key}");
            if OPENED.contains(&key.as_str()) {
                self.compare(&pointer, &derived[key], &written[key]);
            } else {
                self.0.insert(pointer, (Some(digest(&derived[key])), written[key].clone()));
            }
        }
    }

    /// Adds the fields that the job's history does not keep, for a later rollback to this spec.
    pub fn with_unrevised(mut self, spec: &ServiceSpec) -> Self {
        let spec = json!(spec);
        self.0.extend(UNREVISED.map(|pointer| (pointer.to_owned(), (None, spec.pointer(pointer).cloned().unwrap_or_default()))));
        self
    }

    pub fn apply(&self, derived: ServiceSpec) -> ServiceSpec {
        let mut spec = json!(derived);
        for (pointer, (expected, written)) in &self.0 {
            let Some((parent, key)) = pointer.rsplit_once('/') else { continue };
            let Some(fields) = spec.pointer_mut(parent).and_then(Value::as_object_mut) else { continue };
            if expected.as_ref().is_none_or(|expected| *expected == digest(fields.get(key).unwrap_or(&Value::Null))) {
                fields.remove(key);
                fields.extend((!written.is_null()).then(|| (key.to_owned(), written.clone())));
            }
        }
        serde_json::from_value(spec).unwrap_or(derived)
    }
}
