//! Decides how the members of the store reach the requested ones, and describes their state.

mod status;
mod step;
#[cfg(test)]
mod tests;

pub use status::status;
pub use step::{Step, next_step};

use api::{
    ClusterState, Name,
    cluster::managers::{
        MemberRole, StoreMember,
        host::{HostMember, MemberFault, StoreHealth},
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// What a manager has found out about the members.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The manager's own server.
    pub own: Name,
    pub store: ObservedStore,
    /// The member that each server is set up as. A server whose agent did not answer has no entry.
    pub hosts: BTreeMap<Name, Option<HostMember>>,
    /// The servers whose manager accepts connections.
    pub serving: BTreeSet<Name>,
}

/// The store of the manager that observes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObservedStore {
    Embedded,
    Replicated(Vec<StoreMember>),
    /// The store is replicated, and no manager leads.
    ReadOnly,
}

/// Returns the requested members, including the first manager of a cluster that has never had another.
pub fn requested(state: &ClusterState, own: &Name) -> BTreeMap<Name, MemberRole> {
    let members = &state.membership.members;
    if members.is_empty() { [(own.clone(), MemberRole::Manager)].into() } else { members.clone() }
}

impl Observed {
    /// Returns the members that the store lists.
    pub fn members(&self) -> &[StoreMember] {
        if let ObservedStore::Replicated(members) = &self.store { members } else { &[] }
    }

    /// Returns a server's member. One that has not started yet is recognised by its address.
    pub fn member_of(&self, state: &ClusterState, server: &Name) -> Option<&StoreMember> {
        let address = state.servers.get(server).map(|spec| spec.address);
        let started = self.members().iter().find(|member| member.name.as_ref() == Some(server));
        started.or_else(|| self.members().iter().find(|member| member.name.is_none() && Some(member.address) == address))
    }

    /// Returns the state of a server's etcd, if that answered.
    pub fn health(&self, server: &Name) -> Option<&StoreHealth> {
        self.hosts.get(server)?.as_ref()?.store.as_ref()
    }

    /// Returns what a server reports to be wrong with the member `id`.
    pub fn fault(&self, server: &Name, id: u64) -> Option<&MemberFault> {
        self.hosts.get(server)?.as_ref().filter(|host| host.id == id)?.fault.as_ref()
    }

    /// Returns the version of a server's etcd, or the one that ran last if it does not answer.
    pub fn etcd_version(&self, server: &Name) -> Option<&str> {
        let host = self.hosts.get(server)?.as_ref()?;
        host.store.as_ref().map(|store| store.version.as_str()).or(host.history.etcd_version.as_deref())
    }

    /// Whether a member runs and is in contact with a majority. The leader's own member is, even if its agent is away.
    fn is_healthy(&self, member: &StoreMember) -> bool {
        member.name.as_ref().is_some_and(|name| {
            let is_same = self.hosts.get(name).and_then(Option::as_ref).is_some_and(|host| host.id == member.id);
            *name == self.own || is_same && self.health(name).is_some_and(|health| health.has_quorum)
        })
    }

    /// Whether a server could take over from the leader now.
    fn can_lead(&self, state: &ClusterState, server: &Name) -> bool {
        let votes = self.member_of(state, server).is_some_and(|member| !member.is_learner && self.is_healthy(member));
        votes && state.membership.may_lead(server) && self.serving.contains(server)
    }

    /// Returns how many more of these voters may fail, or `None` if too few are healthy for a majority.
    fn spare_voters<'a>(&self, voters: impl Iterator<Item = &'a StoreMember> + Clone) -> Option<usize> {
        voters.clone().filter(|member| self.is_healthy(member)).count().checked_sub(voters.count() / 2 + 1)
    }

    /// Whether these members would have a quorum and a manager that runs, once all others have left.
    pub fn could_continue_with(&self, state: &ClusterState, members: &BTreeMap<Name, MemberRole>) -> bool {
        let stays = members.contains_key(&self.own);
        let remaining = members.keys().filter_map(|name| self.member_of(state, name));
        // A learner is promoted before the leader leaves.
        let has_quorum = self.spare_voters(remaining.filter(|member| !member.is_learner || !stays)).is_some();
        match self.store {
            ObservedStore::Embedded => stays,
            _ => has_quorum && (stays || members.keys().any(|name| self.serving.contains(name))),
        }
    }
}
