//! Registers, updates and deregisters nodes and services.

use super::{put_if_changed, validate_name, validate_node_name};
use crate::{
    command::{Deregistration, Registration},
    entry::{Change, Check, Entry, Node, Origin, Service},
    state::State,
};
use model::{Error, Result};

impl State {
    pub(super) fn register(&self, registration: &Registration, now: u64) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        if let Some(node) = &registration.node {
            changes.extend(self.register_node(node)?);
        }
        let knows = |node: &str| self.nodes.get(node).is_some() || registration.node.as_ref().is_some_and(|new| new.name == node);
        if let Some(service) = &registration.service {
            require_known_node(&service.node, knows(&service.node))?;
            changes.extend(self.register_service(service)?);
            if registration.replace_checks {
                changes.extend(self.remove_unlisted_checks(service, &registration.checks));
            }
        }
        for check in &registration.checks {
            require_known_node(&check.node, knows(&check.node))?;
            let with = registration.service.as_ref().filter(|service| service.node == check.node);
            changes.extend(self.register_check(check, with, now)?);
        }
        Ok(changes)
    }

    /// Returns the change that registers a node, if any. A node that is derived from the cluster is never modified by a
    /// registration.
    fn register_node(&self, node: &Node) -> Result<Option<Change>> {
        validate_node_name(&node.name)?;
        let known = self.nodes.get(&node.name);
        if known.is_some_and(|known| known.origin == Origin::Cluster) {
            return Ok(None);
        }
        if node.address.is_empty() {
            return match known {
                Some(_) => Ok(None),
                None => Err(Error::usage(format!("node {} is not known yet, and needs an address", node.name))),
            };
        }
        Ok(put_if_changed(self, Entry::Node(Node { origin: Origin::Registered, ..node.clone() })))
    }

    fn register_service(&self, service: &Service) -> Result<Option<Change>> {
        validate_name("service", &service.name)?;
        validate_name("service's id", &service.id)?;
        self.check_service_writable(&service.node, &service.id)?;
        Ok(put_if_changed(self, Entry::Service(Service { origin: Origin::Registered, ..service.clone() })))
    }

    fn check_service_writable(&self, node: &str, id: &str) -> Result<()> {
        match self.services.get(&format!("{node}/{id}")) {
            Some(known) if known.origin == Origin::Cluster => {
                Err(Error::conflict(format!("service {id} on {node} belongs to a container of the cluster"))
                    .hint("change it there: roost service list"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the changes that remove a service's registered checks that its new registration does not list.
    fn remove_unlisted_checks(&self, service: &Service, named: &[Check]) -> Vec<Change> {
        let there = self.checks_for(&service.node, &service.id);
        let others =
            there.iter().filter(|check| check.origin == Origin::Registered && !named.iter().any(|new| new.id == check.id));
        others.flat_map(|check| self.remove_check(&format!("{}/{}", check.node, check.id))).collect()
    }

    pub(super) fn deregister(&self, request: &Deregistration) -> Result<Vec<Change>> {
        match (&request.check, &request.service) {
            (Some(check), _) => {
                let key = format!("{}/{check}", request.node);
                self.check_not_derived(&key)?;
                Ok(self.remove_check(&key))
            }
            (None, Some(service)) => {
                self.check_service_writable(&request.node, service)?;
                Ok(self.remove_service(&request.node, service))
            }
            (None, None) => self.remove_node(&request.node),
        }
    }

    /// Returns the changes that remove a service and its checks. There are none if the service does not exist.
    pub(super) fn remove_service(&self, node: &str, id: &str) -> Vec<Change> {
        if self.services.get(&format!("{node}/{id}")).is_none() {
            return Vec::new();
        }
        let checks = self.checks_for(node, id);
        let checks = checks.iter().flat_map(|check| self.remove_check(&format!("{node}/{}", check.id)));
        checks.chain([Change::delete(format!("service/{node}/{id}"))]).collect()
    }

    fn remove_node(&self, name: &str) -> Result<Vec<Change>> {
        let Some(node) = self.nodes.get(name) else { return Ok(Vec::new()) };
        if node.origin == Origin::Cluster {
            return Err(Error::conflict(format!("node {name} belongs to the cluster")).hint("name a service or check of it"));
        }
        let below = format!("{name}/");
        let checks = self.checks.with_prefix(&below).flat_map(|(key, _)| self.remove_check(key));
        let services = self.services.with_prefix(&below).map(|(key, _)| Change::delete(format!("service/{key}")));
        Ok(checks.chain(services).chain([Change::delete(format!("node/{name}"))]).collect())
    }
}

fn require_known_node(node: &str, known: bool) -> Result<()> {
    if known { Ok(()) } else { Err(Error::usage(format!("node {node} is not known: register it with its address first"))) }
}
