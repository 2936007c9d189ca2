//! The verdict on every key of the Compose specification, and the notes and refusals that follow from it.

#[cfg(test)]
mod reference;
mod table;

use super::report::Report;
use crate::{
    Position, Project,
    yaml::{Node, Value},
};

/// What Roost does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The key works. The text, which may be empty, says what differs from Docker.
    Supported(&'static str),
    /// The key and all below it are accepted and reported. The text gives the reason.
    NoEffect(&'static str),
    /// The key and all below it are errors. The text gives the reason.
    Refused(&'static str),
}

/// Returns the path and the verdict of each key in the table.
fn rows() -> impl Iterator<Item = (String, Verdict)> {
    let of_section = |(prefix, rows): &'static table::Section| {
        rows.iter().flat_map(move |(keys, verdict)| keys.split(' ').map(move |key| (format!("{prefix}{key}"), *verdict)))
    };
    table::SECTIONS.iter().flat_map(of_section)
}

/// Reports the keys below `prefix` that have no effect or are refused, in the enabled services and the resources that they use.
pub(super) fn apply(project: &Project, prefix: &str, report: &mut Report) {
    for (path, verdict) in rows().filter(|(path, verdict)| path.starts_with(prefix) && !matches!(verdict, Verdict::Supported(_)))
    {
        let keys: Vec<&str> = path.split('.').collect();
        let [section, "*", rest @ ..] = keys.as_slice() else { continue };
        let shown = rest.iter().copied().filter(|key| *key != "*").collect::<Vec<_>>().join(".");
        let entries = project.node(&[*section]).into_iter().flat_map(Node::entries);
        for (_, entry) in entries.filter(|(name, _)| is_used(project, section, name)) {
            visit(entry, rest, &mut |node, parent| match verdict {
                // A value at its parent's position is a default, or a part of a short form.
                Verdict::NoEffect(reason) if node.at != *parent && is_set(node) => {
                    report.note(&node.at, format!("{shown} has no effect: {reason}"));
                }
                Verdict::Refused(reason) if is_set(node) => {
                    report.refuse(&node.at, format!("{shown} is not supported: {reason}"))
                }
                _ => {}
            });
        }
    }
}

fn is_used(project: &Project, section: &str, name: &str) -> bool {
    let model = &project.model;
    match section {
        "services" => model.services.contains_key(name),
        "networks" => model.networks.get(name).is_some_and(|network| !network.external),
        "volumes" => model.volumes.contains_key(name),
        "secrets" => model.secrets.contains_key(name),
        _ => model.configs.contains_key(name),
    }
}

/// Whether a value asks for anything.
fn is_set(node: &Node) -> bool {
    match &node.value {
        Value::Null | Value::Bool(false) | Value::Int(0) => false,
        Value::Text(text) => !matches!(text.as_str(), "" | "false" | "default"),
        Value::List(items) => !items.is_empty(),
        Value::Map(entries) => !entries.is_empty(),
        _ => true,
    }
}

/// Calls `found` with each node at a path below `node`, and with the position of its parent.
fn visit(node: &Node, path: &[&str], found: &mut dyn FnMut(&Node, &Position)) {
    match path {
        ["*", rest @ ..] => {
            node.items().iter().chain(node.entries().map(|(_, child)| child)).for_each(|child| visit(child, rest, found));
        }
        [key] => node.get(key).into_iter().for_each(|child| found(child, &node.at)),
        [key, rest @ ..] => node.get(key).into_iter().for_each(|child| visit(child, rest, found)),
        [] => {}
    }
}
