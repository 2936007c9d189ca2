//! Rewrites the alternative forms of a setting to one form.
//!
//! [`expand`] runs on each file, so that files merge in the long syntax. [`coerce`] runs once on the merged tree. Both leave a
//! node of an unexpected type alone, and the model reports it.

mod coerce;
mod command;
mod mounts;
pub mod pairs;
pub mod paths;
mod ports;

pub use coerce::coerce;

use crate::{
    context::Context,
    yaml::{Map, Node, Value},
};
use api::Result;

/// A function that rewrites one node in place.
type Rewrite = fn(&mut Node) -> Result<()>;

/// The rewrites of each service, in order.
const SERVICE: &[(&str, Rewrite)] = &[
    ("build", |node| text_to_mapping(node, "context")),
    ("build.additional_contexts", additional_contexts),
    ("build.provenance|sbom", scalar_to_text),
    ("build.secrets.*", |node| text_to_mapping(node, "source")),
    ("build.ssh", pairs::to_mapping),
    ("configs|secrets.*", |node| text_to_mapping(node, "source")),
    ("depends_on", depends_on),
    ("develop.watch.*.ignore|include", text_to_list),
    ("devices.*", mounts::device),
    ("dns|env_file|label_file", text_to_list),
    ("dns", drop_empty_items),
    ("env_file.*", |node| text_to_mapping(node, "path")),
    ("extends", |node| text_to_mapping(node, "service")),
    ("gpus", gpus),
    ("models|networks", |node| names_to_mapping(node, &|_| Value::Null)),
];

/// Rewrites the short syntax of one file to the long syntax.
pub fn expand(root: &mut Node, context: &mut Context) -> Result<()> {
    root.each("services.*", &mut |service| {
        SERVICE.iter().try_for_each(|(pattern, rewrite)| service.each(pattern, &mut |node| rewrite(node)))?;
        service.each("ports", &mut |node| ports::expand(node, context))?;
        service.each("volumes.*", &mut |node| mounts::volume(node).or_else(|error| keep_if_variable(node, error, context)))
    })?;
    root.each("configs|networks|secrets|volumes.*", &mut |resource| external_name(resource, context))
}

/// Ignores the error of a short form that still contains a variable, because interpolation is turned off.
fn keep_if_variable(node: &Node, error: api::Error, context: &Context) -> Result<()> {
    if !context.interpolate && node.text().is_some_and(|text| text.contains('$')) { Ok(()) } else { Err(error) }
}

pub fn text_to_mapping(node: &mut Node, key: &str) -> Result<()> {
    if let Some(text) = node.text() {
        node.value = Node::mapping([(key, text.into())], &node.at).value;
    }
    Ok(())
}

pub fn text_to_list(node: &mut Node) -> Result<()> {
    if let Some(text) = node.text() {
        node.value = Value::List(vec![Node::new(text.into(), &node.at)]);
    }
    Ok(())
}

fn scalar_to_text(node: &mut Node) -> Result<()> {
    if let Some(text) = node.scalar_text() {
        node.value = Value::Text(text);
    }
    Ok(())
}

fn drop_empty_items(node: &mut Node) -> Result<()> {
    if let Value::List(items) = &mut node.value {
        items.retain(|item| item.text() != Some(""));
    }
    Ok(())
}

fn names_to_mapping(node: &mut Node, value: &dyn Fn(&Node) -> Value) -> Result<()> {
    if let Value::List(items) = &node.value {
        let name = |item: &Node| item.text().map(str::to_owned).ok_or_else(|| item.wrong_type("a name", "a string"));
        let entries = items.iter().map(|item| Ok((name(item)?, Node::new(value(item), &item.at))));
        node.value = Value::Map(entries.collect::<Result<Map>>()?);
    }
    Ok(())
}

fn depends_on(node: &mut Node) -> Result<()> {
    let settings = [("condition", "service_started".into()), ("required", Value::Bool(true))];
    names_to_mapping(node, &|item| Node::mapping(settings.clone(), &item.at).value)
}

fn additional_contexts(node: &mut Node) -> Result<()> {
    match node.items().iter().find(|item| item.text().is_some_and(|text| !text.contains(['=', '$']))) {
        Some(item) => Err(item.at.error("an additional context must be written as NAME=LOCATION")),
        None => pairs::to_mapping(node),
    }
}

fn gpus(node: &mut Node) -> Result<()> {
    if node.text() == Some("all") {
        node.value = Value::List(vec![Node::mapping([("count", "all".into())], &node.at)]);
    }
    Ok(())
}

/// Rewrites the old form `external: {name: x}`.
fn external_name(resource: &mut Node, context: &mut Context) -> Result<()> {
    let Some(external) = resource.get_mut("external").filter(|external| external.map().is_some()) else { return Ok(()) };
    let name = external.remove("name");
    external.value = Value::Bool(true);
    let Some(name) = name else { return Ok(()) };
    context.warn(&name.at, "external.name is deprecated; write name and external: true instead".to_owned());
    if resource.get("name").is_some_and(|own| own.value != name.value) {
        return Err(name.at.error("name and external.name differ; keep only name"));
    }
    resource.set_default("name", name.value);
    Ok(())
}
