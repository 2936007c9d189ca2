//! A model of etcd, without a consensus protocol. The members share one log, and the simulated network decides which of them can
//! use it.

mod history;
mod members;
mod node;
mod replica;

pub(super) use node::Node;

use super::store::DurableStore;
use crate::os::{self, Machine, Process, network};
use api::Name;
use node::Contact;
use std::{
    cell::{Cell, RefCell},
    ops::RangeInclusive,
    rc::{Rc, Weak},
    time::Duration,
};
use store::Member;

/// The version of etcd on a server, unless a test sets another.
pub(super) const VERSION: &str = "3.5.16";
/// The time between two heartbeats of etcd's leader.
const TICK: Duration = Duration::from_millis(100);
/// The time from the loss of a leader to an election, in milliseconds.
const ELECTION_MILLIS: RangeInclusive<u64> = 700..=1_400;

thread_local! {
    static ALL: RefCell<Vec<Weak<Etcd>>> = const { RefCell::new(Vec::new()) };
}

/// One cluster of etcd. Each conversion of an embedded store creates a new one.
pub struct Etcd {
    /// The certificate of the store's CA, which identifies the cluster.
    trusted: String,
    store: RefCell<Rc<DurableStore>>,
    /// Runs the requests, which continue when their manager dies.
    process: Rc<Process>,
    members: RefCell<Vec<Member>>,
    /// Every member that has been set up, including the removed ones.
    nodes: RefCell<Vec<Rc<Node>>>,
    elected: RefCell<Option<Rc<Node>>>,
    term: Cell<u64>,
    /// The time of the next election, while there is no working leader.
    election: Cell<Option<Duration>>,
    loses_answer: Cell<bool>,
    /// The bytes of the quota that the members report as used.
    pub in_use: Cell<u64>,
}

impl Etcd {
    /// Starts a cluster of one member with the content of `store`.
    pub(super) fn found(store: Rc<DurableStore>, trusted: &str, name: &Name, machine: &Rc<Machine>) -> (Rc<Self>, Rc<Node>) {
        let node = Node::new(members::new_id(), name, machine);
        let member = Member { id: node.id, name: Some(name.to_string()), address: node.address.get(), is_learner: false };
        let etcd = Rc::new(Self {
            trusted: trusted.to_owned(),
            store: RefCell::new(store),
            process: Process::new("etcd", machine),
            members: RefCell::new(vec![member]),
            nodes: RefCell::new(vec![Rc::clone(&node)]),
            elected: RefCell::new(Some(Rc::clone(&node))),
            term: Cell::new(1),
            election: Cell::new(None),
            loses_answer: Cell::new(false),
            in_use: Cell::new(0),
        });
        ALL.with_borrow_mut(|all| all.push(Rc::downgrade(&etcd)));
        node.start();
        etcd.replicate();
        let own = Rc::clone(&etcd);
        etcd.process.spawn(async move {
            loop {
                tokio::time::sleep(TICK).await;
                own.elect();
                own.replicate();
            }
        });
        (etcd, node)
    }

    fn all() -> Vec<Rc<Self>> {
        ALL.with_borrow(|all| all.iter().filter_map(Weak::upgrade).collect())
    }

    /// Returns the cluster whose CA has this certificate.
    pub(super) fn find(trusted: &str) -> Option<Rc<Self>> {
        Self::all().into_iter().find(|etcd| etcd.trusted == trusted)
    }

    /// Returns the log that the members share.
    pub fn store(&self) -> Rc<DurableStore> {
        Rc::clone(&self.store.borrow())
    }

    /// Moves every cluster that uses `store` to `former`, because a recovery has replaced the content of `store`.
    pub(super) fn detach_all(store: &Rc<DurableStore>, former: &Rc<DurableStore>) {
        for etcd in Self::all().into_iter().filter(|etcd| Rc::ptr_eq(&etcd.store(), store)) {
            etcd.store.replace(Rc::clone(former));
        }
    }

    /// Makes every member's file reach the quota. Nothing can be added until all of them have been repaired.
    pub fn fill(&self) {
        os::note("the store reaches its quota");
        self.nodes.borrow().iter().for_each(|node| node.is_full.set(true));
    }

    /// Lets the members run on full disks, as they do while no other program takes the space of their reserves.
    pub fn release_reserves(&self) {
        self.nodes.borrow().iter().for_each(|node| node.has_room.set(true));
    }

    pub fn is_full(&self) -> bool {
        self.nodes.borrow().iter().any(|node| node.is_full.get() && self.member(node.id).is_some())
    }

    /// Makes the next commit, other than a heartbeat, time out although it is written.
    pub fn lose_next_answer(&self) {
        self.loses_answer.set(true);
    }

    /// Whether two members can exchange messages. It is enough that one of them is at its listed address.
    fn are_linked(&self, a: &Node, b: &Node) -> bool {
        let is_found = |node: &Node| {
            let present = network::address_of(node.machine.address);
            node.address.get() == present && self.member(node.id).is_some_and(|member| member.address == present)
        };
        let is_routed = network::unreachable_since(a.machine.address, b.machine.address).is_none();
        a.is_running() && b.is_running() && is_routed && (a.id == b.id || is_found(a) || is_found(b))
    }

    /// Returns the voters that a member is linked to, including itself.
    fn linked_voters(&self, node: &Node) -> Vec<Rc<Node>> {
        self.nodes.borrow().iter().filter(|other| self.is_voter(other.id) && self.are_linked(node, other)).cloned().collect()
    }

    fn can_lead(&self, node: &Node) -> bool {
        let is_fast = node.machine.flush_time() < Duration::from_millis(*ELECTION_MILLIS.start());
        is_fast && self.is_voter(node.id) && self.linked_voters(node).len() > self.voters() / 2
    }

    fn leader(&self) -> Option<Rc<Node>> {
        self.elected.borrow().clone().filter(|node| self.can_lead(node))
    }

    /// Returns the leader, if a member is in contact with one.
    fn leader_of(&self, node: &Node) -> Option<Rc<Node>> {
        self.leader().filter(|leader| self.member(node.id).is_some() && self.are_linked(node, leader))
    }

    fn elect(&self) {
        match self.election.get() {
            _ if self.leader().is_some() => self.election.set(None),
            None => self.election.set(Some(os::elapsed() + os::choose(|random| random.millis(ELECTION_MILLIS)) - TICK)),
            Some(due) if os::elapsed() < due => {}
            Some(_) => {
                let candidates: Vec<_> = self.nodes.borrow().iter().filter(|node| self.can_lead(node)).cloned().collect();
                let winner = os::choose(|random| random.pick(candidates));
                match &winner {
                    Some(node) => os::note(format_args!("elects {}", node.name)),
                    None if self.elected.borrow().is_some() => os::note("has no quorum"),
                    None => {}
                }
                self.term.set(self.term.get() + u64::from(winner.is_some()));
                self.elected.replace(winner);
                self.election.set(None);
            }
        }
    }

    /// Updates the copies of the members that are in contact with the leader. A removed member stops answering at that point.
    fn replicate(&self) {
        let nodes = self.nodes.borrow();
        nodes.iter().filter(|node| !node.is_running()).for_each(|node| node.is_ready.set(false));
        let Some(leader) = self.leader() else { return };
        let contact = Contact { leader: leader.id, term: self.term.get(), at: os::elapsed() };
        for node in nodes.iter().filter(|node| self.are_linked(node, &leader)) {
            if self.admit(node) {
                node.catch_up(&self.store(), contact);
            } else {
                node.is_ready.set(false);
            }
        }
    }
}
