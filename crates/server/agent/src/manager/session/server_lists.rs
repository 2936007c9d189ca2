//! Lets equal lists of servers share their memory. In a large cluster they are most of an assignment.
//!
//! The full assignment of a new session then reuses the lists of the last one, and the agents of hollow servers, which run in one
//! process, keep one copy among them.

use base::sync::IgnorePoison as _;
use model::assignment::{Assignment, Peer, Peers};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, Weak},
};

/// The lists of the last full assignment, for as long as any assignment uses them.
pub struct ServerLists {
    servers: Mutex<Weak<Vec<Peer>>>,
    members: Mutex<Weak<BTreeSet<String>>>,
}

impl ServerLists {
    pub const fn new() -> Self {
        Self { servers: Mutex::new(Weak::new()), members: Mutex::new(Weak::new()) }
    }

    /// Replaces an assignment's lists with the known ones if they are equal. The assignment keeps its value.
    pub fn share(&self, assignment: &mut Assignment) {
        let (name, network) = (&assignment.server, &mut assignment.network);
        let own =
            Peer { name: name.clone(), number: network.number, underlay: network.underlay, subnet: network.subnet, key: None };
        let mut servers: Vec<Peer> = network.peers.iter().cloned().collect();
        servers.insert(servers.partition_point(|peer| peer.number < own.number), own);
        network.peers = Peers::except(intern(&self.servers, Arc::new(servers)), name.clone());
        network.mesh.members = intern(&self.members, Arc::clone(&network.mesh.members));
    }
}

fn intern<T: PartialEq>(last: &Mutex<Weak<T>>, fresh: Arc<T>) -> Arc<T> {
    let mut last = last.lock().ignore_poison();
    let shared = last.upgrade().filter(|known| *known == fresh).unwrap_or(fresh);
    *last = Arc::downgrade(&shared);
    shared
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn only_equal_lists_are_shared_and_no_assignment_changes() {
        let lists = ServerLists::new();
        let shared = [3, 3, 4].map(|last| {
            let mut assignment = testing::assignment(1);
            assignment.network.peers = (2..=last).map(testing::peer).collect();
            let before = assignment.clone();
            lists.share(&mut assignment);
            assert_eq!(assignment, before);
            assignment
        });
        let first_peer = |at: usize| shared[at].network.peers.iter().next().unwrap();
        assert!(std::ptr::eq(first_peer(0), first_peer(1)) && !std::ptr::eq(first_peer(1), first_peer(2)));
    }
}
