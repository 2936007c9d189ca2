//! Converts between the two forms of settings such as `environment`: a mapping, and a list of `KEY=VALUE`.

use crate::{
    limits::HOST_BYTES_MAX,
    yaml::{Map, Node, Tag, Value},
};
use api::Result;

/// Rewrites the list form to a mapping. An item without `=` gets a null value, and the last item with a key wins.
pub fn to_mapping(node: &mut Node) -> Result<()> {
    let Value::List(items) = &node.value else { return Ok(()) };
    let mut map = Map::new();
    for item in items {
        let text = item.text().ok_or_else(|| item.wrong_type("this item", "a string such as KEY=VALUE"))?;
        let (key, value) = text.split_once('=').map_or((text, Value::Null), |(key, value)| (key, value.into()));
        map.insert(key.to_owned(), Node::new(value, &item.at));
    }
    node.value = Value::Map(map);
    Ok(())
}

/// Rewrites a mapping to the list form. A host name with a list of addresses gives one item for each.
pub fn to_list(node: &mut Node) -> Result<()> {
    let Value::Map(map) = &node.value else { return Ok(()) };
    let mut items = Vec::new();
    for (key, entry) in map.iter().filter(|(_, entry)| entry.tag != Tag::Reset) {
        let values = match &entry.value {
            Value::List(values) if key.len() <= HOST_BYTES_MAX => values,
            _ => std::slice::from_ref(entry),
        };
        for value in values {
            let text = match value.scalar_text() {
                Some(text) => format!("{key}={text}"),
                None if value.is_null() => key.clone(),
                None => return Err(value.wrong_type(&value.at.quote(key), "a string")),
            };
            items.push(Node::new(Value::Text(text), &value.at));
        }
    }
    node.value = Value::List(items);
    Ok(())
}

/// The key of an item in the list form.
pub fn key(item: &str) -> &str {
    item.split_once('=').map_or(item, |(key, _)| key)
}
