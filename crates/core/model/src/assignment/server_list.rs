//! The list of servers in an assignment: the peers and the fingerprints of their keys. It is most of a large cluster's
//! assignment, so a new session leaves it out if the agent has the same version.

use super::Assignment;
use std::sync::Arc;

/// The section whose desired value is the list's version, a digest of its content. Only large clusters have it.
pub const SECTION: &str = "servers";
/// The request header in which an agent names the version that it has.
pub const HEADER: &str = "roost-server-list";

impl Assignment {
    /// Returns the version of the list of servers, if the manager has sent one.
    pub fn server_list_version(&self) -> Option<&str> {
        self.section_value(SECTION)?.as_str()
    }

    /// Empties the list of servers if it has the version `known`.
    pub fn omit_server_list(&mut self, known: &str) {
        if self.server_list_version() == Some(known) {
            let network = &mut self.network;
            (network.peers, network.mesh.members, network.mesh.workers) = Default::default();
        }
    }

    /// Undoes [`Self::omit_server_list`] with the assignment whose version the agent has named. Returns whether the versions match.
    pub fn restore_server_list(&mut self, known: &Self) -> bool {
        let is_same = self.server_list_version().is_some_and(|version| known.server_list_version() == Some(version));
        if is_same {
            self.network.peers = known.network.peers.clone();
            self.network.mesh.members = Arc::clone(&known.network.mesh.members);
            self.network.mesh.workers = Arc::clone(&known.network.mesh.workers);
        }
        is_same
    }
}
