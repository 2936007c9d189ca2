//! One server's etcd process and its data directory.

use crate::{
    cluster::store::DurableStore,
    os::{self, Machine, network},
};
use api::{
    Name,
    cluster::managers::{history::History, host::MemberFault},
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    net::IpAddr,
    rc::Rc,
    sync::Arc,
    time::Duration,
};
use store::memory::Memory;

/// How long a member believes in a leader that it no longer hears.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// The last message that a member has had from a leader.
#[derive(Clone, Copy, Default)]
pub struct Contact {
    pub leader: u64,
    pub term: u64,
    pub at: Duration,
}

/// The process and the data of a member.
pub struct Node {
    pub id: u64,
    pub name: Name,
    pub machine: Rc<Machine>,
    /// The member's own copy, which follows the log while the member is in contact with the leader.
    pub copy: Arc<Memory>,
    /// The address in the member's certificate.
    pub address: Cell<IpAddr>,
    /// The addresses of all members, as its settings list them. They must be right when the member first starts.
    pub peers: RefCell<BTreeSet<IpAddr>>,
    pub history: RefCell<History>,
    /// Why the member must not run again.
    pub rejected: RefCell<Option<MemberFault>>,
    /// Whether the member's disk has been reverted to a snapshot.
    pub is_reverted: Cell<bool>,
    /// The number of commits in the copy.
    pub applied: Cell<usize>,
    pub(super) contact: Cell<Contact>,
    /// Whether the process has been in contact with a leader since it started. It answers no client before that.
    pub(super) is_ready: Cell<bool>,
    /// Whether the database file has reached the quota.
    pub is_full: Cell<bool>,
    /// Whether the member has the space of its released reserve.
    pub(super) has_room: Cell<bool>,
    is_started: Cell<bool>,
}

impl Node {
    /// Creates a member that has no data and does not run.
    pub fn new(id: u64, name: &Name, machine: &Rc<Machine>) -> Rc<Self> {
        let (copy, peers, applied, contact, is_ready, is_full, is_started) = Default::default();
        let (name, address) = (name.clone(), Cell::new(network::address_of(machine.address).into()));
        Rc::new(Self {
            id,
            name,
            machine: Rc::clone(machine),
            copy,
            address,
            peers,
            history: RefCell::default(),
            rejected: RefCell::default(),
            is_reverted: Cell::new(false),
            applied,
            contact,
            is_ready,
            is_full,
            has_room: Cell::new(false),
            is_started,
        })
    }

    pub fn start(&self) {
        self.is_started.set(true);
    }

    pub fn stop(&self) {
        self.is_started.set(false);
        self.is_ready.set(false);
    }

    pub fn reject(&self, fault: MemberFault) {
        os::note(fault.describe(&self.name));
        self.rejected.replace(Some(fault));
        self.stop();
    }

    /// Whether the process runs. etcd exits when it cannot write its log.
    pub(super) fn is_running(&self) -> bool {
        self.is_started.get() && (self.has_room.get() || !self.machine.is_disk_full())
    }

    pub(super) fn answers(&self) -> bool {
        self.is_running() && self.is_ready.get()
    }

    pub(super) fn known_leader(&self) -> Option<u64> {
        let contact = self.contact.get();
        (os::elapsed() < contact.at + LEADER_TIMEOUT).then_some(contact.leader)
    }

    pub(super) fn catch_up(&self, store: &DurableStore, contact: Contact) {
        self.applied.set(store.replay(&self.copy, self.applied.get()));
        self.contact.set(contact);
        self.is_ready.set(true);
    }
}
