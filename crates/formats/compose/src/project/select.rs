//! Selects services by profile and by name, and orders them by their dependencies.

use super::Project;
use crate::{
    Options, Variables,
    model::{Model, MountKind, Service},
};
use api::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

/// Disables the services that have profiles but no active one. Naming a disabled service activates its profiles.
pub fn apply_profiles(project: &mut Project, options: &Options, variables: &Variables) -> Result<()> {
    let services = &project.model.services;
    let mut active: BTreeSet<String> = options.profiles.iter().cloned().collect();
    if active.is_empty() {
        // An unset variable activates the empty profile, so that `profiles: ["${OPTIONAL}"]` can leave a service enabled.
        let list = variables.get("COMPOSE_PROFILES").map_or("", String::as_str);
        active.extend(list.split(',').map(|profile| profile.trim().to_owned()));
    }
    let is_enabled = |service: &Service, active: &BTreeSet<String>| {
        service.profiles.is_empty() || active.contains("*") || service.profiles.iter().any(|profile| active.contains(profile))
    };
    let mut implied = Vec::new();
    for name in &options.services {
        let missing =
            || Error::not_found(format!("there is no service {name}")).suggest(name, services.keys().map(String::as_str));
        let service = services.get(name).ok_or_else(missing)?;
        if !is_enabled(service, &active) {
            implied.extend(service.profiles.iter().cloned());
        }
    }
    active.extend(implied);
    keep(project, |_, service| is_enabled(service, &active));
    Ok(())
}

fn keep(project: &mut Project, wanted: impl Fn(&str, &Service) -> bool) {
    for (name, service) in std::mem::take(&mut project.model.services) {
        let services = if wanted(&name, &service) { &mut project.model.services } else { &mut project.disabled_services };
        services.insert(name, service);
    }
}

/// Keeps the named services and what they depend on. Without names, it keeps all.
pub fn keep_named_services(project: &mut Project, names: &[String]) {
    if names.is_empty() {
        return;
    }
    let (mut wanted, mut pending) = (BTreeSet::new(), names.to_vec());
    while let Some(name) = pending.pop() {
        if let Some(service) = project.model.services.get(&name).filter(|_| wanted.insert(name.clone())) {
            pending.extend(service.depends_on.keys().cloned());
        }
    }
    keep(project, |name, _| wanted.contains(name));
    for service in project.model.services.values_mut() {
        service.depends_on.retain(|name, _| wanted.contains(name));
    }
}

pub fn drop_unused_resources(model: &mut Model) {
    let services = || model.services.values();
    let mounts = services().flat_map(|service| &service.volumes).filter(|mount| mount.kind == MountKind::Volume);
    let secrets =
        services().flat_map(|service| service.secrets.iter().chain(service.build.iter().flat_map(|build| &build.secrets)));
    retain(&mut model.networks, services().flat_map(|service| service.networks.keys()));
    retain(&mut model.volumes, mounts.map(|mount| &mount.source));
    retain(&mut model.secrets, secrets.map(|secret| &secret.source));
    retain(&mut model.configs, services().flat_map(|service| &service.configs).map(|config| &config.source));
    retain(&mut model.models, services().flat_map(|service| service.models.keys()));
}

fn retain<'a, T>(resources: &mut BTreeMap<String, T>, used: impl Iterator<Item = &'a String>) {
    let used: BTreeSet<&String> = used.collect();
    resources.retain(|key, _| used.contains(key));
}

/// Orders services so that each follows its dependencies. A service in or behind a cycle is left out.
pub fn dependency_order(services: &BTreeMap<String, Service>) -> Vec<&str> {
    let mut waiting: BTreeMap<&str, usize> = BTreeMap::new();
    let mut dependants: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, service) in services {
        for dependency in service.depends_on.keys().filter(|dependency| services.contains_key(*dependency)) {
            *waiting.entry(name).or_default() += 1;
            dependants.entry(dependency).or_default().push(name);
        }
    }
    let mut ready: BTreeSet<&str> = services.keys().map(String::as_str).filter(|name| !waiting.contains_key(name)).collect();
    let mut order = Vec::new();
    while let Some(name) = ready.pop_first() {
        order.push(name);
        for dependant in dependants.remove(name).unwrap_or_default() {
            let count = waiting.entry(dependant).or_default();
            *count -= 1;
            ready.extend((*count == 0).then_some(dependant));
        }
    }
    order
}
