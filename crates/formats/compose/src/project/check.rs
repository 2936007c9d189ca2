//! Checks what types cannot: names, references, settings that exclude each other, and dependency cycles.

use super::{Project, select};
use crate::{
    model::{Duration, FileMount, MountKind, Service, WatchAction},
    yaml::Node,
};
use api::Result;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

const PULL_POLICIES: [&str; 7] = ["always", "never", "missing", "build", "refresh", "daily", "weekly"];

pub fn check(project: &Project) -> Result<()> {
    resources(project)?;
    for (name, service) in &project.model.services {
        let Some(node) = project.tree.get("services").and_then(|services| services.get(name)) else { continue };
        let checker = Checker { project, service, node };
        checker.settings()?;
        checker.limits()?;
        checker.build()?;
        checker.references()?;
        checker.dependencies()?;
        checker.mounts()?;
    }
    cycles(project)
}

fn resources(project: &Project) -> Result<()> {
    let section = |key| project.tree.get(key).into_iter().flat_map(Node::entries);
    for (name, node) in ["services", "volumes", "secrets", "configs"].into_iter().flat_map(section) {
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
            return Err(node.at.error(format!("the name {} may contain only letters, digits, ., _ and -", node.at.quote(name))));
        }
    }
    for (name, node) in section("volumes") {
        let setting = ["driver", "driver_opts", "labels"].into_iter().find_map(|key| Some((key, node.get(key)?)));
        if let Some((key, setting)) = setting.filter(|_| project.model.volumes.get(name).is_some_and(|volume| volume.external)) {
            return Err(setting.at.error(format!("an external volume cannot have {key}")));
        }
    }
    for (kind, sources) in [("secrets", &["file", "environment"][..]), ("configs", &["file", "environment", "content"])] {
        for (name, node) in section(kind) {
            let is_external = project.model.secrets.get(name).is_none_or(|secret| secret.external) || kind == "configs";
            let count = sources.iter().filter(|key| node.get(key).is_some()).count();
            if count > 1 || count == 0 && !(is_external && node.get("external").is_some()) {
                return Err(node.at.error(format!(
                    "{} needs exactly one of {}, or external",
                    node.at.quote(name),
                    sources.join(", ")
                )));
            }
        }
    }
    Ok(())
}

struct Checker<'a> {
    project: &'a Project,
    service: &'a Service,
    node: &'a Node,
}

impl Checker<'_> {
    /// Fails with `message` at the service's key `path` unless the rule holds.
    fn require(&self, holds: bool, path: &[&str], message: &str) -> Result<()> {
        if holds { Ok(()) } else { Err(self.node.position(path).error(message)) }
    }

    fn settings(&self) -> Result<()> {
        let service = self.service;
        let has_source = !service.image.is_empty() || service.build.is_some() || service.provider.is_some();
        self.require(has_source, &[], "a service needs image or build")?;
        let has_one_network = service.network_mode.is_empty() || service.networks.is_empty();
        self.require(has_one_network, &["network_mode"], "a service cannot have both network_mode and networks")?;
        let test = service.healthcheck.as_ref().and_then(|check| check.test.first());
        let is_test = test.is_none_or(|kind| ["CMD", "CMD-SHELL", "NONE"].contains(&kind.as_str()));
        self.require(is_test, &["healthcheck", "test"], "a test that is a list must start with CMD, CMD-SHELL or NONE")?;
        let policy = self.node.get_text("pull_policy").unwrap_or("missing");
        let is_policy = PULL_POLICIES.contains(&policy) || policy.strip_prefix("every_").and_then(Duration::parse).is_some();
        let policies = "pull_policy must be always, never, missing, build, refresh, daily, weekly or a period such as every_12h";
        self.require(is_policy, &["pull_policy"], policies)?;
        let is_name = self.node.get("container_name").is_none() || service.container_name.len() > 1;
        self.require(is_name, &["container_name"], "container_name must have at least two characters")?;
        for (index, port) in self.node.get("ports").into_iter().flat_map(Node::items).enumerate() {
            let is_address = port.get_text("host_ip").is_none_or(|address| address.parse::<IpAddr>().is_ok());
            self.require(is_address, &["ports", &index.to_string(), "host_ip"], "host_ip must be an IP address")?;
        }
        for (index, watch) in service.develop.iter().flat_map(|develop| &develop.watch).enumerate() {
            let path = ["develop", "watch", &index.to_string()];
            let has_target = !watch.target.is_empty() || matches!(watch.action, WatchAction::Rebuild | WatchAction::Restart);
            self.require(has_target, &path, "an action that copies files needs a target")?;
            self.require(!watch.path.is_empty(), &path, "the path to watch is empty")?;
        }
        Ok(())
    }

    fn limits(&self) -> Result<()> {
        let service = self.service;
        self.require((0.0..=100.0).contains(&service.cpu_percent), &["cpu_percent"], "cpu_percent must be from 0 to 100")?;
        self.require(
            (-1000..=1000).contains(&service.oom_score_adj),
            &["oom_score_adj"],
            "oom_score_adj must be from -1000 to 1000",
        )?;
        let deploy = service.deploy.as_ref();
        let replicas = deploy.and_then(|deploy| deploy.replicas);
        let is_single = service.container_name.is_empty() || service.scale.or(replicas).is_none_or(|count| count <= 1);
        self.require(is_single, &["container_name"], "a service with container_name cannot have several replicas")?;
        let limits = deploy.and_then(|deploy| deploy.resources.limits.as_ref());
        let reserved = deploy.and_then(|deploy| deploy.resources.reservations.as_ref());
        let agreements = [
            ("scale", "replicas", service.scale.zip(replicas).is_none_or(|(scale, replicas)| scale == replicas)),
            ("cpus", "resources.limits.cpus", agree(service.cpus, limits.map(|limits| limits.cpus))),
            ("mem_limit", "resources.limits.memory", agree(service.mem_limit, limits.map(|limits| limits.memory))),
            ("pids_limit", "resources.limits.pids", agree(service.pids_limit, limits.map(|limits| limits.pids))),
            ("mem_reservation", "resources.reservations.memory", agree(service.mem_reservation, reserved.map(|all| all.memory))),
        ];
        for (key, other, holds) in agreements {
            self.require(holds, &[key], &format!("{key} and deploy.{other} must have the same value"))?;
        }
        let devices = ["deploy", "resources", "reservations", "devices"].into_iter().try_fold(self.node, Node::get);
        if let Some(request) = devices.into_iter().flat_map(Node::items).find(|request| request.get("capabilities").is_none()) {
            return Err(request.at.error("the key capabilities is required here"));
        }
        let mut requests = devices.into_iter().chain(self.node.get("gpus")).flat_map(Node::items);
        match requests.find(|request| request.get("count").is_some() && request.get("device_ids").is_some()) {
            Some(request) => Err(request.at.error("a request for devices cannot have both count and device_ids")),
            None => Ok(()),
        }
    }

    fn build(&self) -> Result<()> {
        let Some(build) = &self.service.build else { return Ok(()) };
        let has_one_dockerfile = build.dockerfile.is_empty() || build.dockerfile_inline.is_empty();
        self.require(has_one_dockerfile, &["build", "dockerfile"], "a build cannot have both dockerfile and dockerfile_inline")?;
        let platform = &self.service.platform;
        let is_built = platform.is_empty() || build.platforms.is_empty() || build.platforms.contains(platform);
        self.require(is_built, &["build", "platforms"], "build.platforms must include the service's platform")?;
        for (key, context) in &build.additional_contexts {
            let has_build = |name| self.project.model.services.get(name).is_some_and(|service| service.build.is_some());
            let holds = context.strip_prefix("service:").is_none_or(has_build);
            self.require(
                holds,
                &["build", "additional_contexts", key],
                "this context must name an enabled service that has build",
            )?;
        }
        self.files_defined("secret", &build.secrets, &["build", "secrets"], &self.project.model.secrets)
    }

    fn references(&self) -> Result<()> {
        let (service, model) = (self.service, &self.project.model);
        service.networks.keys().try_for_each(|name| self.defined("network", name, &["networks", name], &model.networks))?;
        service.models.keys().try_for_each(|name| self.defined("model", name, &["models", name], &model.models))?;
        for (index, mount) in service.volumes.iter().enumerate() {
            if mount.kind == MountKind::Volume && !mount.source.is_empty() {
                self.defined("volume", &mount.source, &["volumes", &index.to_string(), "source"], &model.volumes)?;
            }
        }
        self.files_defined("secret", &service.secrets, &["secrets"], &model.secrets)?;
        self.files_defined("config", &service.configs, &["configs"], &model.configs)
    }

    fn files_defined<T>(&self, kind: &str, mounts: &[FileMount], path: &[&str], known: &BTreeMap<String, T>) -> Result<()> {
        let mut mounts = mounts.iter().enumerate();
        mounts.try_for_each(|(index, mount)| {
            self.defined(kind, &mount.source, &[path, &[&index.to_string(), "source"]].concat(), known)
        })
    }

    fn defined<T>(&self, kind: &str, name: &str, path: &[&str], known: &BTreeMap<String, T>) -> Result<()> {
        if known.contains_key(name) {
            return Ok(());
        }
        let at = self.node.position(path);
        let message = format!("the {kind} {} is not defined in the top-level {kind}s", at.quote(name));
        Err(at.unknown(message, name, known.keys().map(String::as_str)))
    }

    fn dependencies(&self) -> Result<()> {
        for (name, dependency) in &self.service.depends_on {
            let path = ["depends_on", name];
            if !self.project.disabled_services.contains_key(name) {
                self.defined("service", name, &path, &self.project.model.services)?;
            } else if dependency.required.0 {
                let at = self.node.position(&path);
                let error =
                    at.error(format!("the service {} is required here, but none of its profiles is active", at.quote(name)));
                return Err(error.hint("activate one with --profile, or give the dependency required: false"));
            }
        }
        Ok(())
    }

    fn mounts(&self) -> Result<()> {
        let tmpfs = self.service.tmpfs.iter().map(|mount| mount.split(':').next().unwrap_or_default());
        let volumes = self.service.volumes.iter().map(|mount| mount.target.as_str());
        let mut targets = BTreeSet::new();
        for (key, (index, target)) in
            tmpfs.enumerate().map(|one| ("tmpfs", one)).chain(volumes.enumerate().map(|one| ("volumes", one)))
        {
            self.require(targets.insert(target), &[key, &index.to_string()], "an item of tmpfs already has this target")?;
        }
        let mut mounts = self.service.volumes.iter();
        match mounts.position(|mount| mount.kind == MountKind::Bind && mount.source.is_empty()) {
            Some(index) => self.require(false, &["volumes", &index.to_string()], "a bind mount needs a source"),
            None => Ok(()),
        }
    }
}

/// Whether a service's own setting is unset, or equal to the one under `deploy`.
fn agree<T: Default + PartialEq>(own: T, deployed: Option<T>) -> bool {
    own == T::default() || deployed.is_none_or(|deployed| deployed == own)
}

fn cycles(project: &Project) -> Result<()> {
    let services = &project.model.services;
    let ordered: BTreeSet<&str> = select::dependency_order(services).into_iter().collect();
    let is_blocked = |name: &&String| services.contains_key(*name) && !ordered.contains(name.as_str());
    // Every blocked service depends on another one, so following them leads into a cycle.
    let (mut walk, mut seen) = (Vec::<&str>::new(), BTreeMap::new());
    let mut next = services.keys().find(is_blocked);
    while let Some(name) = next {
        if let (Some(start), Some(last)) = (seen.insert(name, walk.len()), walk.last()) {
            let at = project.position(&["services", last, "depends_on", name]);
            return Err(at.error(format!("the dependencies form a cycle: {} -> {name}", walk[start..].join(" -> "))));
        }
        walk.push(name.as_str());
        next = services.get(name).and_then(|service| service.depends_on.keys().find(is_blocked));
    }
    Ok(())
}

/// Checks that no two selected services have the same `container_name`.
pub fn container_names(project: &Project) -> Result<()> {
    let mut owners = BTreeMap::new();
    for (name, service) in project.model.services.iter().filter(|(_, service)| !service.container_name.is_empty()) {
        if let Some(owner) = owners.insert(&service.container_name, name) {
            let at = project.position(&["services", name, "container_name"]);
            return Err(at.error(format!("the service {owner} already has this container_name")));
        }
    }
    Ok(())
}
