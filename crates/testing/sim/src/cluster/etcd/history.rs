//! What a member's agent reports, and the comparison of the members' histories before one of them starts.

use super::{Etcd, Node};
use crate::os::{self, network};
use api::{
    Bytes, Name,
    cluster::managers::{
        MemberRole,
        history::History,
        host::{HostMember, MemberFault, StoreHealth},
        verdict::Verdict,
    },
};
use std::{collections::BTreeMap, rc::Rc};
use store::ReplicaStatus;

fn health(status: ReplicaStatus) -> StoreHealth {
    let ReplicaStatus { leader, is_learner, version, term, index, size, in_use, quota, alarms, .. } = status;
    let [size, in_use, quota] = [size, in_use, quota].map(Bytes);
    StoreHealth { version, has_quorum: leader.is_some(), is_learner, term, index, size, in_use, quota, alarms }
}

impl Etcd {
    pub(in crate::cluster) fn report(&self, node: &Node, role: MemberRole) -> HostMember {
        let is_full = node.machine.is_disk_full() && !node.is_running();
        let stopped = is_full.then(|| MemberFault::Stopped { cause: "no space left on device".to_owned() });
        let (fault, history) = (node.rejected.borrow().clone().or(stopped), node.history.borrow().clone());
        HostMember { id: node.id, role, address: node.address.get(), store: self.status(node).map(health), fault, history }
    }

    /// Returns the other members whose machines a member reaches.
    fn reachable(&self, node: &Node) -> Vec<Rc<Node>> {
        let is_reached = |other: &Node| network::unreachable_since(node.machine.address, other.machine.address).is_none();
        let nodes = self.nodes.borrow();
        nodes
            .iter()
            .filter(|other| other.id != node.id && self.member(other.id).is_some() && is_reached(other))
            .cloned()
            .collect()
    }

    fn compare(&self, node: &Node, history: &History) -> Verdict {
        let reports =
            self.reachable(node).into_iter().map(|other| (other.name.clone(), self.report(&other, MemberRole::Manager)));
        history.compare(&node.name, node.id, &reports.collect::<BTreeMap<Name, _>>())
    }

    /// Whether a member that it reaches has recorded a later state of a member's disk than `snapshot`.
    pub(in crate::cluster) fn is_known_to_be_past(&self, node: &Node, snapshot: &History) -> bool {
        self.reachable(node).iter().any(|other| snapshot.has_forgotten(node.id, other.history.borrow().records.get(&node.name)))
    }

    /// Starts a member unless its copy is rejected. The run fails if a member starts although its disk was reverted.
    pub(in crate::cluster) fn start_member(&self, node: &Node) {
        let verdict = self.compare(node, &node.history.borrow());
        if let Verdict::Reject(fault) = verdict {
            node.reject(fault);
        }
        if node.rejected.borrow().is_some() {
            return;
        }
        if node.is_reverted.get() {
            os::fail(format!("the member of {} starts although it has forgotten votes and writes", node.name));
        }
        node.start();
    }

    /// Returns the member with the newest data among all that a server has had.
    pub(in crate::cluster) fn newest_copy(&self, server: &Name) -> Option<Rc<Node>> {
        self.nodes.borrow().iter().filter(|node| node.name == *server).max_by_key(|node| node.applied.get()).cloned()
    }
}
