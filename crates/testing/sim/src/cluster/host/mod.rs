//! What `roost daemon` does for a server's role: it keeps the keys and the store, and starts and stops the manager and etcd.

mod manager;
mod member;

use super::{
    daemon::Daemon,
    etcd::{self, Etcd, Node},
    handle::Handle,
    layout::Layout,
    store::DurableStore,
};
use crate::os::{self, Machine};
use api::{Error, Name, Result, cluster::managers::history::History};
use control::provider::Providers;
use std::{
    cell::{Cell, RefCell},
    net::SocketAddr,
    rc::{Rc, Weak},
    sync::Arc,
};
use store::{Entry, Store as _, memory::Memory};
use wire::{
    encryption::Keys,
    identity::{Authority, LiveIdentity},
};

/// The settings of a server that do not depend on its role.
pub(super) struct Settings {
    pub name: Name,
    pub machine: Rc<Machine>,
    pub identity: LiveIdentity,
    pub providers: Arc<dyn Providers>,
}

/// A server's member of etcd.
#[derive(Clone)]
struct Member {
    etcd: Rc<Etcd>,
    node: Rc<Node>,
    /// The store's CA, which a witness lacks.
    authority: Option<Authority>,
    has_data: bool,
}

#[derive(Clone)]
enum Storage {
    Embedded(Rc<DurableStore>),
    Replicated(Member),
}

/// The state of a member's disk at one moment.
pub struct MemberSnapshot {
    node: Rc<Node>,
    history: History,
}

/// A server's role and the state that belongs to it. All of it survives a power cut.
pub struct RoleHost {
    settings: Settings,
    pub(super) manager: Rc<Daemon>,
    /// The cluster's CA, which a server has exactly while it runs a manager.
    authority: RefCell<Option<Authority>>,
    next_authority: RefCell<Option<Authority>>,
    storage: RefCell<Option<Storage>>,
    /// The manager that the agent tries first, unless the server runs one itself.
    pub(super) followed: Cell<SocketAddr>,
    /// The version of etcd that the preflight finds.
    pub etcd_version: Cell<&'static str>,
    /// Whether conversions between the embedded store and etcd fail.
    pub fails_conversion: Cell<bool>,
    /// Whether the manager serves the web console from its next start.
    pub has_console: Cell<bool>,
}

fn failed(error: impl ToString) -> Error {
    Error::failed(error.to_string())
}

fn resolve(host: &Handle<RoleHost>) -> Result<Rc<RoleHost>> {
    host.get().ok_or_else(|| Error::failed("the server is gone"))
}

impl RoleHost {
    /// Creates the host of an ordinary server. `process` is the name that its manager would have in the trace.
    pub(super) fn new(settings: Settings, process: String, followed: SocketAddr) -> Rc<Self> {
        Rc::new_cyclic(|own: &Weak<Self>| Self {
            manager: Daemon::new(process, &settings.machine, manager::main(Weak::clone(own))),
            settings,
            authority: RefCell::default(),
            next_authority: RefCell::default(),
            storage: RefCell::default(),
            followed: Cell::new(followed),
            etcd_version: Cell::new(etcd::VERSION),
            fails_conversion: Cell::new(false),
            has_console: Cell::new(false),
        })
    }

    pub fn runs_manager(&self) -> bool {
        self.authority.borrow().is_some()
    }

    /// Returns the identity on the server's disk.
    pub fn identity(&self) -> &LiveIdentity {
        &self.settings.identity
    }

    /// Returns the cluster's CA, if the server has its key.
    pub fn authority(&self) -> Option<Authority> {
        self.authority.borrow().clone()
    }

    /// Returns the cluster of etcd that the server is set up as a member of.
    pub fn etcd(&self) -> Option<Rc<Etcd>> {
        self.member().map(|member| member.etcd)
    }

    /// Loads the manager's keys of secrets.
    pub fn keys(&self) -> Result<Keys> {
        Keys::load(&Layout::of(&self.settings.name).secret_keys())
    }

    /// Deletes the member's data, as the replacement of its disk does. The server keeps its identity and its role.
    pub fn lose_store(&self) {
        os::note(format_args!("{} loses its copy of the store", self.settings.name));
        if let Some(Storage::Replicated(member)) = self.storage.borrow_mut().as_mut() {
            member.node.stop();
            member.has_data = false;
        }
        std::fs::remove_file(Layout::of(&self.settings.name).mirror()).ok();
    }

    pub fn snapshot_member(&self) -> Option<MemberSnapshot> {
        let node = self.member()?.node;
        let history = node.history.borrow().clone();
        Some(MemberSnapshot { node, history })
    }

    /// Whether a member that this server reaches has recorded a later state of its disk than the snapshot.
    pub fn is_known_to_be_past(&self, snapshot: &MemberSnapshot) -> bool {
        self.etcd().is_some_and(|etcd| etcd.is_known_to_be_past(&snapshot.node, &snapshot.history))
    }

    /// Reverts the member of a stopped server. The run fails if that member ever starts again.
    pub fn revert_member(&self, MemberSnapshot { node, history }: MemberSnapshot) {
        node.history.replace(history);
        node.is_reverted.set(true);
    }

    /// Returns the number of commits in the newest copy of the replicated store on this server.
    pub fn copied_commits(&self) -> Option<usize> {
        Some(self.etcd()?.newest_copy(&self.settings.name)?.applied.get())
    }

    /// Does to a stopped server what setting `manager` to false and `control` to `leader` in its configuration does.
    pub fn redirect(&self, leader: SocketAddr) {
        self.authority.replace(None);
        self.followed.set(leader);
    }

    fn member(&self) -> Option<Member> {
        match self.storage.borrow().clone()? {
            Storage::Replicated(member) => Some(member),
            Storage::Embedded(_) => None,
        }
    }

    /// Starts the processes of the server's role, unless they run.
    pub(super) fn start(&self) {
        if let Some(member) = self.member().filter(|member| member.has_data) {
            member.etcd.start_member(&member.node);
        }
        if self.runs_manager() {
            self.manager.start();
        }
    }

    pub(super) fn stop(&self) {
        self.manager.stop();
        self.member().into_iter().for_each(|member| member.node.stop());
    }

    /// Makes a stopped server the only manager of an embedded store.
    pub(super) fn own_store(&self, store: &Rc<DurableStore>, authority: Authority) {
        self.storage.replace(Some(Storage::Embedded(Rc::clone(store))));
        self.authority.replace(Some(authority));
    }

    /// Returns the entries of the store that `roost cluster recover` makes from this server's copy.
    pub(super) async fn recovered_entries(&self) -> Result<Vec<Entry>> {
        let Some(Member { etcd, node, authority: Some(authority), has_data: true }) = self.member() else {
            return Err(Error::failed("the server is not a manager with a copy of a replicated store"));
        };
        let node = etcd.newest_copy(&self.settings.name).unwrap_or(node);
        let ((_, entries), target) = (node.copy.read("").await.map_err(failed)?, Memory::new());
        control::recover::import_keys(&entries, &authority, &self.keys()?)?;
        control::recover::from_survivor(entries, &self.settings.name, &target).await?;
        Ok(target.read("").await.map_err(failed)?.1)
    }
}
