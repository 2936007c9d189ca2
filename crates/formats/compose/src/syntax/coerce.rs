//! Gives each setting of the merged tree the one type that the model expects.

use super::{Rewrite, command, pairs, scalar_to_text, text_to_list};
use crate::{
    context::Context,
    limits::HOST_BYTES_MAX,
    yaml::{Node, Value},
};
use api::{Result, collections::Order as _};
use std::collections::BTreeSet;

const SERVICE: &[(&str, Rewrite)] = &[
    ("annotations|labels|sysctls", string_pairs),
    ("build.additional_contexts|labels", string_pairs),
    ("build.args", optional_pairs),
    ("build.no_cache_filter", text_to_list),
    ("build.ssh", pairs::to_list),
    ("deploy.labels", string_pairs),
    ("deploy.resources.reservations.devices.*.options", string_pairs),
    ("develop.watch.*.exec.environment", optional_pairs),
    ("dns_search|tmpfs", text_to_list),
    ("environment", optional_pairs),
    ("expose|group_add.*", scalar_to_text),
    ("gpus.*.options", string_pairs),
    ("healthcheck.test", shell_test),
    ("logging.options", string_values),
    ("networks.*.driver_opts", string_values),
    ("ports.*.published", scalar_to_text),
    ("post_start|pre_start|pre_stop.*.environment", optional_pairs),
    ("provider.options.*", |node| scalar_to_text(node).and_then(|()| text_to_list(node))),
    ("provider.options.*.*", scalar_to_text),
    ("storage_opt", string_values),
    ("volumes.*.volume.labels", string_pairs),
];

const COMMANDS: [&str; 3] = ["command|entrypoint", "post_start|pre_start|pre_stop.*.command", "develop.watch.*.exec.command"];

pub fn coerce(root: &mut Node, context: &mut Context) -> Result<()> {
    root.each("services.*", &mut |service| {
        SERVICE.iter().try_for_each(|(pattern, rewrite)| service.each(pattern, &mut |node| rewrite(node)))?;
        ["extra_hosts", "build.extra_hosts"]
            .iter()
            .try_for_each(|pattern| service.each(pattern, &mut |node| hosts(node, context)))?;
        COMMANDS.iter().try_for_each(|pattern| service.each(pattern, &mut |node| command::split(node, context)))
    })?;
    root.each("configs|networks|secrets|volumes.*.labels", &mut string_pairs)?;
    root.each("networks|secrets|volumes.*.driver_opts", &mut string_values)
}

/// Makes a mapping of strings, in which a missing value is empty.
fn string_pairs(node: &mut Node) -> Result<()> {
    pairs::to_mapping(node)?;
    string_values(node)
}

fn string_values(node: &mut Node) -> Result<()> {
    node.each_child(&mut |value| {
        if value.is_null() {
            value.value = "".into();
        }
        scalar_to_text(value)
    })
}

/// Makes a mapping of strings, in which a missing value stays null.
fn optional_pairs(node: &mut Node) -> Result<()> {
    if let Some(item) =
        node.items().iter().find(|item| pairs::key(item.text().unwrap_or_default()).ends_with(char::is_whitespace))
    {
        return Err(item.at.error("the name of this variable ends with a space"));
    }
    pairs::to_mapping(node)?;
    node.each_child(&mut scalar_to_text)
}

fn shell_test(node: &mut Node) -> Result<()> {
    if let Some(text) = node.text() {
        node.value = Value::List(["CMD-SHELL", text].map(|word| Node::new(word.into(), &node.at)).into());
    }
    Ok(())
}

/// Makes a sorted list of `HOST=ADDRESS`, with one address in each item.
fn hosts(node: &mut Node, context: &mut Context) -> Result<()> {
    pairs::to_list(node)?;
    let Value::List(items) = &node.value else { return Ok(()) };
    let (mut hosts, mut seen) = (Vec::new(), BTreeSet::new());
    for item in items {
        let parts = item.text().and_then(|text| text.split_once('=').or_else(|| text.split_once(':')));
        let parts = parts.filter(|(host, _)| !host.is_empty() && host.len() <= HOST_BYTES_MAX && !host.contains(':'));
        let (host, addresses) = parts.ok_or_else(|| item.at.error("an extra host must be written as HOST=ADDRESS"))?;
        for address in addresses.split(',').filter(|address| seen.insert((host, *address))) {
            let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
            context.budget.add_value(host.len(), &item.at)?;
            hosts.push(Node::new(Value::Text(format!("{host}={address}")), &item.at));
        }
    }
    hosts.order_by(|a, b| a.text().cmp(&b.text()));
    node.value = Value::List(hosts);
    Ok(())
}
