//! Merges the flags of `compose run` over a service, as if they were one more file.

use super::{Project, defaults, merge};
use crate::{
    Position, Variables,
    context::{Context, RunFlags},
    model::MountKind,
    syntax::{self, paths},
    yaml::{Map, Node, Value},
};
use api::Result;
use std::path::Path;

/// Returns the values of a repeated flag. Their positions have the flag as the file, and its number as the line.
fn list(flag: &str, values: &[String]) -> Value {
    let item = |(text, number): (&String, usize)| Node::new(text.as_str().into(), &Position::new(&flag.into(), number, 1));
    Value::List(values.iter().zip(1..).map(item).collect())
}

/// Adds the flags to a tree whose paths have been resolved.
pub fn apply(tree: &mut Node, flags: &RunFlags, context: &mut Context) -> Result<()> {
    let lists = [
        ("volumes", RunFlags::VOLUME, &flags.volumes),
        ("ports", "--publish", &flags.ports),
        ("cap_add", "--cap-add", &flags.cap_add),
        ("cap_drop", "--cap-drop", &flags.cap_drop),
    ];
    let given = lists.into_iter().filter(|(.., values)| !values.is_empty()).map(|(key, flag, values)| (key, list(flag, values)));
    let services = Node::mapping([(flags.service.as_str(), Node::mapping(given, &tree.at).value)], &tree.at);
    let (mut file, options) = (Node::mapping([("services", services.value)], &tree.at), context.options);
    syntax::expand(&mut file, context)?;
    defaults::complete_files(&mut file, &Variables::new(), context)?;
    paths::resolve(&mut file, &options.working_directory, context)?;
    file.each("services.*.volumes.*", &mut |mount| {
        prepare_source(tree, mount, context);
        Ok(())
    })?;
    // The selection of services reports a wrong name.
    let Some(service) = tree.get_mut("services").and_then(|all| all.get_mut(&flags.service)) else { return Ok(()) };
    if !flags.service_ports {
        service.remove("ports");
    }
    for (key, overruled) in [("cap_add", &flags.cap_drop), ("cap_drop", &flags.cap_add)] {
        if let Some(Node { value: Value::List(items), .. }) = service.get_mut(key) {
            items.retain(|item| overruled.iter().all(|name| item.text() != Some(name.as_str())));
        }
    }
    file.each("services.*", &mut |own| merge::merge(service, own.clone(), &["services", &flags.service]))?;
    merge::remove_duplicates(service)
}

/// Returns the source of a bind mount that is writable.
fn written_source(mount: &Node) -> Option<&Node> {
    let is_read_only = mount.get("read_only").is_some_and(|flag| flag.value == Value::Bool(true));
    mount.get("source").filter(|_| mount.get_text("type") == Some("bind") && !is_read_only)
}

/// Keeps the source of a mount from becoming part of the project, unless it is already. A new written directory would otherwise be
/// copied once, and the user would never get what the command writes.
fn prepare_source(tree: &mut Node, mount: &Node, context: &mut Context) {
    let key = |source: &Node| (source.at.to_string(), source.text().unwrap_or_default().to_owned());
    if let Some(own) = written_source(mount).map(key) {
        let services = tree.get("services").into_iter().flat_map(Node::entries);
        let mounts = services.filter_map(|(_, service)| service.get("volumes")).flat_map(Node::items);
        let mut written = mounts.filter_map(written_source).map(key);
        if !written.any(|other| context.relative_sources.contains(&other) && Path::new(&own.1).starts_with(&other.1)) {
            context.relative_sources.remove(&own);
        }
    } else if let Some(name) = mount.get_text("source").filter(|_| mount.get_text("type") == Some("volume")) {
        tree.set_default("volumes", Value::Map(Map::new()));
        if let Some(volumes) = tree.get_mut("volumes").and_then(Node::map_mut) {
            volumes.entry(name.to_owned()).or_insert_with(|| Node::mapping([("external", Value::Bool(true))], &mount.at));
        }
    }
}

impl Project {
    /// Returns the values of `--volume` whose paths are mounted as they are, so that the container has to run where they are.
    pub fn direct_mounts<'a>(&self, flags: &'a RunFlags) -> Vec<&'a str> {
        let mounts = self.model.services.get(&flags.service).into_iter().flat_map(|service| &service.volumes);
        let direct = mounts.enumerate().filter(|(_, mount)| mount.kind == MountKind::Bind).filter_map(|(index, mount)| {
            let at = self.position(&["services", &flags.service, "volumes", &index.to_string(), "source"]);
            let is_direct = &*at.file == RunFlags::VOLUME && !self.is_relative(at, &mount.source);
            flags.volumes.get(at.line.checked_sub(1)?).filter(|_| is_direct)
        });
        direct.map(String::as_str).collect()
    }
}
