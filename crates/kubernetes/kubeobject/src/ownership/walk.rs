//! Lists, compares, merges and removes the parts of an object that managers can own separately.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{layout::Layout, set::FieldSet};
use crate::{
    failure::{Failure, Result},
    quantity,
};

/// Returns the known fields or the items of a value by their steps, or `None` if the value is owned as a whole.
fn parts<'a>(node: Layout<'a>, value: &'a Value) -> Option<BTreeMap<String, (Layout<'a>, &'a Value)>> {
    match value {
        Value::Object(map) if node.divides_fields() => {
            Some(map.iter().filter_map(|(name, value)| Some((format!("f:{name}"), (node.field(name)?, value)))).collect())
        }
        Value::Array(items) if node.divides_items() => {
            items.iter().map(|item| Some((node.item_step(item), (node.items()?, item)))).collect()
        }
        _ => None,
    }
}

/// Returns the paths that a manager owns by applying a value.
pub(super) fn specified(node: Layout, value: &Value) -> FieldSet {
    let Some(parts) = parts(node, value) else { return FieldSet::new(true) };
    let mut set = FieldSet::new(value.as_object().is_some_and(Map::is_empty));
    for (step, (child, part)) in parts {
        let mut below = specified(child, part);
        below.is_member |= value.is_array() || !node.declares(&step[2..]);
        set.insert(step, below);
    }
    set
}

/// Returns the paths of `new` that are missing from `old` or have another value there.
pub(super) fn changed(node: Layout, old: Option<&Value>, new: &Value) -> FieldSet {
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

/// Merges an applied value into the live one, which is null if it is missing. `owned` has the paths that will have an owner.
pub(super) fn merge(node: Layout, live: &Value, applied: &Value, owned: Option<&FieldSet>) -> Result<Value> {
    match applied {
        Value::Null if matches!(node, Layout::Custom { .. }) && !owned.is_some_and(FieldSet::has_children) => Ok(Value::Null),
        // Otherwise null counts as an empty list or object, so the parts of other managers stay.
        Value::Null if (live.is_object() && node.divides_fields()) || (live.is_array() && node.divides_items()) => {
            Ok(live.clone())
        }
        Value::Object(map) if node.divides_fields() => {
            let mut merged = live.as_object().cloned().unwrap_or_default();
            for (name, value) in map {
                let Some(child) = node.field(name) else { continue };
                let owned = owned.and_then(|owned| owned.child(&format!("f:{name}")));
                merged.insert(name.clone(), merge(child, &live[name], value, owned)?);
            }
            Ok(Value::Object(merged))
        }
        Value::Array(items) if node.divides_items() => {
            merge_list(node, live.as_array().map(Vec::as_slice).unwrap_or_default(), items, owned)
        }
        _ => Ok(applied.clone()),
    }
}

/// Merges two lists. The applied items keep their order, and the others stay after the applied item that preceded them.
fn merge_list(list: Layout, live: &[Value], applied: &[Value], owned: Option<&FieldSet>) -> Result<Value> {
    let mut positions = BTreeMap::new();
    for (index, item) in applied.iter().enumerate() {
        if positions.insert(list.item_step(item), index).is_some() {
            let step = list.item_step(item);
            return Err(Failure::bad_request(format!("an applied list has duplicate entries for key {:.400}", &step[2..])));
        }
    }
    let live: Vec<_> = live.iter().map(|item| (positions.get(&list.item_step(item)).copied(), item)).collect();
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
        let owned = owned.and_then(|owned| owned.child(&list.item_step(item)));
        merged.push(match list.items() {
            Some(node) => merge(node, shared.get(&index).copied().unwrap_or(&Value::Null), item, owned)?,
            None => item.clone(),
        });
    }
    merged.extend(remaining.filter(|(position, _)| position.is_none()).map(|(_, item)| item.clone()));
    Ok(Value::Array(merged))
}

/// Removes the parts that are in `previous` and that no manager owns any more, together with the defaults inside them.
pub(super) fn prune(node: Layout, value: &mut Value, previous: &FieldSet, owned: &FieldSet) {
    let nothing = FieldSet::default();
    match value {
        Value::Object(map) if node.divides_fields() => map.retain(|name, part| {
            let step = format!("f:{name}");
            let (Some(child), Some(previous)) = (node.field(name), previous.child(&step)) else { return true };
            let Some(owned) = owned.child(&step) else { return false };
            prune(child, part, previous, owned);
            true
        }),
        Value::Array(items) if node.divides_items() => items.retain_mut(|item| {
            let step = node.item_step(item);
            let (Some(child), Some(previous)) = (node.items(), previous.child(&step)) else { return true };
            let owned = owned.child(&step).unwrap_or(&nothing);
            prune(child, item, previous, owned);
            // Owning a field of an item does not keep the item.
            owned.is_member || !previous.is_member
        }),
        _ => {}
    }
}
