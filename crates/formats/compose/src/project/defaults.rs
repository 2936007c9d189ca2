//! Adds what the files leave out: default values, the default network, implied dependencies and the names of resources.

use crate::{
    Variables,
    context::Context,
    syntax::paths,
    yaml::{Map, Node, Value, scalar},
};
use api::Result;

/// Completes the merged files of the project or of one item of `include`, before their paths are resolved.
pub fn complete_files(tree: &mut Node, variables: &Variables, context: &mut Context) -> Result<()> {
    let defaults = [
        ("build", "context", ".".into()),
        ("depends_on.*", "required", Value::Bool(true)),
        ("env_file.*", "required", Value::Bool(true)),
        ("ports.*", "mode", "ingress".into()),
        ("ports.*", "protocol", "tcp".into()),
        ("volumes.*.bind", "create_host_path", Value::Bool(true)),
    ];
    tree.each("services.*", &mut |service| {
        for (pattern, key, value) in &defaults {
            edit(service, pattern, |node| node.set_default(key, value.clone()))?;
        }
        edit(service, "secrets.*", |secret| {
            secret.set_default("target", Value::Text(format!("/run/secrets/{}", secret.get_text("source").unwrap_or_default())));
        })?;
        for pattern in ["gpus.*", "deploy.resources.reservations.devices.*"] {
            edit(service, pattern, |request| {
                if request.get("device_ids").is_none() {
                    request.set_default("count", "all".into());
                }
            })?;
        }
        service.each("environment", &mut |environment| inherit(environment, variables, context))
    })
}

/// Completes the whole project.
pub fn complete_project(tree: &mut Node, name: &str, variables: &Variables, context: &mut Context) -> Result<()> {
    let mut uses_default_network = false;
    tree.each("services.*", &mut |service| {
        uses_default_network |= join_default_network(service);
        add_implied_dependencies(service);
        service.each("build.args", &mut |args| inherit(args, variables, context))?;
        if context.interpolate {
            edit(service, "build.args", drop_unset)?;
        }
        complete_service(service)
    })?;
    if uses_default_network {
        tree.set_default("networks", Value::Map(Map::new()));
        edit(tree, "networks", |networks| networks.set_default("default", Value::Null))?;
    }
    tree.each("networks|volumes|secrets|configs", &mut |section| {
        for (key, resource) in section.map_mut().into_iter().flatten() {
            if resource.is_null() {
                resource.value = Value::Map(Map::new());
            }
            let is_external = resource.get("external").and_then(Node::scalar_text).and_then(|text| scalar::boolean(&text));
            let full_name = if is_external == Some(true) { key.clone() } else { format!("{name}_{key}") };
            context.budget.add_text(full_name.len(), &resource.at)?;
            resource.set_default("name", Value::Text(full_name));
        }
        Ok(())
    })
}

fn edit(node: &mut Node, pattern: &str, mut change: impl FnMut(&mut Node)) -> Result<()> {
    node.each(pattern, &mut |node| {
        change(node);
        Ok(())
    })
}

fn complete_service(service: &mut Node) -> Result<()> {
    edit(service, "pull_policy", |policy| {
        if policy.text() == Some("if_not_present") {
            policy.value = "missing".into();
        }
    })?;
    edit(service, "build", |build| {
        if build.get("dockerfile_inline").is_none() {
            build.set_default("dockerfile", "Dockerfile".into());
        }
    })?;
    edit(service, "volumes.*.target", |target| {
        if let Some(path) = target.text() {
            target.value = Value::Text(paths::clean(path));
        }
    })?;
    let image = service.get("image").filter(|image| image.text().is_some_and(|text| text.len() <= IMAGE_BYTES_MAX)).cloned();
    image.map_or(Ok(()), |image| edit(service, "pre_start.*", |hook| hook.set_default("image", image.value.clone())))
}

/// Maximum length of an image reference that hooks inherit, in bytes. No registry accepts a longer one.
const IMAGE_BYTES_MAX: usize = 1024;

/// Gives the variables that are only named their values from the user's environment.
fn inherit(pairs: &mut Node, variables: &Variables, context: &mut Context) -> Result<()> {
    if !context.interpolate {
        return Ok(());
    }
    let mut set = |node: &mut Node, text: String| {
        context.budget.add_text(text.len(), &node.at)?;
        (node.value, node.at.from_variable) = (Value::Text(text), true);
        Ok(())
    };
    if let Some(map) = pairs.map_mut() {
        let mut unset = map.iter_mut().filter(|(_, node)| node.is_null());
        return unset.try_for_each(|(name, node)| variables.get(name).map_or(Ok(()), |value| set(node, value.clone())));
    }
    pairs.each_child(&mut |item| match item.text().and_then(|name| variables.get_key_value(name)) {
        Some((name, value)) => set(item, format!("{name}={value}")),
        None => Ok(()),
    })
}

fn drop_unset(pairs: &mut Node) {
    match &mut pairs.value {
        Value::Map(map) => map.retain(|_, node| !node.is_null()),
        Value::List(items) => items.retain(|item| item.text().is_none_or(|text| text.contains('='))),
        _ => {}
    }
}

/// Puts a service that names no network in `default`, and returns whether the service is in that network.
fn join_default_network(service: &mut Node) -> bool {
    if service.get("network_mode").is_some() || service.get("provider").is_some() {
        return false;
    }
    service.set_default("networks", Value::Map(Map::new()));
    let Some(networks) = service.get_mut("networks") else { return false };
    if networks.entries().next().is_none() {
        networks.set_default("default", Value::Null);
    }
    networks.get("default").is_some()
}

fn add_implied_dependencies(service: &mut Node) {
    let mut implied = Vec::new();
    let mut add = |node: &Node, name: &str, restart| {
        let settings =
            [("condition", "service_started".into()), ("restart", Value::Bool(restart)), ("required", Value::Bool(true))];
        implied.push((name.split(':').next().unwrap_or_default().to_owned(), Node::mapping(settings, &node.at)));
    };
    let texts = |key| service.get(key).into_iter().flat_map(Node::items).filter_map(|item| Some((item, item.text()?)));
    texts("links").for_each(|(item, link)| add(item, link, true));
    for node in ["network_mode", "ipc", "pid", "uts"].into_iter().filter_map(|key| service.get(key)) {
        if let Some(name) = node.text().and_then(|text| text.strip_prefix("service:")) {
            add(node, name, true);
        }
    }
    texts("volumes_from")
        .filter(|(_, source)| !source.starts_with("container:"))
        .for_each(|(item, source)| add(item, source, false));
    for (name, dependency) in implied {
        service.set_default("depends_on", Value::Map(Map::new()));
        if let Some(dependencies) = service.get_mut("depends_on").and_then(Node::map_mut) {
            dependencies.entry(name).or_insert(dependency);
        }
    }
}
