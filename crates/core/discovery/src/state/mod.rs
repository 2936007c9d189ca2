//! The discovery state at one index: a table for each kind of entry, and secondary indexes that make frequent queries fast.

mod group;
mod table;

pub use group::{Instance, ServiceGroup};
pub use table::{Row, Table};

use crate::entry::{Change, Check, Entry, Node, Origin, Pair, Service, Session, Stamp, Status, UserEvent};
use imbl::{HashMap, OrdMap};
use std::{collections::BTreeSet, sync::Arc};

/// The complete discovery state. Cloning is cheap, because the copies share their unchanged data.
#[derive(Clone, Debug, Default)]
pub struct State {
    index: u64,
    /// The nodes, keyed by name.
    pub nodes: Table<Node>,
    /// The service instances, keyed by `<node>/<id>`.
    pub services: Table<Service>,
    /// The health checks, keyed by `<node>/<id>`.
    pub checks: Table<Check>,
    /// The entries of the key-value store.
    pub pairs: Table<Pair>,
    /// The sessions, keyed by id.
    pub sessions: Table<Session>,
    /// The user events, keyed by their index, which is zero-padded so that they sort in order.
    pub events: Table<UserEvent>,
    /// The pending deadlines, keyed by the timer that expires, such as `session/<id>`.
    pub deadlines: Table<u64>,
    /// The instances of each service, keyed by the service's name in lower case.
    groups: OrdMap<String, Arc<ServiceGroup>>,
    /// The keys of each service instance's checks, by `<node>/<service id>`. A node's own checks are listed under an empty
    /// service id.
    attached: HashMap<String, NameList>,
    /// The nodes and services that have each address, as `node/<name>` or `service/<name>`.
    addresses: HashMap<String, NameList>,
    /// The keys that each session has locked, by session id.
    held: HashMap<String, NameList>,
    /// The node names that contain capital letters, keyed by their lower-case form for DNS lookups.
    folded: HashMap<String, String>,
}

/// A sorted multiset of names. Most lists hold one or two names, so this is a vector: a tree for each list would take most of an
/// endpoint's memory. A name that was inserted twice, as for two instances of a service at one address, must be removed twice.
type NameList = Vec<Arc<str>>;

/// The service instances that a batch of changes affects, listed individually or by their node.
#[derive(Default)]
struct Touched {
    nodes: BTreeSet<String>,
    services: BTreeSet<String>,
}

impl State {
    /// Creates an empty state that starts at this index.
    pub fn with_index(index: u64) -> Self {
        Self { index, ..Self::default() }
    }

    /// Returns the state's index, which grows with every change.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Raises the state's index to `index`, unless it is already higher.
    pub fn advance(&mut self, index: u64) {
        self.index = self.index.max(index);
    }

    /// Applies changes at `index`. The changes must have been computed from this state, or from the state that this one
    /// replicates.
    pub fn apply(&mut self, index: u64, changes: &[Change]) {
        let mut touched = Touched::default();
        for change in changes {
            self.apply_change(index, change, &mut touched);
        }
        self.index = self.index.max(index);
        for node in &touched.nodes {
            let below = format!("{node}/");
            let on_it = self.services.with_prefix(&below).map(|(key, _)| key.clone());
            touched.services.extend(on_it);
        }
        for key in &touched.services {
            self.regroup(key, index);
        }
    }

    fn apply_change(&mut self, index: u64, change: &Change, touched: &mut Touched) {
        let stamp = change.stamp;
        let Some((kind, name)) = change.key.split_once('/') else { return };
        self.unindex(kind, name, index, touched);
        match &change.entry {
            Some(entry) => self.insert_entry(name, entry, stamp.unwrap_or(Stamp { created: 0, modified: index }), touched),
            None => self.remove(kind, name, index),
        }
    }

    /// Removes an existing entry from the secondary indexes, but not from its own table.
    fn unindex(&mut self, kind: &str, name: &str, index: u64, touched: &mut Touched) {
        match kind {
            "node" => {
                touched.nodes.insert(name.to_owned());
                self.folded.remove(&name.to_ascii_lowercase());
                if let Some(old) = self.nodes.get(name).cloned() {
                    remove_name(&mut self.addresses, &old.address, &format!("node/{name}"));
                }
            }
            "service" => {
                if let Some(old) = self.services.get(name).cloned() {
                    remove_name(&mut self.addresses, &old.address, &format!("service/{}", old.name));
                    self.ungroup(&old, index);
                }
                touched.services.insert(name.to_owned());
            }
            "check" => {
                if let Some(old) = self.checks.get(name).cloned() {
                    remove_name(&mut self.attached, &format!("{}/{}", old.node, old.service), name);
                    touched.check(&old);
                }
            }
            "kv" => {
                if let Some(session) = self.pairs.get(name).and_then(|pair| pair.session.clone()) {
                    remove_name(&mut self.held, &session, name);
                }
            }
            _ => {}
        }
    }

    fn insert_entry(&mut self, name: &str, entry: &Entry, stamp: Stamp, touched: &mut Touched) {
        match entry {
            Entry::Node(node) => {
                insert_name(&mut self.addresses, &node.address, &format!("node/{name}"));
                if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                    self.folded.insert(name.to_ascii_lowercase(), name.to_owned());
                }
                self.nodes.put(name, node.clone(), stamp);
            }
            Entry::Service(service) => {
                if !service.address.is_empty() {
                    insert_name(&mut self.addresses, &service.address, &format!("service/{}", service.name));
                }
                self.services.put(name, service.clone(), stamp);
            }
            Entry::Check(check) => {
                insert_name(&mut self.attached, &format!("{}/{}", check.node, check.service), name);
                touched.check(check);
                self.checks.put(name, check.clone(), stamp);
            }
            Entry::Pair(pair) => {
                if let Some(session) = &pair.session {
                    insert_name(&mut self.held, session, name);
                }
                self.pairs.put(name, pair.clone(), stamp);
            }
            Entry::Session(session) => self.sessions.put(name, session.clone(), stamp),
            Entry::Fired(fired) => self.events.put(name, fired.clone(), stamp),
            Entry::Deadline(at) => self.deadlines.put(name, *at, stamp),
        }
    }

    fn remove(&mut self, kind: &str, name: &str, index: u64) {
        match kind {
            "node" => self.nodes.remove(name, index),
            "service" => self.services.remove(name, index),
            "check" => self.checks.remove(name, index),
            "kv" => self.pairs.remove(name, index),
            "session" => self.sessions.remove(name, index),
            "event" => self.events.remove(name, index),
            "deadline" => self.deadlines.remove(name, index),
            _ => {}
        }
    }

    fn ungroup(&mut self, service: &Service, index: u64) {
        let name = service.name.to_ascii_lowercase();
        let Some(group) = self.groups.get_mut(&name) else { return };
        let group = Arc::make_mut(group);
        group.remove(service, index);
        if group.is_empty() {
            self.groups.remove(&name);
        }
    }

    /// Rebuilds a service instance from its current node, service and checks, and stores it in its service's `ServiceGroup`.
    fn regroup(&mut self, key: &str, index: u64) {
        let Some(service) = self.services.get(key).cloned() else { return };
        let Some(node) = self.nodes.get(&service.node).cloned() else { return self.ungroup(&service, index) };
        let checks = [String::new(), service.id.clone()].iter().flat_map(|about| self.checks_for(&service.node, about)).collect();
        let group = self.groups.entry(service.name.to_ascii_lowercase()).or_default();
        Arc::make_mut(group).put(Instance::new(node, service, checks), index);
    }

    /// Returns the checks of one service instance on a node, or the node's own checks if `service` is empty.
    pub fn checks_for(&self, node: &str, service: &str) -> Vec<Arc<Row<Check>>> {
        let keys = self.attached.get(&format!("{node}/{service}")).into_iter().flatten();
        keys.filter_map(|key| self.checks.get(key).cloned()).collect()
    }

    /// Returns the node whose name, in lower case, is `lower`.
    pub fn node_named(&self, lower: &str) -> Option<&Arc<Row<Node>>> {
        self.nodes.get(lower).or_else(|| self.nodes.get(self.folded.get(lower)?))
    }

    /// Returns the instances of a service, if it has any. The name is matched ignoring case.
    pub fn group(&self, service: &str) -> Option<&Arc<ServiceGroup>> {
        let plain = !service.bytes().any(|byte| byte.is_ascii_uppercase());
        if plain { self.groups.get(service) } else { self.groups.get(&service.to_ascii_lowercase()) }
    }

    /// Returns all services that have instances, ordered by their lower-case name.
    pub fn groups(&self) -> impl Iterator<Item = (&String, &Arc<ServiceGroup>)> {
        self.groups.iter()
    }

    /// Returns a node or service that has this address, as `node/<name>` or `service/<name>`.
    pub fn address_owner(&self, address: &str) -> Option<&str> {
        self.addresses.get(address)?.first().map(|who| &**who)
    }

    /// Returns the keys that a session has locked.
    pub fn held_by(&self, session: &str) -> impl Iterator<Item = &str> {
        self.held.get(session).into_iter().flatten().map(|key| &**key)
    }

    /// Returns the entry under `key` with its indexes, as a change that copies it into another state.
    pub fn entry(&self, key: &str) -> Option<Change> {
        let (kind, name) = key.split_once('/')?;
        let (entry, stamp) = match kind {
            "node" => self.nodes.get(name).map(|row| (Entry::Node(row.value.clone()), row.stamp)),
            "service" => self.services.get(name).map(|row| (Entry::Service(row.value.clone()), row.stamp)),
            "check" => self.checks.get(name).map(|row| (Entry::Check(row.value.clone()), row.stamp)),
            "kv" => self.pairs.get(name).map(|row| (Entry::Pair(row.value.clone()), row.stamp)),
            "session" => self.sessions.get(name).map(|row| (Entry::Session(row.value.clone()), row.stamp)),
            "event" => self.events.get(name).map(|row| (Entry::Fired(row.value.clone()), row.stamp)),
            "deadline" => self.deadlines.get(name).map(|row| (Entry::Deadline(row.value), row.stamp)),
            _ => None,
        }?;
        Some(Change { key: key.to_owned(), entry: Some(entry), stamp: Some(stamp) })
    }

    /// Returns the keys of all entries. Nodes come before their services and checks.
    pub fn keys(&self) -> impl Iterator<Item = String> + '_ {
        let keys = [
            ("node", self.nodes.keys()),
            ("service", self.services.keys()),
            ("check", self.checks.keys()),
            ("session", self.sessions.keys()),
            ("kv", self.pairs.keys()),
            ("event", self.events.keys()),
            ("deadline", self.deadlines.keys()),
        ];
        keys.into_iter().flat_map(|(kind, names)| names.map(move |name| format!("{kind}/{name}")))
    }

    /// Returns the keys of all entries that are derived from the cluster's servers and containers.
    pub fn derived(&self) -> impl Iterator<Item = String> + '_ {
        self.keys().take(self.nodes.len() + self.services.len() + self.checks.len()).filter(|key| self.is_derived(key))
    }

    /// Whether an entry is derived from the cluster's servers and containers, and therefore not stored.
    pub fn is_derived(&self, key: &str) -> bool {
        let Some((kind, name)) = key.split_once('/') else { return false };
        let origin = match kind {
            "node" => self.nodes.get(name).map(|row| row.origin),
            "service" => self.services.get(name).map(|row| row.origin),
            "check" => self.checks.get(name).map(|row| row.origin),
            _ => None,
        };
        origin == Some(Origin::Cluster)
    }

    /// Marks every table as modified at the current index, so that blocking queries are answered again. A replica calls this
    /// after receiving a full copy of the state, because such a copy does not show what was deleted.
    pub fn touch_all(&mut self) {
        let index = self.index;
        self.nodes.touch(index);
        self.services.touch(index);
        self.checks.touch(index);
        self.pairs.touch(index);
        self.sessions.touch(index);
        self.events.touch(index);
    }
}

impl Touched {
    fn check(&mut self, check: &Check) {
        if check.service.is_empty() {
            self.nodes.insert(check.node.clone());
        } else {
            self.services.insert(format!("{}/{}", check.node, check.service));
        }
    }
}

fn insert_name(map: &mut HashMap<String, NameList>, key: &str, member: &str) {
    let names = map.entry(key.to_owned()).or_default();
    let (Ok(place) | Err(place)) = names.binary_search_by(|name| (**name).cmp(member));
    names.insert(place, member.into());
}

fn remove_name(map: &mut HashMap<String, NameList>, key: &str, member: &str) {
    if let Some(names) = map.get_mut(key) {
        if let Ok(place) = names.binary_search_by(|name| (**name).cmp(member)) {
            names.remove(place);
        }
        if names.is_empty() {
            map.remove(key);
        }
    }
}

/// Returns the worst status of the checks, or passing if there are none.
pub(crate) fn worst_status<'a>(checks: impl IntoIterator<Item = &'a Arc<Row<Check>>>) -> Status {
    checks.into_iter().map(|check| check.status).max().unwrap_or(Status::Passing)
}
