//! Strategic merge patches: their directives, and the order of merged lists.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::{
    failure::{Failure, Result},
    schema::Node,
};

const PATCH: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const ORDER_PREFIX: &str = "$setElementOrder/";
const DELETE_PREFIX: &str = "$deleteFromPrimitiveList/";
/// The maximum number of times that one list of a patch names the same item. Each time costs a pass over the item.
const MAX_REPEATS: usize = 8;

type Object = Map<String, Value>;
/// The index of the first item with each identity.
type Positions = BTreeMap<String, usize>;

pub(super) fn merge(node: Option<Node>, target: &mut Value, patch: &Value) -> Result<()> {
    match (target, patch, directive(patch)?) {
        (target, _, Some(Directive::Delete)) => *target = Value::Object(Map::new()),
        (Value::Object(target), Value::Object(patch), None) => merge_object(node, target, patch)?,
        (target, _, _) => *target = without_directives(patch),
    }
    Ok(())
}

enum Directive {
    Delete,
    Replace,
}

fn directive(patch: &Value) -> Result<Option<Directive>> {
    match patch.get(PATCH).map(Value::as_str) {
        None => Ok(None),
        Some(Some("delete")) => Ok(Some(Directive::Delete)),
        Some(Some("replace")) => Ok(Some(Directive::Replace)),
        Some(_) => Err(Failure::bad_request("the directive $patch must be delete or replace")),
    }
}

fn is_directive(key: &str) -> bool {
    key == PATCH || key == RETAIN_KEYS || key.starts_with(ORDER_PREFIX) || key.starts_with(DELETE_PREFIX)
}

/// Returns the value for a part of a patch that has nothing to merge with.
fn without_directives(patch: &Value) -> Value {
    match patch {
        Value::Array(items) => items.iter().filter(|item| item.get(PATCH).is_none()).map(without_directives).collect(),
        Value::Object(map) => {
            let kept = map.iter().filter(|(key, value)| !is_directive(key) && !value.is_null() && value[PATCH] != "delete");
            Value::Object(kept.map(|(key, value)| (key.clone(), without_directives(value))).collect())
        }
        _ => patch.clone(),
    }
}

fn directive_items<'a>(name: &str, value: &'a Value) -> Result<&'a Vec<Value>> {
    value.as_array().ok_or_else(|| Failure::bad_request(format!("the directive {} must be a list", name.trim_end_matches('/'))))
}

fn merge_object(node: Option<Node>, target: &mut Object, patch: &Object) -> Result<()> {
    let child = |key: &str| node.and_then(|node| node.field(key).or_else(|| node.values()));
    apply_removals(target, patch)?;
    for (key, value) in patch {
        if let Some(field) = key.strip_prefix(ORDER_PREFIX) {
            let order = directive_items(ORDER_PREFIX, value)?;
            if let (Some(Value::Array(items)), Some(list), None) =
                (target.get_mut(field), List::of(child(field)), patch.get(field))
            {
                list.merge(items, &[], Some(order))?;
            }
        } else if value.is_null() {
            target.remove(key);
        } else if !is_directive(key) {
            let is_replaced = child(key).is_some_and(Node::is_replaced);
            match (target.get_mut(key), value, List::of(child(key))) {
                (Some(Value::Array(items)), Value::Array(changes), Some(list)) => {
                    list.merge(items, changes, patch.get(&format!("{ORDER_PREFIX}{key}")).and_then(Value::as_array))?;
                }
                (Some(current), _, _) if !is_replaced => merge(child(key), current, value)?,
                (None, _, _) if value[PATCH] == "delete" => {}
                _ => {
                    target.insert(key.clone(), without_directives(value));
                }
            }
        }
    }
    Ok(())
}

/// Applies `$retainKeys` and `$deleteFromPrimitiveList`.
fn apply_removals(target: &mut Object, patch: &Object) -> Result<()> {
    if let Some(keys) = patch.get(RETAIN_KEYS) {
        let keys: BTreeSet<_> = directive_items(RETAIN_KEYS, keys)?.iter().filter_map(Value::as_str).collect();
        if patch.iter().any(|(key, value)| !value.is_null() && !is_directive(key) && !keys.contains(key.as_str())) {
            return Err(Failure::bad_request("the directive $retainKeys must list every field that the patch sets"));
        }
        target.retain(|key, _| keys.contains(key.as_str()));
    }
    for (key, value) in patch {
        let Some(field) = key.strip_prefix(DELETE_PREFIX) else { continue };
        let deleted: BTreeSet<_> = directive_items(DELETE_PREFIX, value)?.iter().map(Value::to_string).collect();
        if let Some(Value::Array(items)) = target.get_mut(field) {
            items.retain(|item| !deleted.contains(&item.to_string()));
        }
    }
    Ok(())
}

/// The schema of a list that is merged instead of replaced.
struct List {
    item: Option<Node>,
    /// The field that identifies an item. Scalars identify themselves.
    key: Option<&'static str>,
}

impl List {
    fn of(node: Option<Node>) -> Option<Self> {
        node.filter(|node| node.merges_list()).map(|node| Self { item: node.items(), key: node.merge_key() })
    }

    fn identity(&self, item: &Value) -> String {
        self.key.map_or(item, |key| &item[key]).to_string()
    }

    fn positions(&self, items: &[Value]) -> Positions {
        let mut positions = Positions::new();
        for (index, item) in items.iter().enumerate() {
            positions.entry(self.identity(item)).or_insert(index);
        }
        positions
    }

    fn merge(&self, items: &mut Vec<Value>, patch: &[Value], order: Option<&Vec<Value>>) -> Result<()> {
        let (mut deleted, mut changes) = (BTreeSet::new(), Vec::new());
        for change in patch {
            match (directive(change)?, self.key) {
                (Some(Directive::Replace), _) => {
                    *items = patch.iter().filter(|item| item.get(PATCH).is_none()).map(without_directives).collect();
                    return Ok(());
                }
                (_, Some(key)) if change.get(key).is_none() => {
                    return Err(Failure::bad_request(format!("an item in the patch lacks its list's merge key {key:?}")));
                }
                (Some(Directive::Delete), _) => {
                    deleted.insert(self.identity(change));
                }
                (None, _) => changes.push(change.clone()),
            }
        }
        let order = order.filter(|order| !order.is_empty());
        let wanted = order.unwrap_or(&changes);
        let mut remaining = wanted.iter().map(|item| self.identity(item));
        if !changes.iter().map(|change| self.identity(change)).all(|change| remaining.any(|listed| listed == change)) {
            return Err(Failure::bad_request("the directive $setElementOrder must list the patch's items in the same order"));
        }
        let length = items.len();
        items.retain(|item| !deleted.contains(&self.identity(item)));
        // With an explicit order, Kubernetes counts one new item for each deleted one as if it had been at the end of the list.
        let existing = if order.is_some() { length } else { items.len() };
        self.upsert(items, &changes)?;
        *items = self.arrange(std::mem::take(items), existing, &self.positions(wanted));
        Ok(())
    }

    /// Merges each change into the first item with its identity, or appends it.
    fn upsert(&self, items: &mut Vec<Value>, changes: &[Value]) -> Result<()> {
        let mut positions = self.positions(items);
        let mut repeats = vec![0; items.len() + changes.len()];
        for change in changes {
            let index = *positions.entry(self.identity(change)).or_insert(items.len());
            repeats[index] += 1;
            if repeats[index] > MAX_REPEATS {
                return Err(Failure::bad_request(format!("a patch can name an item of a list at most {MAX_REPEATS} times")));
            }
            match items.get_mut(index) {
                Some(item) => merge(self.item, item, change)?,
                None => items.push(without_directives(change)),
            }
        }
        Ok(())
    }

    /// Sorts the items that `wanted` names. Every other item goes before the first of them that used to follow it, or to the
    /// end. The items from the index `existing` onwards are new.
    fn arrange(&self, items: Vec<Value>, existing: usize, wanted: &Positions) -> Vec<Value> {
        let (mut named, mut others) = (Vec::new(), Vec::new());
        for (index, item) in items.into_iter().enumerate() {
            match wanted.get(&self.identity(&item)) {
                Some(rank) => named.push((*rank, index, item)),
                None => others.push((index, item)),
            }
        }
        named.sort_by_key(|(rank, _, _)| *rank);
        let (mut result, mut others) = (Vec::new(), others.into_iter().peekable());
        for (_, index, item) in named {
            while let Some((_, other)) = others.next_if(|(other, _)| index < existing && *other < index) {
                result.push(other);
            }
            result.push(item);
        }
        result.extend(others.map(|(_, item)| item));
        result
    }
}
