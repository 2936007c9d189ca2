//! Runs the steps against a model of the members, in which server `sN` has the address 192.0.2.N.

use super::*;
use api::{
    Bytes,
    cluster::server::{Liveness, ServerSpec},
};
use std::sync::Arc;

fn name(number: u8) -> Name {
    format!("s{number}").parse().unwrap()
}

struct Model {
    state: ClusterState,
    seen: Observed,
    next_id: u64,
}

impl Model {
    fn new(members: &[u8]) -> Self {
        let mut state = ClusterState::default();
        for number in 1..=5 {
            let spec = ServerSpec {
                name: name(number),
                number: number.into(),
                address: [192, 0, 2, number].into(),
                subnet: format!("10.0.{number}.0/24").parse().unwrap(),
                manager: number == 1,
                draining: false,
                cordoned: false,
                labels: Default::default(),
                taints: Vec::new(),
                key_fingerprint: String::new(),
                worker: false,
                facts: Default::default(),
                joined: Default::default(),
                mesh: Default::default(),
            };
            state.servers.insert(name(number), Arc::new(spec));
            state.liveness.insert(name(number), Liveness::Alive);
        }
        let hosts = (1..=5).map(|number| (name(number), None)).collect();
        let seen = Observed { own: name(1), store: ObservedStore::Embedded, hosts, serving: [name(1)].into() };
        let mut model = Self { state, seen, next_id: 1 };
        assert_eq!(model.request(members), None);
        model
    }

    /// Requests these managers, and returns the step at which the leader waits.
    fn request(&mut self, members: &[u8]) -> Option<Step> {
        let before = requested(&self.state, &self.seen.own);
        let record = Arc::make_mut(&mut self.state.membership);
        record.members = members.iter().map(|number| (name(*number), MemberRole::Manager)).collect();
        record.retiring.extend(before.into_keys().filter(|name| !record.members.contains_key(name)));
        members.iter().for_each(|number| self.spec(&name(*number)).manager = true);
        for _ in 0..60 {
            match next_step(&self.state, &self.seen) {
                end @ (None | Some(Step::WaitFor(_))) => return end,
                Some(step) => self.apply(step),
            }
        }
        panic!("the steps do not end: {:?}", self.seen);
    }

    fn spec(&mut self, name: &Name) -> &mut ServerSpec {
        Arc::make_mut(self.state.servers.get_mut(name).unwrap())
    }

    fn apply(&mut self, step: Step) {
        let (mut members, own) = (self.seen.members().to_vec(), self.seen.own.clone());
        let at = |id: u64| self.seen.members().iter().position(|member| member.id == id).unwrap();
        self.next_id += 1;
        match step {
            Step::MoveToEtcd => {
                members.push(StoreMember { id: 1, name: None, address: self.spec(&own).address, is_learner: false })
            }
            Step::MoveToEmbedded => assert_eq!(std::mem::take(&mut members).len(), 1),
            Step::AddLearner(_, address) => members.push(StoreMember { id: self.next_id, name: None, address, is_learner: true }),
            Step::SetUp(name, id) => {
                members[at(id)].name = Some(name.clone());
                let store =
                    Some(StoreHealth { version: "3.5.16".to_owned(), has_quorum: true, quota: Bytes(99), ..Default::default() });
                let address = self.spec(&name).address;
                let host = HostMember { id, role: MemberRole::Manager, address, store, fault: None, history: Default::default() };
                self.seen.hosts.insert(name.clone(), Some(host));
                self.seen.serving.insert(name);
            }
            Step::SetAddress(id, address) => {
                assert!(!members[at(id)].is_learner, "etcd would list the learner as a voter");
                members[at(id)].address = address;
            }
            Step::Promote(_, id) => members[at(id)].is_learner = false,
            Step::Remove(member) => members.retain(|other| *other != member),
            Step::Unlist(name) => self.spec(&name).manager = false,
            Step::Retire(name) => assert!(Arc::make_mut(&mut self.state.membership).retiring.remove(&name)),
            Step::StepDown => self.seen.own = (1..=5).map(name).find(|name| self.seen.can_lead(&self.state, name)).unwrap(),
            Step::Defragment(_) | Step::WaitFor(_) => unreachable!(),
        }
        assert!(members.iter().filter(|member| member.is_learner).count() <= 1, "etcd allows one learner");
        self.seen.store = if members.is_empty() { ObservedStore::Embedded } else { ObservedStore::Replicated(members) };
    }

    fn switch_off(&mut self, number: u8) {
        self.seen.hosts.remove(&name(number));
        self.seen.serving.remove(&name(number));
        self.state.liveness.insert(name(number), Liveness::Lost);
    }

    fn host(&mut self, number: u8) -> &mut HostMember {
        self.seen.hosts.get_mut(&name(number)).unwrap().as_mut().unwrap()
    }

    fn voters(&self) -> usize {
        self.seen.members().iter().filter(|member| !member.is_learner).count()
    }
}

#[test]
fn every_set_of_managers_is_reached_from_every_other() {
    let set = |bits: u8| (1..=5).filter(|number| bits >> (number - 1) & 1 == 1).collect::<Vec<u8>>();
    for (from, to) in (1..32).flat_map(|from| (1..32).map(move |to| (set(from), set(to)))) {
        let mut model = Model::new(&from);
        assert_eq!(model.request(&to), None, "{from:?} to {to:?}");
        let status = status(&model.state, &model.seen);
        assert!(
            (1..=5).all(|one| status.has_reached(&name(one), to.contains(&one).then_some(MemberRole::Manager))),
            "{status:?}"
        );
        assert_eq!((model.voters(), status.tolerated_failures), [(0, 0), (1, 0), (3, 1), (4, 1), (5, 2)][to.len() - 1]);
    }
}

#[test]
fn a_healthy_voter_stays_while_the_quorum_needs_it() {
    let mut model = Model::new(&[1, 2, 3]);
    model.switch_off(3);
    assert_eq!(status(&model.state, &model.seen).tolerated_failures, 0);
    assert!(model.request(&[1, 3]).is_some());
    assert!(!model.seen.could_continue_with(&model.state, &model.state.membership.members));
    assert_eq!(model.voters(), 3);
    assert_eq!((model.request(&[1]), &model.seen.store), (None, &ObservedStore::Embedded));
    assert_eq!(model.state.membership.retiring, [name(3)].into(), "it is retired when it returns");
}

#[test]
fn the_standby_gets_no_vote_while_the_third_manager_is_away() {
    let mut model = Model::new(&[1, 2]);
    model.switch_off(3);
    assert_eq!(model.request(&[1, 2, 3]), Some(Step::WaitFor("the agent of s3 to answer".to_owned())));
    assert_eq!(model.voters(), 1);
}

#[test]
fn a_member_keeps_its_id_with_a_new_address_and_not_with_an_empty_disk() {
    let mut model = Model::new(&[1, 2, 3]);
    let member = |model: &Model, number| model.seen.member_of(&model.state, &name(number)).cloned().unwrap();
    let (moved, emptied, address) = (member(&model, 2), member(&model, 3), [192, 0, 2, 99].into());
    model.spec(&name(2)).address = address;
    model.seen.hosts.insert(name(3), None);
    assert_eq!(model.request(&[1, 2, 3]), None);
    assert_eq!(member(&model, 2), StoreMember { address, ..moved });
    assert_ne!(member(&model, 3).id, emptied.id);
    assert_eq!(model.voters(), 3);
}

#[test]
fn a_member_gets_its_certificate_before_the_next_address_changes() {
    let mut model = Model::new(&[1, 2, 3]);
    let id = model.seen.member_of(&model.state, &name(3)).unwrap().id;
    model.spec(&name(2)).address = [192, 0, 2, 98].into();
    model.spec(&name(3)).address = [192, 0, 2, 99].into();
    model.apply(Step::SetAddress(id, [192, 0, 2, 99].into()));
    assert_eq!(next_step(&model.state, &model.seen), Some(Step::SetUp(name(3), id)));
}

#[test]
fn a_member_that_has_not_started_is_added_again_when_another_changes_its_address() {
    let mut model = Model::new(&[1, 2, 3]);
    model.apply(Step::AddLearner(name(4), [192, 0, 2, 4].into()));
    let first_id = model.next_id;
    model.spec(&name(2)).address = [192, 0, 2, 99].into();
    assert_eq!((model.request(&[1, 2, 3, 4]), model.voters()), (None, 4));
    assert!(model.seen.members().iter().all(|member| member.id != first_id));
}

#[test]
fn a_standby_with_a_new_address_is_added_again_on_the_way_to_three_voters() {
    let mut model = Model::new(&[1, 2]);
    let before = model.host(2).id;
    model.spec(&name(2)).address = [192, 0, 2, 99].into();
    assert_eq!((model.request(&[1, 2, 3]), model.voters()), (None, 3));
    assert_ne!(model.host(2).id, before);
}

#[test]
fn each_fault_is_named_and_is_repaired_unless_that_could_lose_writes() {
    let cases = [
        (MemberFault::Damaged, true, true),
        (MemberFault::Reverted { noticed_by: name(1) }, true, true),
        (MemberFault::DamagedKeys, true, false),
        (MemberFault::Diverged { reverted: name(2) }, false, false),
        (MemberFault::Stopped { cause: "no space left on device".to_owned() }, false, false),
    ];
    for (fault, is_repaired, is_replaced) in cases {
        let mut model = Model::new(&[1, 2, 3]);
        let before = model.host(3).clone();
        *model.host(3) = HostMember { store: None, fault: Some(fault.clone()), ..before };
        let shown = status(&model.state, &model.seen);
        assert_eq!((shown.tolerated_failures, shown.warnings), (0, vec![fault.describe(&name(3))]));
        assert_eq!(model.request(&[1, 2, 3]), None);
        assert_eq!((model.host(3).fault.is_none(), model.host(3).id != before.id), (is_repaired, is_replaced), "{fault:?}");
    }
}

#[test]
fn a_voter_with_an_older_etcd_than_the_leader_does_not_become_a_standby() {
    let mut model = Model::new(&[1, 2, 3]);
    model.host(2).store.as_mut().unwrap().version = "3.4.23".to_owned();
    assert_eq!((model.request(&[1, 2]), model.voters()), (None, 2));
    assert_eq!(status(&model.state, &model.seen).tolerated_failures, 0);
}
