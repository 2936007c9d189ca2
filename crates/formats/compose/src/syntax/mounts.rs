//! The short syntax of volumes and devices.

use super::paths;
use crate::yaml::{Node, Value};
use api::Result;

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// Rewrites `[SOURCE:]TARGET[:OPTIONS]`.
pub fn volume(node: &mut Node) -> Result<()> {
    let Some(text) = node.text() else { return Ok(()) };
    let parts = split(text);
    let (source, target, options) = match parts[..] {
        _ if parts.contains(&"") => {
            return Err(node.at.error("a part of this volume is empty; the form is [SOURCE:]TARGET[:OPTIONS]"));
        }
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(node.at.error("this volume has too many colons; the form is [SOURCE:]TARGET[:OPTIONS]")),
    };
    let is_bind = source.starts_with(['.', '/', '~']) || source.starts_with(r"\\") || paths::has_drive(source);
    let last_of = |choices: &[&str]| options.rsplit(',').find(|option| choices.contains(option));
    let mut bind = Vec::from_iter(is_bind.then_some(("create_host_path", Value::Bool(true))));
    bind.extend(last_of(&PROPAGATIONS).map(|option| ("propagation", option.into())));
    bind.extend(last_of(&["z", "Z"]).map(|option| ("selinux", option.into())));
    let volume = last_of(&["nocopy"]).map(|option| (option, Value::Bool(true)));

    let mut entries =
        vec![("type", if is_bind { "bind" } else { "volume" }.into()), ("target", Value::Text(paths::clean(target)))];
    entries.extend((!source.is_empty()).then(|| ("source", source.into())));
    entries.extend((last_of(&["ro", "rw"]) == Some("ro")).then_some(("read_only", Value::Bool(true))));
    entries.extend((!bind.is_empty()).then(|| ("bind", Node::mapping(bind, &node.at).value)));
    let has_volume = volume.is_some() || !is_bind && text.len() > 2;
    entries.extend(has_volume.then(|| ("volume", Node::mapping(volume, &node.at).value)));
    node.value = Node::mapping(entries, &node.at).value;
    Ok(())
}

/// Splits at colons, except the colon of a Windows drive and those inside `${…}`.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut start, mut open) = (Vec::new(), 0, 0);
    for (index, c) in text.char_indices() {
        match c {
            '{' if text[..index].ends_with('$') => open += 1,
            '}' if open > 0 => open -= 1,
            ':' if open == 0 && !(index == start + 1 && paths::has_drive(&text[start..])) => {
                parts.push(&text[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Rewrites `SOURCE[:TARGET[:PERMISSIONS]]`.
pub fn device(node: &mut Node) -> Result<()> {
    let Some(text) = node.text() else { return Ok(()) };
    let (source, target, permissions) = match split(text)[..] {
        [source] => (source, "", "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(node.at.error("this device has too many colons; write it with source, target and permissions")),
    };
    let target = if target.is_empty() { source } else { target };
    let entries = [("source", source.into()), ("target", target.into()), ("permissions", permissions.into())];
    node.value = Node::mapping(entries, &node.at).value;
    Ok(())
}
