//! The instances of one service, each joined with its node and checks. The join is computed when the state changes, so that
//! queries need not do it.

use super::{Row, worst_status};
use crate::entry::{Check, Node, Service, Status};
use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
};

/// One service instance, joined with its node and the health checks of both.
#[derive(Debug, PartialEq, Eq)]
pub struct Instance {
    /// The node that the instance runs on.
    pub node: Arc<Row<Node>>,
    /// The instance's service registration.
    pub service: Arc<Row<Service>>,
    /// The node's checks, followed by the service instance's own.
    pub checks: Vec<Arc<Row<Check>>>,
    /// The worst status among the checks.
    pub status: Status,
    /// The instance's IP address, or `None` if its address is a host name.
    pub ip: Option<IpAddr>,
}

impl Instance {
    pub(super) fn new(node: Arc<Row<Node>>, service: Arc<Row<Service>>, checks: Vec<Arc<Row<Check>>>) -> Self {
        let status = worst_status(&checks);
        let address = if service.address.is_empty() { &node.address } else { &service.address };
        let ip = address.parse().ok();
        Self { node, service, checks, status, ip }
    }

    /// Returns the instance's address: the service's own, or else the node's.
    pub fn address(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }
}

/// All instances of a service.
#[derive(Clone, Debug, Default)]
pub struct ServiceGroup {
    modified: u64,
    /// The instances, sorted by node and id. Most services have only a few, for which a tree would take ten times the memory.
    instances: Vec<Arc<Instance>>,
    /// The instances that are not critical, computed on first use.
    healthy: OnceLock<Arc<[Arc<Instance>]>>,
}

impl ServiceGroup {
    /// Returns the index at which any instance of the service last changed.
    pub const fn modified(&self) -> u64 {
        self.modified
    }

    pub fn is_empty(&self) -> bool {
        self.instances.is_empty()
    }

    /// Returns all instances, sorted by node and id.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances.iter()
    }

    /// Returns the instances that DNS names resolve to: all that are not critical.
    pub fn healthy(&self) -> &[Arc<Instance>] {
        let well = || self.instances.iter().filter(|one| one.status != Status::Critical).cloned().collect();
        self.healthy.get_or_init(well)
    }

    /// Returns the position of an instance in the sorted list, or else the position at which to insert it.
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
