//! Instances of one service with all that belongs to them, put together when something changes and not when somebody asks.

use super::{Row, worst_status};
use crate::entry::{Check, Node, Service, Status};
use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
};

/// One instance, the node it is on, and what is said of both.
#[derive(Debug, PartialEq, Eq)]
pub struct Instance {
    /// Where it is.
    pub node: Arc<Row<Node>>,
    /// What it is.
    pub service: Arc<Row<Service>>,
    /// Checks of the node, then those of the service.
    pub checks: Vec<Arc<Row<Check>>>,
    /// The worst of the checks.
    pub status: Status,
    /// Where it is reached, unless that is a host name.
    pub ip: Option<IpAddr>,
}

impl Instance {
    pub(super) fn new(node: Arc<Row<Node>>, service: Arc<Row<Service>>, checks: Vec<Arc<Row<Check>>>) -> Self {
        let status = worst_status(&checks);
        let address = if service.address.is_empty() { &node.address } else { &service.address };
        let ip = address.parse().ok();
        Self { node, service, checks, status, ip }
    }

    /// Where it is reached.
    pub fn address(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }
}

/// All instances of a service.
#[derive(Clone, Debug, Default)]
pub struct ServiceGroup {
    modified: u64,
    /// By node and id. Most services have a few, for which a tree would take ten times the memory.
    instances: Vec<Arc<Instance>>,
    /// Those that are led to, made when first asked for.
    healthy: OnceLock<Arc<[Arc<Instance>]>>,
}

impl ServiceGroup {
    /// The index with which one of them changed last.
    pub const fn modified(&self) -> u64 {
        self.modified
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty()
    }

    /// All of them, by node and id.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances.iter()
    }

    /// Those that names lead to: all that are not critical.
    pub fn healthy(&self) -> &[Arc<Instance>] {
        let well = || self.instances.iter().filter(|one| one.status != Status::Critical).cloned().collect();
        self.healthy.get_or_init(well)
    }

    /// Where an instance is, or would be.
    fn find(&self, service: &Service) -> Result<usize, usize> {
        self.instances.binary_search_by(|one| (&one.service.node, &one.service.id).cmp(&(&service.node, &service.id)))
    }

    pub(super) fn put(&mut self, instance: Instance, index: u64) {
        match self.find(&instance.service) {
            Ok(at) if *self.instances[at] == instance => return,
            Ok(at) => self.instances[at] = Arc::new(instance),
            Err(at) => self.instances.insert(at, Arc::new(instance)),
        }
        self.mark_changed(index);
    }

    pub(super) fn remove(&mut self, service: &Service, index: u64) {
        if let Ok(at) = self.find(service) {
            self.instances.remove(at);
        }
        self.mark_changed(index);
    }

    fn mark_changed(&mut self, index: u64) {
        self.modified = self.modified.max(index);
        self.healthy = OnceLock::new();
    }
}
