//! Evaluates the JSONPath of a printer column: fields, indices, slices, wildcards, descent and filters.

use std::cmp::Ordering;

use serde_json::Value;

use crate::table::format::{entries, items};

/// The most values that one step may select, which bounds repeated descent.
const MAX_MATCHES: usize = 10_000;

/// Returns the first value that a path selects. A malformed path selects nothing.
pub(super) fn first<'a>(mut path: &str, root: &'a Value) -> Option<&'a Value> {
    let mut found = vec![root];
    while !path.is_empty() && !found.is_empty() {
        if let Some(rest) = path.strip_prefix('[') {
            // A filter ends at the first such pair, so filters cannot nest.
            let (inner, rest) = rest.split_once(if rest.starts_with("?(") { ")]" } else { "]" })?;
            found = found.into_iter().flat_map(|value| subscript(inner.trim(), value)).collect();
            path = rest;
        } else if path.starts_with("..") {
            std::mem::take(&mut found).into_iter().for_each(|value| descend(value, &mut found));
            path = &path[1..];
        } else {
            let (name, rest) = split_name(path.strip_prefix('.')?);
            found = match name.as_str() {
                "" => found,
                "*" => found.into_iter().flat_map(children).collect(),
                name => found.into_iter().filter_map(|value| value.get(name)).collect(),
            };
            path = rest;
        }
        found.truncate(MAX_MATCHES);
    }
    found.first().copied()
}

/// Splits off a field's name, in which a backslash escapes a dot.
fn split_name(path: &str) -> (String, &str) {
    let end = path.match_indices(['.', '[']).map(|(at, _)| at).find(|at| !path[..*at].ends_with('\\'));
    let (name, rest) = path.split_at(end.unwrap_or(path.len()));
    (name.trim().replace('\\', ""), rest)
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    items(value).chain(entries(value).map(|(_, child)| child))
}

fn descend<'a>(value: &'a Value, found: &mut Vec<&'a Value>) {
    if found.len() < MAX_MATCHES {
        found.push(value);
        children(value).for_each(|child| descend(child, found));
    }
}

fn unquote(text: &str) -> Option<&str> {
    text.strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])
}

fn subscript<'a>(inner: &str, value: &'a Value) -> Vec<&'a Value> {
    if let Some(filter) = inner.strip_prefix("?(") {
        return items(value).filter(|item| accepts(filter, item) == Some(true)).collect();
    }
    if let Some(name) = unquote(inner) {
        return value.get(name.replace('\\', "")).into_iter().collect();
    }
    let list = value.as_array().map(Vec::as_slice).unwrap_or_default();
    let index = |text: &str| match text.strip_prefix('-') {
        Some(back) => list.len().checked_sub(back.parse().ok()?),
        None => text.parse().ok(),
    };
    match inner.split_once(':') {
        _ if inner == "*" => list.iter().collect(),
        Some((start, end)) => list.iter().take(index(end).unwrap_or(list.len())).skip(index(start).unwrap_or(0)).collect(),
        None => inner.split(',').find_map(|one| list.get(index(one.trim())?)).into_iter().collect(),
    }
}

/// Evaluates a filter such as `@.type=="Ready"`. One without an operator tests that the field exists.
fn accepts(filter: &str, item: &Value) -> Option<bool> {
    const SIGNS: [char; 4] = ['=', '!', '<', '>'];
    let operand = |text: &str| match text.strip_prefix('@') {
        Some(path) => first(path, item).cloned(),
        None => unquote(text).map(Value::from).or_else(|| serde_json::from_slice(text.as_bytes()).ok()),
    };
    let Some((left, rest)) = filter.find(SIGNS).map(|at| filter.split_at(at)) else {
        return Some(operand(filter.trim()).is_some());
    };
    let (operator, right) = rest.split_at(rest.len() - rest.trim_start_matches(SIGNS).len());
    let order = match (operand(left.trim())?, operand(right.trim())?) {
        (Value::String(left), Value::String(right)) => left.cmp(&right),
        (Value::Bool(left), Value::Bool(right)) => left.cmp(&right),
        (left, right) => left.as_f64()?.partial_cmp(&right.as_f64()?)?,
    };
    Some(match order {
        Ordering::Less => matches!(operator, "<" | "<=" | "!="),
        Ordering::Equal => matches!(operator, "==" | "<=" | ">="),
        Ordering::Greater => matches!(operator, ">" | ">=" | "!="),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_path_selects_its_first_match() {
        let object = json!({"a.b/c": 1, "list": [{"type": "A", "n": 2}, {"type": "B", "n": 3, "on": true}]});
        for (paths, expected) in [
            (&[r".a\.b/c", r".['a\.b/c']"][..], Some(1)),
            (&[".list[0].n", ".list[*].n", "..n", ".list.*.n", ".list[?(@.type != 'B')].n"], Some(2)),
            (&[".list[-1:].n", r#".list[?(@.type=="B")].n"#, ".list[?(@.n>2)].n", ".list[?(@.on)].n"], Some(3)),
            (&[".none", ".list[2].n", ".list[-3].n", ".list[?(@.n", ".list[0]é"], None),
        ] {
            for path in paths {
                assert_eq!(first(path, &object).cloned(), expected.map(Value::from), "{path}");
            }
        }
    }
}
