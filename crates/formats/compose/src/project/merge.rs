//! Merges one tree over another: mappings by key, lists by appending, and scalars by replacing, with the exceptions in [`rule`].

use crate::{
    syntax::{self, pairs, paths},
    yaml::{Node, Tag, Value},
};
use api::{Result, collections::CollectMap as _};
use std::collections::{BTreeMap, BTreeSet};

enum Rule {
    Ordinary,
    Replace,
    /// Either side may be a mapping, a list of `KEY=VALUE` or one string.
    Pairs,
    /// The options are kept only if the driver stays the same.
    Logging,
    /// The later pools replace the earlier ones, but inherit from a pool with the same subnet.
    AddressPools,
}

fn rule(path: &[&str]) -> Rule {
    match path {
        ["services", _, rest @ ..] => match rest {
            ["command" | "entrypoint"] | ["healthcheck", "test"] | ["ulimits", _] => Rule::Replace,
            ["annotations" | "dns_search" | "environment" | "extra_hosts" | "labels" | "sysctls" | "tmpfs"]
            | ["build", "args" | "extra_hosts" | "labels" | "no_cache_filter"]
            | ["deploy", "labels"] => Rule::Pairs,
            ["logging"] => Rule::Logging,
            _ => Rule::Ordinary,
        },
        ["networks" | "volumes" | "secrets" | "configs", _, "labels"] => Rule::Pairs,
        ["networks", _, "ipam", "config"] => Rule::AddressPools,
        _ => Rule::Ordinary,
    }
}

/// Merges `over` into `base`, which is at `path`. Tags are kept, because they also apply to the files before this one.
pub fn merge(base: &mut Node, mut over: Node, path: &[&str]) -> Result<()> {
    let rule = rule(path);
    if over.tag != Tag::Merge || matches!(rule, Rule::Replace) || base.is_null() {
        *base = over;
        return Ok(());
    }
    match rule {
        _ if over.is_null() => return Ok(()),
        Rule::Pairs if base.map().is_none() || over.map().is_none() || path.last() == Some(&"extra_hosts") => {
            to_lists(base, &mut over)?;
        }
        // A name without a value replaces an earlier value, unlike other nulls.
        Rule::Pairs => over.each_child(&mut |entry| {
            entry.tag = if entry.tag == Tag::Merge && entry.is_null() { Tag::Override } else { entry.tag };
            Ok(())
        })?,
        Rule::Logging if base.get_text("driver").zip(over.get_text("driver")).is_some_and(|(old, new)| old != new) => {
            *base = over;
            return Ok(());
        }
        Rule::AddressPools => return merge_pools(base, over),
        _ => {}
    }
    merge_values(base, over, path)
}

fn merge_values(base: &mut Node, over: Node, path: &[&str]) -> Result<()> {
    match (&mut base.value, over.value) {
        (Value::Map(map), Value::Map(entries)) => {
            for (key, node) in entries {
                match map.get_mut(&key) {
                    Some(earlier) => merge(earlier, node, &[path, &[key.as_str()]].concat())?,
                    None => drop(map.insert(key, node)),
                }
            }
        }
        (Value::List(items), Value::List(more)) => items.extend(more),
        (Value::Map(_) | Value::List(_), _) => {
            return Err(over
                .at
                .error(format!("this value cannot be merged with the one at {}, which has another type", base.at)));
        }
        (_, value) => *base = Node { value, ..over },
    }
    Ok(())
}

/// Converts both sides to lists, after it removes from `base` the keys that `over` resets or overrides.
fn to_lists(base: &mut Node, over: &mut Node) -> Result<()> {
    let tagged: BTreeSet<String> =
        over.entries().filter(|(_, entry)| entry.tag != Tag::Merge).map(|(key, _)| key.clone()).collect();
    for side in [&mut *base, over] {
        syntax::text_to_list(side)?;
        pairs::to_list(side)?;
    }
    if let Value::List(items) = &mut base.value {
        items.retain(|item| !item.text().is_some_and(|text| tagged.contains(pairs::key(text))));
    }
    Ok(())
}

fn merge_pools(base: &mut Node, mut over: Node) -> Result<()> {
    let subnet = |pool: &Node| pool.get_text("subnet").map(str::to_owned);
    let mut earlier: BTreeMap<_, _> = base.items().iter().map(|pool| (subnet(pool), pool.clone())).collect_map();
    over.each_child(&mut |pool| match earlier.remove(&subnet(pool)) {
        Some(inherited) => {
            let own = std::mem::replace(pool, inherited);
            merge(pool, own, &[])
        }
        None => Ok(()),
    })?;
    *base = over;
    Ok(())
}

/// Removes the nodes that `!reset` marks, and every other tag.
pub fn clear_tags(node: &mut Node) {
    node.tag = Tag::Merge;
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(clear_tags),
        Value::Map(map) => {
            map.retain(|_, child| child.tag != Tag::Reset);
            map.values_mut().for_each(clear_tags);
        }
        _ => {}
    }
}

/// Returns what identifies a list item, or `None` if the item is malformed.
type Identity = fn(&Node) -> Option<String>;

/// The lists of a service whose items are unique.
const UNIQUE: &[(&str, Identity)] = &[
    ("annotations|environment|labels|sysctls|tmpfs", pair_key),
    ("build.args|labels|tags", pair_key),
    ("deploy.labels", pair_key),
    ("cap_add|cap_drop|device_cgroup_rules|dns|dns_opt|dns_search|expose|external_links|group_add", Node::scalar_text),
    ("links|profiles|security_opt|volumes_from", Node::scalar_text),
    ("networks.*.aliases|link_local_ips", Node::scalar_text),
    ("configs", |item| file_target(item, "")),
    ("secrets", |item| file_target(item, "/run/secrets")),
    ("devices|volumes", |item| item.get_text("target").map(paths::clean)),
    ("env_file", |item| item.get("path")?.scalar_text()),
    ("ports", port),
];

/// Keeps one item for each identity in a service's lists: the last one, in the place of the first.
pub fn remove_duplicates(service: &mut Node) -> Result<()> {
    UNIQUE.iter().try_for_each(|(pattern, identity)| {
        service.each(pattern, &mut |list| {
            let Value::List(items) = &mut list.value else { return Ok(()) };
            let mut places = BTreeMap::new();
            for item in std::mem::take(items) {
                let place = identity(&item).map_or(items.len(), |key| *places.entry(key).or_insert(items.len()));
                match items.get_mut(place) {
                    Some(earlier) => *earlier = item,
                    None => items.push(item),
                }
            }
            Ok(())
        })
    })
}

fn pair_key(item: &Node) -> Option<String> {
    item.text().map(|text| pairs::key(text).to_owned())
}

fn file_target(item: &Node, directory: &str) -> Option<String> {
    item.get_text("target").map(str::to_owned).or_else(|| Some(format!("{directory}/{}", item.get_text("source")?)))
}

fn port(item: &Node) -> Option<String> {
    let part = |key, default: &str| item.get(key).and_then(Node::scalar_text).unwrap_or_else(|| default.to_owned());
    let target = item.get("target")?.scalar_text()?;
    Some(format!("{}:{}:{target}/{}", part("host_ip", "0.0.0.0"), part("published", ""), part("protocol", "tcp")))
}
