//! The list of etcd's members, and the changes to it that etcd allows.

use super::{Etcd, Node};
use crate::os;
use std::{collections::BTreeSet, rc::Rc};
use store::{Member, MemberChange};

pub fn new_id() -> u64 {
    os::choose(|random| random.bits()) | 1
}

impl Etcd {
    pub fn members(&self) -> Vec<Member> {
        self.members.borrow().clone()
    }

    /// Returns the number of members that vote.
    pub fn voters(&self) -> usize {
        self.members.borrow().iter().filter(|member| !member.is_learner).count()
    }

    pub(super) fn member(&self, id: u64) -> Option<Member> {
        self.members.borrow().iter().find(|member| member.id == id).cloned()
    }

    pub(super) fn is_voter(&self, id: u64) -> bool {
        self.members.borrow().iter().any(|member| member.id == id && !member.is_learner)
    }

    /// Adds a process without data. That fails the run if the member has run before, because it would have forgotten its votes.
    pub(in crate::cluster) fn add_node(&self, node: &Rc<Node>) {
        if self.member(node.id).is_some_and(|member| member.name.is_some()) {
            os::fail(format!("the member of {} starts again without its data", node.name));
        }
        self.nodes.borrow_mut().push(Rc::clone(node));
    }

    /// Whether the leader sends the log to a process. A new member is given its name here.
    pub(super) fn admit(&self, node: &Node) -> bool {
        let mut members = self.members.borrow_mut();
        let Some(index) = members.iter().position(|member| member.id == node.id) else { return false };
        if members[index].name.is_none() && members.iter().map(|one| one.address).collect::<BTreeSet<_>>() == *node.peers.borrow()
        {
            os::note(format_args!("the member of {} has started", node.name));
            members[index].name = Some(node.name.to_string());
        }
        members[index].name.is_some()
    }

    /// Returns the reason why the member `via` refuses a change, if it does.
    fn refusal(&self, via: &Node, change: MemberChange) -> Option<&'static str> {
        let (members, active) = (self.members(), self.linked_voters(via));
        let is_in_sync =
            |id| self.nodes.borrow().iter().any(|node| node.id == id && node.answers() && self.leader_of(node).is_some());
        let is_taken = |address, own| members.iter().any(|member| member.address == address && Some(member.id) != own);
        let is_needed = |id| active.iter().any(|node| node.id == id) && (active.len() - 1) * 2 < self.voters();
        Some(match change {
            MemberChange::Promote(id) | MemberChange::Remove(id) | MemberChange::SetAddress(id, _)
                if self.member(id).is_none() =>
            {
                "there is no such member"
            }
            MemberChange::AddLearner(address) if is_taken(address, None) => "another member has that address",
            MemberChange::SetAddress(id, address) if is_taken(address, Some(id)) => "another member has that address",
            MemberChange::AddLearner(_) if members.len() > self.voters() => "there is a learner already",
            MemberChange::AddLearner(_) if active.len() < self.voters() => "a voter does not answer",
            MemberChange::Promote(id) if self.is_voter(id) => "the member is not a learner",
            MemberChange::Promote(id) if !is_in_sync(id) => "the learner has not caught up",
            MemberChange::Remove(id) if is_needed(id) => "the other members would have no quorum",
            _ => return None,
        })
    }

    pub(super) fn change_members(&self, via: &Node, change: MemberChange) -> Result<(), &'static str> {
        if let Some(why) = self.refusal(via, change) {
            os::note(format_args!("refuses {change:?}: {why}"));
            return Err(why);
        }
        if matches!(change, MemberChange::SetAddress(id, _) if !self.is_voter(id)) {
            os::fail("the address of a learner is changed, after which etcd would list it as a voter");
        }
        let mut members = self.members.borrow_mut();
        match change {
            MemberChange::AddLearner(address) => members.push(Member { id: new_id(), name: None, address, is_learner: true }),
            MemberChange::Remove(id) => members.retain(|one| one.id != id),
            MemberChange::Promote(id) => members.iter_mut().filter(|one| one.id == id).for_each(|one| one.is_learner = false),
            MemberChange::SetAddress(id, to) => members.iter_mut().filter(|one| one.id == id).for_each(|one| one.address = to),
        }
        let show = |one: &Member| format!("{}{}", one.address, if one.is_learner { " (learner)" } else { "" });
        os::note(format_args!("has the members {}", members.iter().map(show).collect::<Vec<_>>().join(", ")));
        Ok(())
    }
}
