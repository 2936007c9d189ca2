//! Remembers what the API has acknowledged, and checks after every commit that the store still has it.
//!
//! One field of each object is followed. A request whose outcome is unknown may take effect at any later time, so its value stays
//! acceptable for the rest of the run.

use crate::{cluster::DurableStore, os};
use serde_json::Value;
use std::collections::BTreeMap;

/// The effect that a request has on the store.
#[derive(Clone, Debug)]
pub struct Effect {
    pub key: String,
    /// The JSON pointer of the field that is followed.
    pub field: &'static str,
    /// The field's value afterwards. It is `null` if the object is deleted.
    pub value: Value,
}

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged,
    Refused,
    Unknown,
}

#[derive(Default)]
struct Expected {
    field: &'static str,
    acknowledged: Value,
    in_flight: Option<Value>,
    uncertain: Vec<Value>,
}

/// The acceptable values of all objects, by their keys in the store.
#[derive(Default)]
pub struct Expectations(BTreeMap<String, Expected>);

impl Expectations {
    /// Records that a request is being sent. Returns false, and records nothing, if another is in flight for the same object.
    pub fn begin(&mut self, effect: &Effect) -> bool {
        let expected =
            self.0.entry(effect.key.clone()).or_insert_with(|| Expected { field: effect.field, ..Expected::default() });
        let is_free = expected.in_flight.is_none();
        expected.in_flight.get_or_insert_with(|| effect.value.clone());
        is_free
    }

    /// Records the outcome of a request. Call [`Expectations::check`] next.
    pub fn end(&mut self, key: &str, outcome: Outcome) {
        let Some(expected) = self.0.get_mut(key) else { return };
        match (outcome, expected.in_flight.take()) {
            (Outcome::Acknowledged, Some(value)) => expected.acknowledged = value,
            (Outcome::Unknown, Some(value)) => expected.uncertain.push(value),
            _ => {}
        }
    }

    /// Returns the names of the objects under a prefix that are known to exist and to stay.
    pub fn existing(&self, prefix: &str) -> Vec<String> {
        let stays = |expected: &Expected| !expected.values().any(Value::is_null);
        self.0
            .iter()
            .filter(|(_, expected)| stays(expected))
            .filter_map(|(key, _)| Some(key.strip_prefix(prefix)?.to_owned()))
            .collect()
    }

    /// Fails the run if the store has a value for the key that no request accounts for.
    pub fn check(&self, store: &DurableStore, key: &str) {
        let Some(expected) = self.0.get(key) else { return };
        let found = store.get::<Value>(key).and_then(|value| value.pointer(expected.field).cloned()).unwrap_or_default();
        if !expected.values().any(|value| *value == found) {
            let (field, wanted) = (expected.field, &expected.acknowledged);
            os::fail(format!("{key} has {found} at {field}, but the last acknowledged value is {wanted}"));
        }
    }
}

impl Expected {
    fn values(&self) -> impl Iterator<Item = &Value> {
        std::iter::once(&self.acknowledged).chain(&self.in_flight).chain(&self.uncertain)
    }
}
