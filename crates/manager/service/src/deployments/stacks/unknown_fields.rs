//! Finds misspelt fields in the spec of a job or container.
//!
//! Their types cannot deny unknown fields, because the store, the agents and released routes share them across versions. A field is
//! unknown if the parsed value lacks it, and if parsing gives the same value whatever the field contains.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

/// Returns the path of the first field of `given` that parsing has ignored, such as `template/atachments`. `parsed` is the result
/// of parsing it.
pub(super) fn find<T: DeserializeOwned + Serialize>(given: &Value, parsed: &T) -> Option<String> {
    let kept = api::json::to_value(parsed).ok()?;
    // A known field is also missing from `kept` if it has its default value, but no such field accepts this value.
    let is_ignored = |pointer: &str| {
        let mut probe = given.clone();
        probe.pointer_mut(pointer).into_iter().for_each(|field| *field = json!([[[-0.5]]]));
        api::json::from_value::<T>(&probe).is_ok_and(|again| api::json::to_value(again).is_ok_and(|again| again == kept))
    };
    let found = first_field(given, "", &|pointer| kept.pointer(pointer).is_none() && is_ignored(pointer))?;
    Some(found.trim_start_matches('/').to_owned())
}

/// Returns the JSON pointer of the first field below `value` that matches. `at` is the pointer of `value` itself.
fn first_field(value: &Value, at: &str, matches: &impl Fn(&str) -> bool) -> Option<String> {
    match value {
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            let pointer = format!("{at}/{}", key.replace('~', "~0").replace('/', "~1"));
            if matches(&pointer) { Some(pointer) } else { first_field(field, &pointer, matches) }
        }),
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(index, item)| first_field(item, &format!("{at}/{index}"), matches))
        }
        _ => None,
    }
}
