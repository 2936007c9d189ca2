//! Nodes and services: made known, changed, and made known no more.

use super::{is_name, is_node_name, unless_same};
use crate::{
    command::{Registration, Withdrawal},
    entry::{Change, Check, Entry, Node, Origin, Service},
    state::State,
};
use api::{Error, Result};

impl State {
    pub(super) fn register(&self, wish: &Registration, now: u64) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        if let Some(node) = &wish.node {
            changes.extend(self.register_node(node)?);
        }
        let knows = |node: &str| self.nodes.get(node).is_some() || wish.node.as_ref().is_some_and(|new| new.name == node);
        if let Some(service) = &wish.service {
            is_known(&service.node, knows(&service.node))?;
            changes.extend(self.register_service(service)?);
            if wish.replace_checks {
                changes.extend(self.other_checks(service, &wish.checks));
            }
        }
        for check in &wish.checks {
            is_known(&check.node, knows(&check.node))?;
            let with = wish.service.as_ref().filter(|service| service.node == check.node);
            changes.extend(self.register_check(check, with, now)?);
        }
        Ok(changes)
    }

    /// A node of the cluster stays as it is: what is registered on it says nothing about it.
    fn register_node(&self, node: &Node) -> Result<Option<Change>> {
        is_node_name(&node.name)?;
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
        Ok(unless_same(self, Entry::Node(Node { origin: Origin::Registered, ..node.clone() })))
    }

    fn register_service(&self, service: &Service) -> Result<Option<Change>> {
        is_name("service", &service.name)?;
        is_name("service's id", &service.id)?;
        self.may_change_service(&service.node, &service.id)?;
        Ok(unless_same(self, Entry::Service(Service { origin: Origin::Registered, ..service.clone() })))
    }

    fn may_change_service(&self, node: &str, id: &str) -> Result<()> {
        match self.services.get(&format!("{node}/{id}")) {
            Some(known) if known.origin == Origin::Cluster => {
                Err(Error::conflict(format!("service {id} on {node} belongs to a container of the cluster"))
                    .hint("change it there: roost service list"))
            }
            _ => Ok(()),
        }
    }

    /// Checks of a service that its new registration does not name.
    fn other_checks(&self, service: &Service, named: &[Check]) -> Vec<Change> {
        let there = self.checks_about(&service.node, &service.id);
        let others =
            there.iter().filter(|check| check.origin == Origin::Registered && !named.iter().any(|new| new.id == check.id));
        others.flat_map(|check| self.without_check(&format!("{}/{}", check.node, check.id))).collect()
    }

    pub(super) fn withdraw(&self, wish: &Withdrawal) -> Result<Vec<Change>> {
        match (&wish.check, &wish.service) {
            (Some(check), _) => {
                let key = format!("{}/{check}", wish.node);
                self.may_change_check(&key)?;
                Ok(self.without_check(&key))
            }
            (None, Some(service)) => {
                self.may_change_service(&wish.node, service)?;
                Ok(self.without_service(&wish.node, service))
            }
            (None, None) => self.without_node(&wish.node),
        }
    }

    /// Without a service and its checks; nothing when it is not there.
    pub(super) fn without_service(&self, node: &str, id: &str) -> Vec<Change> {
        if self.services.get(&format!("{node}/{id}")).is_none() {
            return Vec::new();
        }
        let checks = self.checks_about(node, id);
        let checks = checks.iter().flat_map(|check| self.without_check(&format!("{node}/{}", check.id)));
        checks.chain([Change::delete(format!("service/{node}/{id}"))]).collect()
    }

    fn without_node(&self, name: &str) -> Result<Vec<Change>> {
        let Some(node) = self.nodes.get(name) else { return Ok(Vec::new()) };
        if node.origin == Origin::Cluster {
            return Err(Error::conflict(format!("node {name} belongs to the cluster")).hint("name a service or check of it"));
        }
        let below = format!("{name}/");
        let checks = self.checks.below(&below).flat_map(|(key, _)| self.without_check(key));
        let services = self.services.below(&below).map(|(key, _)| Change::delete(format!("service/{key}")));
        Ok(checks.chain(services).chain([Change::delete(format!("node/{name}"))]).collect())
    }
}

fn is_known(node: &str, known: bool) -> Result<()> {
    if known { Ok(()) } else { Err(Error::usage(format!("node {node} is not known: register it with its address first"))) }
}
