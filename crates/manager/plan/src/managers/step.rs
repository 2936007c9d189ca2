//! Chooses the next change to the members. Each is chosen from what is observed, so any leader can continue after any other.

use super::{Observed, ObservedStore, requested};
use api::{
    ClusterState, Name,
    cluster::{
        managers::{
            MemberRole, StoreMember, etcd_version,
            host::{HostMember, MemberFault, StoreHealth},
        },
        server::Liveness,
    },
};
use std::{collections::BTreeMap, fmt, net::IpAddr};

/// One change to the members. The numbers are the ids of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Restart the manager, which then moves the store to etcd.
    MoveToEtcd,
    /// Restart the manager, which then moves the store to an embedded one.
    MoveToEmbedded,
    AddLearner(Name, IpAddr),
    /// Send a server its certificate and its role.
    SetUp(Name, u64),
    SetAddress(u64, IpAddr),
    Promote(Name, u64),
    Remove(StoreMember),
    /// Take a server whose member is gone off the agents' list of managers.
    Unlist(Name),
    /// Stop the manager and the etcd of a former member.
    Retire(Name),
    /// Let another manager lead, which then removes this one.
    StepDown,
    Defragment(Name),
    /// Nothing can be done before this happens.
    WaitFor(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MoveToEtcd => f.write_str("moving the store to etcd"),
            Self::MoveToEmbedded => f.write_str("moving the store to the only manager"),
            Self::AddLearner(name, _) => write!(f, "adding {name} to the store"),
            Self::SetUp(name, _) => write!(f, "setting up the store on {name}"),
            Self::SetAddress(_, address) => write!(f, "changing a member's address to {address}"),
            Self::Promote(name, _) => write!(f, "making {name} a voter"),
            Self::Remove(StoreMember { name: Some(name), .. }) => write!(f, "removing {name} from the store"),
            Self::Remove(member) => write!(f, "removing the member at {} from the store", member.address),
            Self::Unlist(name) | Self::Retire(name) => write!(f, "making {name} an ordinary server"),
            Self::StepDown => f.write_str("letting another manager lead"),
            Self::Defragment(name) => write!(f, "defragmenting the store on {name}"),
            Self::WaitFor(what) => write!(f, "waiting for {what}"),
        }
    }
}

/// Returns the leader's next step, or `None` if the members are as requested.
pub fn next_step(state: &ClusterState, observed: &Observed) -> Option<Step> {
    let input = Input { state, observed, requested: requested(state, &observed.own) };
    let is_shared = state.membership.needs_replication(&observed.own);
    match observed.store {
        ObservedStore::ReadOnly => None,
        ObservedStore::Embedded => input.retire().or(is_shared.then_some(Step::MoveToEtcd)),
        ObservedStore::Replicated(_) => {
            let steps = [input.remove(), input.update(), input.grow(), input.step_down(), input.retire()];
            // A step that waits must not hold up one that can be taken.
            let step = steps.into_iter().flatten().min_by_key(|step| matches!(step, Step::WaitFor(_)));
            step.or((!is_shared).then_some(Step::MoveToEmbedded)).or_else(|| input.defragment())
        }
    }
}

struct Input<'a> {
    state: &'a ClusterState,
    observed: &'a Observed,
    requested: BTreeMap<Name, MemberRole>,
}

impl Input<'_> {
    /// Returns the requested servers that have a member.
    fn present(&self) -> impl Iterator<Item = (&Name, &StoreMember)> {
        self.requested.keys().filter_map(|name| Some((name, self.observed.member_of(self.state, name)?)))
    }

    /// Whether the leader is to be the only voter. With two voters, the loss of either would stop the cluster.
    fn wants_standby(&self) -> bool {
        self.requested.len() == 2 && self.requested.contains_key(&self.observed.own)
    }

    fn retire(&self) -> Option<Step> {
        let is_out = |name: &&Name| **name != self.observed.own && self.observed.member_of(self.state, name).is_none();
        self.state.membership.retiring.iter().filter(is_out).find_map(|name| {
            if self.state.servers.get(name)?.manager {
                return Some(Step::Unlist(name.clone()));
            }
            // The agent must follow this leader. A trial restore would otherwise retire the managers of the real cluster.
            (self.state.liveness(name) == Liveness::Alive).then(|| Step::Retire(name.clone()))
        })
    }

    fn update(&self) -> Option<Step> {
        let due = self.present().filter_map(|(name, member)| {
            let address = self.state.servers.get(name)?.address;
            if member.address != address {
                return (!member.is_learner).then(|| self.remove_unstarted().unwrap_or(Step::SetAddress(member.id, address)));
            }
            let is_due = match self.observed.hosts.get(name)?.as_ref().filter(|host| host.id == member.id) {
                Some(host) if host.fault.as_ref().is_some_and(MemberFault::rejects_copy) => false,
                Some(host) if host.fault == Some(MemberFault::DamagedKeys) => true,
                Some(host) => host.address != address || Some(&host.role) != self.requested.get(name),
                // A member that has run must not start again without its data, because it would forget its votes.
                None => member.name.is_none(),
            };
            is_due.then(|| Step::SetUp(name.clone(), member.id))
        });
        // A member accepts no connection between the change of its address and its new certificate, so it gets that first.
        due.min_by_key(|step| !matches!(step, Step::SetUp(name, _) if self.observed.hosts.get(name).is_some_and(Option::is_some)))
    }

    /// Whether a member is to be removed, either for good or to be added again with a new id.
    fn is_surplus(&self, member: &StoreMember) -> bool {
        let Self { observed, state, .. } = self;
        let Some((name, _)) = self.present().find(|(_, kept)| kept.id == member.id) else {
            return member.is_learner || !self.is_replacement_coming();
        };
        let has_other = observed.hosts.get(name).is_some_and(|host| host.as_ref().is_none_or(|host| host.id != member.id));
        let is_unusable = observed.fault(name, member.id).is_some_and(MemberFault::needs_new_copy);
        // etcd lists a learner whose address is changed as a voter, without giving it a vote.
        let has_moved = member.is_learner && state.servers.get(name).is_some_and(|spec| spec.address != member.address);
        member.name.is_some() && has_other || is_unusable || has_moved || self.must_become_standby(name, member)
    }

    /// etcd cannot take a member's vote away, so a future standby is removed and added again. One with an older etcd than the
    /// leader's keeps its vote, because it could not join again.
    fn must_become_standby(&self, name: &Name, member: &StoreMember) -> bool {
        let versions = self.observed.etcd_version(name).zip(self.observed.etcd_version(&self.observed.own));
        let is_older = versions.is_some_and(|(theirs, own)| etcd_version::is_older_series(theirs, own));
        self.wants_standby() && !member.is_learner && self.observed.members().len() == 2 && !is_older
    }

    /// Whether a new member is joining, and nothing is known to hold it up. A demoted voter stays until then, so that the number of
    /// copies does not fall in between.
    fn is_replacement_coming(&self) -> bool {
        let Self { observed, .. } = self;
        let is_joining = |id: u64| self.present().any(|(_, kept)| kept.id == id);
        let works = |member: &StoreMember| if member.is_learner { is_joining(member.id) } else { observed.is_healthy(member) };
        let has_stopped = |host: &HostMember| matches!(host.fault, Some(MemberFault::Stopped { .. }));
        let is_able = |name: &Name| observed.hosts.get(name).is_some_and(|host| !host.as_ref().is_some_and(has_stopped));
        self.requested.keys().all(is_able) && observed.members().iter().all(works) && self.grow().is_some()
    }

    fn remove(&self) -> Option<Step> {
        let Self { observed, .. } = self;
        let others = observed.members().iter().filter(|member| member.name.as_ref() != Some(&observed.own));
        let member = others.filter(|member| self.is_surplus(member)).min_by_key(|member| observed.is_healthy(member))?;
        let voters = observed.members().iter().filter(|other| !other.is_learner && other.id != member.id);
        Some(match observed.spare_voters(voters) {
            Some(_) => self.remove_unstarted().unwrap_or_else(|| Step::Remove(member.clone())),
            None => Step::WaitFor("a majority of the remaining members to answer".to_owned()),
        })
    }

    /// A new member starts only if its settings list the present members. It is therefore removed before they change, and added
    /// again afterwards.
    fn remove_unstarted(&self) -> Option<Step> {
        self.observed.members().iter().find(|member| member.is_learner && member.name.is_none()).cloned().map(Step::Remove)
    }

    /// etcd adds no member while a voter is away.
    fn add(&self, server: &Name) -> Option<Step> {
        let lost = self.present().find(|(name, _)| **name != self.observed.own && self.state.liveness(name) == Liveness::Lost);
        Some(match lost {
            Some((name, _)) => Step::WaitFor(format!("{name} to return or to be demoted")),
            None => Step::AddLearner(server.clone(), self.state.servers.get(server)?.address),
        })
    }

    fn grow(&self) -> Option<Step> {
        let missing = self.requested.keys().filter(|name| self.observed.member_of(self.state, name).is_none());
        let next = missing.min_by_key(|name| !self.observed.hosts.contains_key(*name));
        let silent = next.filter(|name| !self.observed.hosts.contains_key(*name));
        let wait = silent.map(|name| Step::WaitFor(format!("the agent of {name} to answer")));
        let Some((name, learner)) = self.present().find(|(_, member)| member.is_learner) else {
            return wait.or(self.add(next?));
        };
        if self.wants_standby() && learner.name.is_some() {
            let is_starting = self.observed.is_healthy(learner) && !self.observed.serving.contains(name);
            return is_starting.then(|| Step::WaitFor(format!("the manager on {name} to start")));
        }
        if !self.observed.is_healthy(learner) {
            return Some(Step::WaitFor(format!("the store on {name} to reach the others on port {}", api::path::STORE_PORT)));
        }
        // A second voter is only a risk until a third can follow.
        wait.filter(|_| self.observed.members().len() == 2).or(Some(Step::Promote(name.clone(), learner.id)))
    }

    fn step_down(&self) -> Option<Step> {
        let has_successor = self.requested.keys().any(|name| self.observed.can_lead(self.state, name));
        let step = if has_successor { Step::StepDown } else { Step::WaitFor("a manager that can lead".to_owned()) };
        (!self.requested.contains_key(&self.observed.own)).then_some(step)
    }

    /// Defragmenting blocks a member, so it is done only while all are healthy, and on the leader last.
    fn defragment(&self) -> Option<Step> {
        let is_due = |health: &StoreHealth| health.size.0 > health.quota.0 / 8 && health.in_use.0 < health.size.0 / 2;
        let due = self.present().filter(|(name, member)| !member.is_learner && self.observed.health(name).is_some_and(is_due));
        let (name, _) = due.min_by_key(|(name, _)| **name == self.observed.own)?;
        self.present().all(|(_, member)| self.observed.is_healthy(member)).then(|| Step::Defragment(name.clone()))
    }
}
