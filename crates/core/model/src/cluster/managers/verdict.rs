//! Decides from the members' histories whether one of them may run.

use super::{
    history::History,
    host::{HostMember, MemberFault},
};
use crate::Name;
use std::collections::BTreeMap;

/// Whether a member may run on its copy of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Run,
    /// This other member has gone back in time and has not noticed yet. The two together could elect a leader that lacks writes.
    WaitFor(Name),
    Reject(MemberFault),
}

impl History {
    /// Compares the history of the member `id` on the server `own` with those of the other members that have answered.
    pub fn compare(&self, own: &Name, id: u64, others: &BTreeMap<Name, HostMember>) -> Verdict {
        if let Some((name, _)) = others.iter().find(|(_, other)| self.has_forgotten(id, other.history.records.get(own))) {
            return Verdict::Reject(MemberFault::Reverted { noticed_by: name.clone() });
        }
        let mut active = others.iter().filter(|(_, other)| !other.fault.as_ref().is_some_and(MemberFault::rejects_copy));
        match active.find(|(name, other)| other.history.has_forgotten(other.id, self.records.get(*name))) {
            Some((name, other)) if other.votes_in_quorum() => Verdict::Reject(MemberFault::Diverged { reverted: name.clone() }),
            Some((name, _)) => Verdict::WaitFor(name.clone()),
            None => Verdict::Run,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::managers::{
        MemberRole,
        history::{Generation, MemberRecord},
        host::StoreHealth,
    };
    use std::net::{IpAddr, Ipv4Addr};

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    #[test]
    fn the_reverted_member_is_rejected_and_the_other_does_not_run_beside_it() {
        let (s1, s2, reverted) = (name("s1"), name("s2"), History::default());
        let record = MemberRecord { id: 2, address: ADDRESS, generation: Generation { run: 1, number: 1 } };
        let informed = History { records: [(s2.clone(), record)].into(), ..History::default() };
        let host = |id, history: &History, fault, store| HostMember {
            id,
            role: MemberRole::Manager,
            address: ADDRESS,
            store,
            fault,
            history: history.clone(),
        };
        let fault = MemberFault::Reverted { noticed_by: s1.clone() };
        let others = [(s1.clone(), host(1, &informed, None, None))].into();
        assert_eq!(reverted.compare(&s2, 2, &others), Verdict::Reject(fault.clone()));
        let beside = |fault, store| informed.compare(&s1, 1, &[(s2.clone(), host(2, &reverted, fault, store))].into());
        assert_eq!(beside(None, None), Verdict::WaitFor(s2.clone()));
        assert_eq!(beside(Some(fault), None), Verdict::Run);
        let voting = StoreHealth { has_quorum: true, ..StoreHealth::default() };
        assert_eq!(beside(None, Some(voting)), Verdict::Reject(MemberFault::Diverged { reverted: s2.clone() }));
    }
}
