//! Lists, compares, merges and removes the parts of an object that managers can own separately.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::set::FieldSet;
use crate::{
    failure::{Failure, Result},
    quantity,
    schema::Node,
};

/// Whether the fields or items of a value have owners of their own.
fn is_divisible(node: Node) -> bool {
    let is_keyed = node.is_set() || node.merges_list() || !node.list_map_keys().is_empty();
    !node.is_atomic() && (is_keyed || node.values().is_some() || node.fields().next().is_some())
}

fn field(node: Node, name: &str) -> Option<Node> {
    node.field(name).or_else(|| node.values())
}

/// Returns the step that identifies an item of a list.
fn item_step(list: Node, item: &Value) -> String {
    let mut names: Vec<&str> = list.list_map_keys().iter().map(String::as_str).collect();
    if names.is_empty() {
        names.extend(list.merge_key());
    }
    if names.is_empty() {
        return format!("v:{item}");
    }
    let keys = names.into_iter().filter_map(|name| match &item[name] {
        value if name == "protocol" && value.as_str().is_none_or(str::is_empty) => Some((name.to_owned(), Value::from("TCP"))),
        Value::Null => None,
        value => Some((name.to_owned(), value.clone())),
    });
    format!("k:{}", Value::Object(keys.collect()))
}

/// Returns the known fields or the items of a value by their steps, or `None` if the value is owned as a whole.
fn parts(node: Node, value: &Value) -> Option<BTreeMap<String, (Node, &Value)>> {
    match value {
        Value::Object(map) if is_divisible(node) => {
            Some(map.iter().filter_map(|(name, value)| Some((format!("f:{name}"), (field(node, name)?, value)))).collect())
        }
        Value::Array(items) if is_divisible(node) => {
            items.iter().map(|item| Some((item_step(node, item), (node.items()?, item)))).collect()
        }
        _ => None,
    }
}

/// Returns the paths that a manager owns by applying a value.
pub(super) fn specified(node: Node, value: &Value) -> FieldSet {
    let Some(parts) = parts(node, value) else { return FieldSet::new(true) };
    let mut set = FieldSet::new(value.as_object().is_some_and(Map::is_empty));
    for (step, (child, part)) in parts {
        let mut below = specified(child, part);
        below.is_member |= value.is_array() || node.values().is_some();
        set.insert(step, below);
    }
    set
}

/// Returns the paths of `new` that are missing from `old` or have another value there.
pub(super) fn changed(node: Node, old: Option<&Value>, new: &Value) -> FieldSet {
    if old == Some(new) || (node.is_quantity() && old.map(quantity::canonical) == Some(quantity::canonical(new))) {
        return FieldSet::default();
    }
    let Some(new_parts) = parts(node, new) else { return FieldSet::new(true) };
    let old_parts = old.and_then(|old| parts(node, old)).unwrap_or_default();
    let mut set = FieldSet::new(old.is_none());
    for (step, (child, part)) in new_parts {
        let below = changed(child, old_parts.get(&step).map(|(_, old)| *old), part);
        set.insert(step, below);
    }
    set
}

/// Merges an applied value into the live one, which is null if it is missing.
pub(super) fn merge(node: Node, live: &Value, applied: &Value) -> Result<Value> {
    match applied {
        // Null counts as an empty list or object, so the parts of other managers stay.
        Value::Null if is_divisible(node) => Ok(live.clone()),
        Value::Object(map) if is_divisible(node) => {
            let mut merged = live.as_object().cloned().unwrap_or_default();
            for (name, value) in map {
                let Some(child) = field(node, name) else { continue };
                merged.insert(name.clone(), merge(child, &live[name], value)?);
            }
            Ok(Value::Object(merged))
        }
        Value::Array(items) if is_divisible(node) => {
            merge_list(node, live.as_array().map(Vec::as_slice).unwrap_or_default(), items)
        }
        _ => Ok(applied.clone()),
    }
}

/// Merges two lists. The applied items keep their order, and the others stay after the applied item that preceded them.
fn merge_list(list: Node, live: &[Value], applied: &[Value]) -> Result<Value> {
    let mut positions = BTreeMap::new();
    for (index, item) in applied.iter().enumerate() {
        if positions.insert(item_step(list, item), index).is_some() {
            let step = item_step(list, item);
            return Err(Failure::bad_request(format!("an applied list has duplicate entries for key {:.400}", &step[2..])));
        }
    }
    let live: Vec<_> = live.iter().map(|item| (positions.get(&item_step(list, item)).copied(), item)).collect();
    let shared: BTreeMap<usize, &Value> = live.iter().filter_map(|(position, item)| Some(((*position)?, *item))).collect();
    let mut remaining = live.into_iter().peekable();
    let mut merged = Vec::new();
    for (index, item) in applied.iter().enumerate() {
        let next_shared = shared.range(index..).next().map(|(position, _)| *position);
        while let Some((position, other)) = remaining.next_if(|(position, _)| position.is_none() || *position != next_shared) {
            if position.is_none() {
                merged.push(other.clone());
            }
        }
        merged.push(match list.items() {
            Some(node) => merge(node, shared.get(&index).copied().unwrap_or(&Value::Null), item)?,
            None => item.clone(),
        });
    }
    merged.extend(remaining.filter(|(position, _)| position.is_none()).map(|(_, item)| item.clone()));
    Ok(Value::Array(merged))
}

/// Removes the parts that are in `previous` and that no manager owns any more, together with the defaults inside them.
pub(super) fn prune(node: Node, value: &mut Value, previous: &FieldSet, owned: &FieldSet) {
    let nothing = FieldSet::default();
    match value {
        Value::Object(map) if is_divisible(node) => map.retain(|name, part| {
            let step = format!("f:{name}");
            let (Some(child), Some(previous)) = (field(node, name), previous.child(&step)) else { return true };
            let Some(owned) = owned.child(&step) else { return false };
            prune(child, part, previous, owned);
            true
        }),
        Value::Array(items) if is_divisible(node) => items.retain_mut(|item| {
            let step = item_step(node, item);
            let (Some(child), Some(previous)) = (node.items(), previous.child(&step)) else { return true };
            let owned = owned.child(&step).unwrap_or(&nothing);
            prune(child, item, previous, owned);
            // Owning a field of an item does not keep the item.
            owned.is_member || !previous.is_member
        }),
        _ => {}
    }
}
